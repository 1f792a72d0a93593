package fault

import (
	"maps"
	"slices"
)

// swapDiskLocked replaces the contents of a node's disk, and restarts the node unless a fault keeps it down.
func (i *Injector) swapDiskLocked(faultID int, node string, contents DiskContents) {
	i.runPreFaultCleanups(node)
	delete(i.pausedProcesses, node)
	i.recordErrLocked(i.target.Crash(node, UnsyncedWritesKept))
	i.recordErrLocked(i.target.SwapDisk(node, contents))
	delete(i.swappedDisks, node)
	if contents != DiskOriginal {
		i.swappedDisks.set(node, faultID, contents)
	}
	if !i.keptDownProcesses.hasKey(node) {
		i.startProcessLocked(node)
	}
}

// restoreOriginalDisk restores a node's original disk if this fault swapped it out.
func (i *Injector) restoreOriginalDisk(faultID int, node string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.swappedDisks.remove(node, faultID) {
		delete(i.preFaultCleanups, node)
		i.swapDiskLocked(faultID, node, DiskOriginal)
	}
}

func (i *Injector) copyDisk(node string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.copiedDisks[node] = true
	i.recordErrLocked(i.target.CopyDisk(node))
}

// hasDiskCopy reports whether the node's disk has been copied since the last restore. An older copy could
// revive the old cluster when combined with a disk that the operator forgot to erase.
func (i *Injector) hasDiskCopy(node string) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.copiedDisks[node]
}

// canRollBackToInit reports whether the cluster can lose the node's disk, and still has the members and disks
// that it was created with. Otherwise, the copy could form a majority with former members.
func (i *Injector) canRollBackToInit(node string) bool {
	i.mu.Lock()
	membershipChanged := i.membershipChanged
	i.mu.Unlock()
	return !membershipChanged && i.keepsQuorumWithout(node, true /* losesDisk */)
}

// loseDisk permanently overwrites a node's disk. The node is considered lost until markDiskReplaced is
// called.
func (i *Injector) loseDisk(faultID int, node string, contents DiskContents) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.wipedDisks[node] = true
	i.swapDiskLocked(faultID, node, contents)
}

// markDiskReplaced records that a wiped node has been replaced and has caught up.
func (i *Injector) markDiskReplaced(node string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	delete(i.wipedDisks, node)
	delete(i.swappedDisks, node)
}

// hasIntactDisk reports whether a node's original disk is attached and intact.
func (i *Injector) hasIntactDisk(node string) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.hasIntactDiskLocked(node)
}

// hasDiskFault reports whether a node's disk is slow, stalled, failing or full.
func (i *Injector) hasDiskFault(node string) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.diskQuality.hasKey(node)
}

func (i *Injector) hasIntactDiskLocked(node string) bool {
	return !i.dataLossNodes[node] && !i.retiredNodes[node] && !i.swappedDisks.hasKey(node)
}

// addPreFaultCleanup arranges for cleanup to be called, with i.mu held, before any other fault affects a
// node. It is used to stop rogue processes that the cluster can only reject while all nodes are
// healthy. For example, a copied disk is undetectable if no reachable node has seen the original, and
// a wiped node may legitimately join another cluster.
func (i *Injector) addPreFaultCleanup(name string, cleanup func()) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.preFaultCleanups[name] = cleanup
}

// runPreFaultCleanups does nothing if any of the affected processes is a client.
func (i *Injector) runPreFaultCleanups(affected ...string) {
	if slices.ContainsFunc(affected, IsClient) {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(i.preFaultCleanups)) {
		if cleanup, ok := i.preFaultCleanups[name]; ok {
			delete(i.preFaultCleanups, name)
			cleanup()
		}
	}
}

// runPreFaultCleanupOf runs the cleanup that was added for name, unless it has already run.
func (i *Injector) runPreFaultCleanupOf(name string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if cleanup, ok := i.preFaultCleanups[name]; ok {
		delete(i.preFaultCleanups, name)
		cleanup()
	}
}

// allNodesHealthy reports whether no node has an active fault and all voters are running on their original disks.
func (i *Injector) allNodesHealthy() bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	isNode := func(name string) bool { return !IsClient(name) }
	isNodeLink := func(link directedLink) bool { return isNode(link.from) && isNode(link.to) }
	if i.cutLinks.anyKeyMatches(isNodeLink) || i.linkQuality.anyKeyMatches(isNodeLink) ||
		i.pausedProcesses.anyKeyMatches(isNode) || i.diskQuality.anyKeyMatches(isNode) ||
		i.preemptions.anyKeyMatches(isNode) || i.keptDownProcesses.anyKeyMatches(isNode) || len(i.preFaultCleanups) > 0 {
		return false
	}
	return !slices.ContainsFunc(i.target.Nodes(), func(n NodeState) bool {
		return n.IsVoter && (!n.Running || n.Paused || !i.hasIntactDiskLocked(n.Name))
	})
}

func (i *Injector) removeIntruderLocked(faultID int, name string) {
	if i.intruders.remove(name, faultID) {
		delete(i.preFaultCleanups, name)
		i.recordErrLocked(i.target.RemoveIntruder(name))
	}
}
