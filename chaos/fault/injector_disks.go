package fault

import (
	"maps"
	"slices"
)

// swapDiskLocked replaces the contents of a node's disk, and restarts the node unless a fault keeps it down.
func (o *Injector) swapDiskLocked(faultID int, node string, contents DiskContents) {
	o.runPreFaultCleanups(node)
	delete(o.pausedProcesses, node)
	o.recordErrLocked(o.target.Crash(node, UnsyncedKept))
	o.recordErrLocked(o.target.SwapDisk(node, contents))
	delete(o.swappedDisks, node)
	if contents != DiskOriginal {
		o.swappedDisks.set(node, faultID, contents)
	}
	if !o.keptDownProcesses.hasKey(node) {
		o.startLocked(node)
	}
}

// restoreOriginalDisk restores a node's original disk if this fault swapped it out.
func (o *Injector) restoreOriginalDisk(faultID int, node string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.swappedDisks.remove(node, faultID) {
		delete(o.preFaultCleanups, node)
		o.swapDiskLocked(faultID, node, DiskOriginal)
	}
}

func (o *Injector) copyDisk(node string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.copiedDisks[node] = true
	o.recordErrLocked(o.target.CopyDisk(node))
}

// hasDiskCopy reports whether the node's disk has been copied since the last restore. An older copy could
// revive the old cluster when combined with a disk that the operator forgot to erase.
func (o *Injector) hasDiskCopy(node string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.copiedDisks[node]
}

// wipeDisk permanently erases a node's disk. The node is considered lost until markDiskReplaced is
// called.
func (o *Injector) wipeDisk(faultID int, node string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.wipedDisks[node] = true
	o.swapDiskLocked(faultID, node, DiskEmpty)
}

// markDiskReplaced records that a wiped node has been replaced and has caught up.
func (o *Injector) markDiskReplaced(node string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.wipedDisks, node)
	delete(o.swappedDisks, node)
}

// hasIntactDisk reports whether a node's original disk is attached and intact.
func (o *Injector) hasIntactDisk(node string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.hasIntactDiskLocked(node)
}

// hasDiskFault reports whether a node's disk is slow, stalled, failing or full.
func (o *Injector) hasDiskFault(node string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.diskQuality.hasKey(node)
}

func (o *Injector) hasIntactDiskLocked(node string) bool {
	return !o.dataLossNodes[node] && !o.retiredNodes[node] && !o.swappedDisks.hasKey(node)
}

// addPreFaultCleanup arranges for cleanup to be called, with o.mu held, before any other fault affects a
// node. It is used to stop rogue processes that the cluster can only reject while all nodes are
// healthy. For example, a copied disk is undetectable if no reachable node has seen the original, and
// a wiped node may legitimately join another cluster.
func (o *Injector) addPreFaultCleanup(name string, cleanup func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.preFaultCleanups[name] = cleanup
}

// runPreFaultCleanups does nothing if any of the affected processes is a client.
func (o *Injector) runPreFaultCleanups(affected ...string) {
	if slices.ContainsFunc(affected, IsClient) {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(o.preFaultCleanups)) {
		if cleanup, ok := o.preFaultCleanups[name]; ok {
			delete(o.preFaultCleanups, name)
			cleanup()
		}
	}
}

// allNodesHealthy reports whether no node has an active fault and all voters are running on their original disks.
func (o *Injector) allNodesHealthy() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	isNode := func(name string) bool { return !IsClient(name) }
	isNodeLink := func(link directedLink) bool { return isNode(link.from) && isNode(link.to) }
	if o.cutLinks.anyKeyMatches(isNodeLink) || o.linkQuality.anyKeyMatches(isNodeLink) || o.pausedProcesses.anyKeyMatches(isNode) || o.diskQuality.anyKeyMatches(isNode) ||
		o.preemptions.anyKeyMatches(isNode) || o.keptDownProcesses.anyKeyMatches(isNode) || len(o.preFaultCleanups) > 0 {
		return false
	}
	return !slices.ContainsFunc(o.target.Nodes(), func(n NodeState) bool {
		return n.IsVoter && (!n.Running || n.Paused || !o.hasIntactDiskLocked(n.Name))
	})
}

func (o *Injector) removeIntruderLocked(faultID int, name string) {
	if o.intruders.remove(name, faultID) {
		delete(o.preFaultCleanups, name)
		o.recordErrLocked(o.target.RemoveIntruder(name))
	}
}
