package identity

import (
	"cmp"
	"fmt"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// A node has moved if it has changed its advertised address to one that the log does not have. It
// cannot tell whether its disk was moved or copied, and copies of a majority of the disks would form a
// second quorum. A moved node therefore only joins once at least half of the voters have responded at
// their stored addresses. Every quorum of the original disks includes one of them.

// beginMove records a move if the advertised address has changed since the last start. A mismatch with
// the cluster configuration is not enough, because a restart would then undo `members set-address`.
//
// A single voter has no peer that could reject a copy, or the disk that was left behind in a move. It
// gets an *AddressError for any mismatch.
func (k *Keeper) beginMove() error {
	stored, members := k.storedAddress(), k.own().GetMembers()
	if stored != k.cfg.Address && voters(members) == 1 && find(members, k.cfg.Node).GetVoter() {
		return &AddressError{Node: k.cfg.Node, Advertised: k.cfg.Address, Stored: stored}
	}
	if k.record.Address != k.cfg.Address {
		if stored != "" {
			k.formerAddress = k.record.Address
		}
		k.record.Address, k.record.MovedFrom = k.cfg.Address, stored
	}
	if stored == k.cfg.Address {
		k.record.MovedFrom = ""
	}
	k.formerAddress = cmp.Or(k.record.MovedFrom, k.formerAddress)
	k.isMoveUnconfirmed = k.record.MovedFrom != ""
	return nil
}

// FormerAddress returns the address at which this disk's original would be running if the disk were a
// copy. It is empty unless the node has started at a new address, with or without `members set-address`.
func (k *Keeper) FormerAddress() string { return k.formerAddress }

// ConfirmMove lets a moved node join if enough voters have responded to probes at their stored
// addresses. It reports whether the node may now connect to its peers.
func (k *Keeper) ConfirmMove(probed map[string]*lockstepv1.Introduction) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.confirmMove(probed)
}

// confirmMove implements ConfirmMove. k.mu must be held.
func (k *Keeper) confirmMove(intros map[string]*lockstepv1.Introduction) bool {
	if !k.isMoveUnconfirmed {
		return true
	}
	own, unmovedVoters := k.own(), 0
	for node, intro := range intros {
		if intro.GetClusterId() != k.record.Cluster {
			continue
		}
		if compare(intro, own) > 0 && find(intro.GetMembers(), k.cfg.Node).GetAddress() == k.cfg.Address {
			k.isMoveUnconfirmed = false // the address was stored while this node was down
		}
		if find(own.GetMembers(), node).GetVoter() && intro.GetMovedFrom() == "" {
			unmovedVoters++
		}
	}
	if 2*unmovedVoters >= voters(own.GetMembers()) {
		k.isMoveUnconfirmed = false
	}
	return !k.isMoveUnconfirmed
}

// unconfirmedMove explains what a moved node is waiting for.
func (k *Keeper) unconfirmedMove() *lockstepv1.Problem {
	return notYet("%[1]s has moved from %[2]s to %[3]s, so its disk may be a copy; "+
		"it is waiting for %[4]d of the other voters to respond at their stored addresses: start them, or set advertise to %[2]s; "+
		"if this is a copy for testing, stop it; if the old addresses are gone for good, "+
		"run `lockstepd recover` on one node only, and add the others with empty data directories (docs/operate/nodes.md)",
		k.cfg.Node, k.record.MovedFrom, k.cfg.Address, (voters(k.own().GetMembers())+1)/2)
}

// finishMove clears the move once the cluster has committed another address. k.mu must be held.
func (k *Keeper) finishMove() {
	if k.record.MovedFrom != "" && k.storedAddress() != k.record.MovedFrom && k.settled() {
		k.record.MovedFrom = ""
		save(k.deps.Raft, recordKey, k.record)
	}
}

func (k *Keeper) storedAddress() string { return find(k.own().GetMembers(), k.cfg.Node).GetAddress() }

// MovedFrom returns the node's old address if the cluster has not stored the new one yet, or "".
func (k *Keeper) MovedFrom() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.record.MovedFrom
}

// RequestedAddresses returns the pending address changes by member. The result may be stale, because a
// node can withdraw its request after connecting.
func (k *Keeper) RequestedAddresses() map[string]string {
	k.mu.Lock()
	defer k.mu.Unlock()
	requested := make(map[string]string)
	for _, m := range k.deps.Raft.Members() {
		switch intro := k.heard[m.Node]; {
		case m.Node == k.cfg.Node && k.record.MovedFrom == m.Address:
			requested[m.Node] = k.cfg.Address
		case intro.GetMovedFrom() == m.Address:
			requested[m.Node] = intro.GetMovedTo()
		}
	}
	return requested
}

// AddressRequests returns a channel that is signaled when a node connects and requests an address change.
func (k *Keeper) AddressRequests() <-chan struct{} { return k.addressRequests }

func (k *Keeper) noteAddressRequest(intro *lockstepv1.Introduction) {
	if intro.GetMovedFrom() == "" {
		return
	}
	select {
	case k.addressRequests <- struct{}{}:
	default:
	}
}

// Process returns the most recently accepted process ID for a node, or 0.
func (k *Keeper) Process(node string) uint64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	if node == k.cfg.Node {
		return k.process
	}
	return k.memories[node].Process
}

// MarkCopy permanently disables this data directory. It is called when the node that it was copied
// from is still running at the old address. The returned error wraps ErrOutdated.
func (k *Keeper) MarkCopy() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.record.Outdated = fmt.Sprintf("this data directory is a copy, because %s was already running at %s: "+
		"use the original, and delete the copy once the original is serving; "+
		"if the original is gone, keep the copy and see docs/troubleshoot/disaster-recovery.md; "+
		"to move a node, stop it before you copy its data; to test with real data, use `lockstepd backup restore FILE --rehearse DIR`",
		k.cfg.Node, k.formerAddress)
	save(k.deps.Raft, recordKey, k.record)
	return outdatedError(k.record.Outdated)
}
