package identity

import (
	"fmt"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// A node has moved if it has changed its advertised address to one that the log does not have. It
// cannot tell whether its disk was moved or copied, and copies of a majority of the disks would form a
// second quorum. A moved node therefore only joins once at least half of the voters have responded at
// their stored addresses. Every quorum of the original disks includes one of them.

// beginMove records a move if the advertised address has changed since the last start. A mismatch with
// the cluster configuration is not enough, because a restart would then undo `members set-address`.
// It returns ErrMoved if there is no other voter to confirm the move.
func (k *Keeper) beginMove() error {
	stored := k.storedAddress()
	if k.record.Address != k.cfg.Address {
		k.record.Address, k.record.MovedFrom = k.cfg.Address, stored
	}
	if stored == k.cfg.Address {
		k.record.MovedFrom = ""
	}
	k.isMoveUnconfirmed = k.record.MovedFrom != ""
	members := k.own().GetMembers()
	if k.isMoveUnconfirmed && voters(members) == 1 && find(members, k.cfg.Node).GetVoter() {
		return fmt.Errorf("%w: %s advertises %s, but the log has %s, so this data directory may be a copy; %s",
			ErrMoved, k.cfg.Node, k.cfg.Address, stored, movedAdvice)
	}
	return nil
}

const movedAdvice = "go back to the old addresses and use `lockstep members set-address`, " +
	"or stop the old cluster for good and run `lockstepd recover` on one node (docs/operate/nodes.md)"

// ConfirmMove reports whether the node may connect to its peers. It is always true unless the node has
// moved. probed holds the responses from the other voters' stored addresses.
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
	return notYet("%s has moved from %s to %s, and is waiting for the other voters to respond at their old addresses; "+
		"if most voters have moved, their disks may be copies: %s", k.cfg.Node, k.record.MovedFrom, k.cfg.Address, movedAdvice)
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
		k.cfg.Node, k.record.MovedFrom)
	save(k.deps.Raft, recordKey, k.record)
	return outdatedError(k.record.Outdated)
}
