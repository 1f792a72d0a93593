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

// addressCheckState is a node's progress in confirming its advertised address.
type addressCheckState int

const (
	// addressConfirmed means that the address does not prevent the node from joining.
	addressConfirmed addressCheckState = iota
	// addressAwaitingProbes means that the node must not dial its peers yet. A peer that accepted a copy would
	// reject the original, even if the copy never joins.
	addressAwaitingProbes
	// addressAwaitingAcceptance means that half of the voters have responded at their stored addresses.
	addressAwaitingAcceptance
)

// beginAddressChange records a move if the advertised address has changed since the last start. A mismatch with
// the cluster configuration is not enough, because a restart would then undo `members set-address`.
//
// A single voter has no peer that could reject a copy, or the disk that was left behind in a move. It
// gets an *AddressMismatchError for any mismatch.
func (k *Manager) beginAddressChange() error {
	stored, members := k.storedAddress(), k.localLogInfo().GetMembers()
	if stored != k.cfg.Address && countVoters(members) == 1 && findMember(members, k.cfg.Node).GetVoter() {
		return &AddressMismatchError{Node: k.cfg.Node, AdvertisedAddress: k.cfg.Address, StoredAddress: stored}
	}
	if k.diskIdentity.Address != k.cfg.Address {
		if stored != "" {
			k.formerAddress = k.diskIdentity.Address
		}
		k.diskIdentity.Address, k.diskIdentity.OldAddress = k.cfg.Address, stored
	}
	if stored == k.cfg.Address {
		k.diskIdentity.OldAddress = ""
	}
	k.formerAddress = cmp.Or(k.diskIdentity.OldAddress, k.formerAddress)
	if k.diskIdentity.OldAddress != "" || stored != "" && stored != k.cfg.Address {
		k.addressCheckState = addressAwaitingProbes
	}
	return nil
}

// FormerAddress returns the address at which this disk's original would be running if the disk were a
// copy. It is empty unless the node has started at a new address, with or without `members set-address`.
func (k *Manager) FormerAddress() string { return k.formerAddress }

// MayDialPeers reports whether the node may connect to its peers. Until then, it must call RecordAddressProbes.
func (k *Manager) MayDialPeers() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.addressCheckState != addressAwaitingProbes
}

// RecordAddressProbes advances the address check with the responses from the stored addresses of the voters and
// of this node.
func (k *Manager) RecordAddressProbes(probed map[string]*lockstepv1.PeerHandshake) {
	k.mu.Lock()
	defer k.mu.Unlock()
	// For example, the node was added under a DNS name and advertises its IP address.
	isAtStoredAddress := k.diskIdentity.OldAddress == "" && probed[k.cfg.Node].GetProcessId() == k.processID
	switch {
	case k.addressCheckState != addressAwaitingProbes:
	case isAtStoredAddress, k.hasNewerLogWithAddress(probed):
		k.addressCheckState = addressConfirmed
	case k.includesHalfOfVoters(probed):
		k.addressCheckState = addressAwaitingAcceptance
	}
}

// confirmAddress reports whether the node's address allows it to join, given the handshakes that it has
// accepted. k.mu must be held.
func (k *Manager) confirmAddress(accepted map[string]*lockstepv1.PeerHandshake) bool {
	mutual := maps.Clone(accepted)
	maps.DeleteFunc(mutual, func(_ string, hs *lockstepv1.PeerHandshake) bool {
		return hs.GetReceiverDiskState().GetProcessId() != k.processID
	})
	if k.hasNewerLogWithAddress(accepted) || k.addressCheckState == addressAwaitingAcceptance && k.includesHalfOfVoters(mutual) {
		k.addressCheckState = addressConfirmed
	}
	return k.addressCheckState == addressConfirmed
}

// hasNewerLogWithAddress reports whether the advertised address was stored while this node was down.
func (k *Manager) hasNewerLogWithAddress(handshakes map[string]*lockstepv1.PeerHandshake) bool {
	own := k.localLogInfo()
	for _, hs := range handshakes {
		isNewer := hs.GetClusterId() == k.diskIdentity.ClusterID && compareLogs(hs, own) > 0
		if isNewer && findMember(hs.GetMembers(), k.cfg.Node).GetAddress() == k.cfg.Address {
			return true
		}
	}
	return false
}

