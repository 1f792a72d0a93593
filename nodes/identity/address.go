package identity

import (
	"cmp"
	"fmt"
	"maps"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// A node that advertises an address that its log does not have cannot tell whether its disk was moved,
// copied, or left behind in a move. Such disks could form a second quorum, so the node only joins once at
// least half of the voters have accepted its process. Each voter accepts one process per disk at a time,
// and every quorum includes one of them.

// addressCheck is a node's progress in confirming its advertised address.
type addressCheck int

const (
	// addressConfirmed means that the address does not prevent the node from joining.
	addressConfirmed addressCheck = iota
	// awaitingProbes means that the node must not dial its peers yet. A peer that accepted a copy would
	// reject the original, even if the copy never joins.
	awaitingProbes
	// awaitingAcceptance means that half of the voters have responded at their stored addresses.
	awaitingAcceptance
)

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
		k.record.Address, k.record.OldAddress = k.cfg.Address, stored
	}
	if stored == k.cfg.Address {
		k.record.OldAddress = ""
	}
	k.formerAddress = cmp.Or(k.record.OldAddress, k.formerAddress)
	if k.record.OldAddress != "" || stored != "" && stored != k.cfg.Address {
		k.addressCheck = awaitingProbes
	}
	return nil
}

// FormerAddress returns the address at which this disk's original would be running if the disk were a
// copy. It is empty unless the node has started at a new address, with or without `members set-address`.
func (k *Keeper) FormerAddress() string { return k.formerAddress }

// MayDialPeers reports whether the node may connect to its peers. Until then, it must call RecordProbes.
func (k *Keeper) MayDialPeers() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.addressCheck != awaitingProbes
}

// RecordProbes advances the address check with the responses from the stored addresses of the voters and
// of this node.
func (k *Keeper) RecordProbes(probed map[string]*lockstepv1.PeerHandshake) {
	k.mu.Lock()
	defer k.mu.Unlock()
	// For example, the node was added under a DNS name and advertises its IP address.
	isAtStoredAddress := k.record.OldAddress == "" && probed[k.cfg.Node].GetProcessId() == k.process
	switch {
	case k.addressCheck != awaitingProbes:
	case isAtStoredAddress, k.hasNewerLogWithAddress(probed):
		k.addressCheck = addressConfirmed
	case k.includesHalfOfVoters(probed):
		k.addressCheck = awaitingAcceptance
	}
}

// confirmAddress reports whether the node's address allows it to join, given the introductions that it has
// accepted. k.mu must be held.
func (k *Keeper) confirmAddress(accepted map[string]*lockstepv1.PeerHandshake) bool {
	mutual := maps.Clone(accepted)
	maps.DeleteFunc(mutual, func(_ string, intro *lockstepv1.PeerHandshake) bool {
		return intro.GetReceiverDiskState().GetProcessId() != k.process
	})
	if k.hasNewerLogWithAddress(accepted) || k.addressCheck == awaitingAcceptance && k.includesHalfOfVoters(mutual) {
		k.addressCheck = addressConfirmed
	}
	return k.addressCheck == addressConfirmed
}

// hasNewerLogWithAddress reports whether the advertised address was stored while this node was down.
func (k *Keeper) hasNewerLogWithAddress(intros map[string]*lockstepv1.PeerHandshake) bool {
	own := k.own()
	for _, intro := range intros {
		isNewer := intro.GetClusterId() == k.record.Cluster && compare(intro, own) > 0
		if isNewer && find(intro.GetMembers(), k.cfg.Node).GetAddress() == k.cfg.Address {
			return true
		}
	}
	return false
}

// includesHalfOfVoters reports whether intros covers at least half of the voters, not counting this node
// or any that has moved.
func (k *Keeper) includesHalfOfVoters(intros map[string]*lockstepv1.PeerHandshake) bool {
	members, unmovedVoters := k.own().GetMembers(), 0
	for node, intro := range intros {
		if node != k.cfg.Node && intro.GetClusterId() == k.record.Cluster && find(members, node).GetVoter() && intro.GetOldAddress() == "" {
			unmovedVoters++
		}
	}
	return 2*unmovedVoters >= voters(members)
}

// unconfirmedAddress explains what a node with an unconfirmed address is waiting for.
func (k *Keeper) unconfirmedAddress() *lockstepv1.Problem {
	return notYet("%[1]s advertises %[3]s but is stored as %[2]s, so its disk may be a copy; "+
		"it is waiting for %[4]d of the other voters to accept it: if it is a copy or was left behind in a move, stop it; "+
		"otherwise start the other voters, or set advertise to %[2]s; "+
		"if the cluster has a quorum, you can also run `lockstep members set-address %[1]s %[3]s`; "+
		"if it has none and its old addresses are gone for good, "+
		"run `lockstepd recover` on one node only, and add the others with empty data directories (docs/operate/nodes.md)",
		k.cfg.Node, cmp.Or(k.storedAddress(), k.record.OldAddress), k.cfg.Address, (voters(k.own().GetMembers())+1)/2)
}

// finishMove clears the move once the cluster has committed another address. k.mu must be held.
func (k *Keeper) finishMove() {
	if k.record.OldAddress != "" && k.storedAddress() != k.record.OldAddress && k.settled() {
		k.record.OldAddress = ""
		save(k.deps.Raft, recordKey, k.record)
	}
}

func (k *Keeper) storedAddress() string { return find(k.own().GetMembers(), k.cfg.Node).GetAddress() }

// MovedFrom returns the node's old address if the cluster has not stored the new one yet, or "".
func (k *Keeper) MovedFrom() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.record.OldAddress
}

// RequestedAddresses returns the pending address changes by member. The result may be stale, because a
// node can withdraw its request after connecting.
func (k *Keeper) RequestedAddresses() map[string]string {
	k.mu.Lock()
	defer k.mu.Unlock()
	requested := make(map[string]string)
	for _, m := range k.deps.Raft.Members() {
		switch intro := k.heard[m.Node]; {
		case m.Node == k.cfg.Node && k.record.OldAddress == m.Address:
			requested[m.Node] = k.cfg.Address
		case intro.GetOldAddress() == m.Address:
			requested[m.Node] = intro.GetNewAddress()
		}
	}
	return requested
}

// AddressRequests returns a channel that is signaled when a node connects and requests an address change.
func (k *Keeper) AddressRequests() <-chan struct{} { return k.addressRequests }

func (k *Keeper) noteAddressRequest(intro *lockstepv1.PeerHandshake) {
	if intro.GetOldAddress() == "" {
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
	return k.memories[node].ProcessID
}

// MarkCopy permanently disables this data directory. It is called when the node that it was copied
// from is still running at the old address. The returned error wraps ErrOutdated.
func (k *Keeper) MarkCopy() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.record.DisabledReason = fmt.Sprintf("this data directory is a copy, because %s was already running at %s: "+
		"use the original, and delete the copy once the original is serving; "+
		"if the original is gone, keep the copy and see docs/troubleshoot/disaster-recovery.md; "+
		"to move a node, stop it before you copy its data; to test with real data, use `lockstepd backup restore FILE --rehearse DIR`",
		k.cfg.Node, k.formerAddress)
	save(k.deps.Raft, recordKey, k.record)
	return k.record.outdatedError()
}
