package fault

import (
	"maps"
	"slices"
)

// exchangeLocked replaces the contents of a node's disk, and restarts the node unless a fault keeps it down.
func (o *Ongoing) exchangeLocked(fault int, node string, with Contents) {
	o.disturb(node)
	delete(o.pauses, node)
	o.note(o.target.Crash(node, UnsyncedKept))
	o.note(o.target.Exchange(node, with))
	delete(o.contents, node)
	if with != ContentsOwn {
		o.contents.set(node, fault, with)
	}
	if !o.downs.held(node) {
		o.startLocked(node)
	}
}

// giveBack restores a node's original disk if this fault swapped it out.
func (o *Ongoing) giveBack(fault int, node string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.contents.drop(node, fault) {
		delete(o.fragiles, node)
		o.exchangeLocked(fault, node, ContentsOwn)
	}
}

func (o *Ongoing) copyDisk(node string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.copies[node] = true
	o.note(o.target.CopyDisk(node))
}

// copyOf reports whether the node's disk has been copied since the last restore. An older copy could
// revive the old cluster when combined with a disk that the operator forgot to erase.
func (o *Ongoing) copyOf(node string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.copies[node]
}

// wipe permanently erases a node's disk. The node is considered lost until whole is called.
func (o *Ongoing) wipe(fault int, node string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.wiped[node] = true
	o.exchangeLocked(fault, node, ContentsNone)
}

// whole records that a wiped node has been replaced and has caught up.
func (o *Ongoing) whole(node string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.wiped, node)
	delete(o.contents, node)
}

// ownDisk reports whether a node's original disk is attached and intact.
func (o *Ongoing) ownDisk(node string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.soundLocked(node)
}

// hasDiskFault reports whether a node's disk is slow, stalled, failing or full.
func (o *Ongoing) hasDiskFault(node string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.disks.held(node)
}

func (o *Ongoing) soundLocked(node string) bool {
	return !o.lost[node] && !o.retired[node] && !o.contents.held(node)
}

// endBeforeNextFault arranges for end to be called, with o.mu held, before any other fault affects a
// node. It is used to stop rogue processes that the cluster can only reject while all nodes are
// healthy. For example, a copied disk is undetectable if no reachable node has seen the original, and
// a wiped node may legitimately join another cluster.
func (o *Ongoing) endBeforeNextFault(name string, end func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.fragiles[name] = end
}

// disturb runs the callbacks registered with endBeforeNextFault. It does nothing if any of the
// affected processes is a client.
func (o *Ongoing) disturb(affected ...string) {
	if slices.ContainsFunc(affected, IsClient) {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(o.fragiles)) {
		if end, still := o.fragiles[name]; still {
			delete(o.fragiles, name)
			end()
		}
	}
}

// undisturbed reports whether no node has an active fault and all voters are running on their original disks.
func (o *Ongoing) undisturbed() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	isNode := func(name string) bool { return !IsClient(name) }
	between := func(w directedLink) bool { return isNode(w.from) && isNode(w.to) }
	if o.cuts.any(between) || o.links.any(between) || o.pauses.any(isNode) || o.disks.any(isNode) ||
		o.preempted.any(isNode) || o.downs.any(isNode) || len(o.fragiles) > 0 {
		return false
	}
	return !slices.ContainsFunc(o.target.Nodes(), func(n NodeState) bool {
		return n.Voter && (!n.Running || n.Paused || !o.soundLocked(n.Name))
	})
}

func (o *Ongoing) expelLocked(fault int, name string) {
	if o.intruders.drop(name, fault) {
		delete(o.fragiles, name)
		o.note(o.target.Expel(name))
	}
}