// includesHalfOfVoters reports whether handshakes covers at least half of the voters, not counting this node
// or any that has moved.
func (k *Manager) includesHalfOfVoters(handshakes map[string]*lockstepv1.PeerHandshake) bool {
	members, unmovedVoters := k.localLogInfo().GetMembers(), 0
	for node, hs := range handshakes {
		if node != k.cfg.Node && hs.GetClusterId() == k.diskIdentity.ClusterID && findMember(members, node).GetVoter() && hs.GetOldAddress() == "" {
			unmovedVoters++
		}
	}
	return 2*unmovedVoters >= countVoters(members)
}

// unconfirmedAddressProblem explains what a node with an unconfirmed address is waiting for.
func (k *Manager) unconfirmedAddressProblem() *lockstepv1.Problem {
	return transientProblem("%[1]s advertises %[3]s but is stored as %[2]s, so its disk may be a copy; "+
		"it is waiting for %[4]d of the other voters to accept it: if it is a copy or was left behind in a move, stop it; "+
		"otherwise start the other voters, or set advertise to %[2]s; "+
		"if the cluster has a quorum, you can also run `lockstep members set-address %[1]s %[3]s`; "+
		"if it has none and its old addresses are gone for good, "+
		"run `lockstepd recover` on one node only, and add the others with empty data directories (docs/operate/nodes.md)",
		k.cfg.Node, cmp.Or(k.storedAddress(), k.diskIdentity.OldAddress), k.cfg.Address, (countVoters(k.localLogInfo().GetMembers())+1)/2)
}

// finishAddressChange clears the move once the cluster has committed another address. k.mu must be held.
func (k *Manager) finishAddressChange() {
	if k.diskIdentity.OldAddress != "" && k.storedAddress() != k.diskIdentity.OldAddress && k.hasLeaderAndStableConfig() {
		k.diskIdentity.OldAddress = ""
		saveJSON(k.deps.Raft, diskIdentityKey, k.diskIdentity)
	}
}

func (k *Manager) storedAddress() string {
	return findMember(k.localLogInfo().GetMembers(), k.cfg.Node).GetAddress()
}

// PendingOldAddress returns the node's old address if the cluster has not stored the new one yet, or "".
func (k *Manager) PendingOldAddress() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.diskIdentity.OldAddress
}

// RequestedAddresses returns the pending address changes by member. The result may be stale, because a
// node can withdraw its request after connecting.
func (k *Manager) RequestedAddresses() map[string]string {
	k.mu.Lock()
	defer k.mu.Unlock()
	requested := make(map[string]string)
	for _, m := range k.deps.Raft.Members() {
		switch hs := k.lastHandshakes[m.Node]; {
		case m.Node == k.cfg.Node && k.diskIdentity.OldAddress == m.Address:
			requested[m.Node] = k.cfg.Address
		case hs.GetOldAddress() == m.Address:
			requested[m.Node] = hs.GetNewAddress()
		}
	}
	return requested
}

// AddressRequestCh returns a channel that is signaled when a node connects and requests an address change.
func (k *Manager) AddressRequestCh() <-chan struct{} { return k.addressRequestCh }

func (k *Manager) signalAddressRequest(hs *lockstepv1.PeerHandshake) {
	if hs.GetOldAddress() == "" {
		return
	}
	select {
	case k.addressRequestCh <- struct{}{}:
	default:
	}
}

// ProcessID returns the most recently accepted process ID for a node, or 0.
func (k *Manager) ProcessID(node string) uint64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	if node == k.cfg.Node {
		return k.processID
	}
	return k.peerDisks[node].ProcessID
}

// DisableCopiedDisk permanently disables this data directory. It is called when the node that it was copied
// from is still running at the old address. The returned error wraps ErrDiskDisabled.
func (k *Manager) DisableCopiedDisk() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.diskIdentity.DisabledReason = fmt.Sprintf("this data directory is a copy, because %s was already running at %s: "+
		"use the original, and delete the copy once the original is serving; "+
		"if the original is gone, keep the copy and see docs/troubleshoot/disaster-recovery.md; "+
		"to move a node, stop it before you copy its data; to test with real data, use `lockstepd backup restore FILE --rehearse DIR`",
		k.cfg.Node, k.formerAddress)
	saveJSON(k.deps.Raft, diskIdentityKey, k.diskIdentity)
	return k.diskIdentity.diskDisabledError()
}
