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
func (mgr *Manager) beginAddressChange() error {
	stored, members := mgr.storedAddress(), mgr.localLogHandshake().GetMembers()
	if stored != mgr.cfg.Address && isSoleVoter(members, mgr.cfg.Node, mgr.diskIdentity.DiskID) {
		return &AddressMismatchError{Node: mgr.cfg.Node, AdvertisedAddress: mgr.cfg.Address, StoredAddress: stored}
	}
	if mgr.diskIdentity.Address != mgr.cfg.Address {
		if stored != "" {
			mgr.formerAddress = mgr.diskIdentity.Address
		}
		mgr.diskIdentity.Address, mgr.diskIdentity.OldAddress = mgr.cfg.Address, stored
	}
	if stored == mgr.cfg.Address {
		mgr.diskIdentity.OldAddress = ""
	}
	mgr.formerAddress = cmp.Or(mgr.diskIdentity.OldAddress, mgr.formerAddress)
	if mgr.diskIdentity.OldAddress != "" || stored != "" && stored != mgr.cfg.Address {
		mgr.addressCheckState = addressAwaitingProbes
	}
	return nil
}

// FormerAddress returns the address at which this disk's original would be running if the disk were a
// copy. It is empty unless the node has started at a new address, with or without `members set-address`.
func (mgr *Manager) FormerAddress() string { return mgr.formerAddress }

// MayDialPeers reports whether the node may connect to its peers. Until then, it must call RecordAddressProbes.
func (mgr *Manager) MayDialPeers() bool {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	return mgr.addressCheckState != addressAwaitingProbes
}

// RecordAddressProbes advances the address check with the responses from the stored addresses of the voters and
// of this node.
func (mgr *Manager) RecordAddressProbes(probed map[string]*lockstepv1.PeerHandshake) {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	// For example, the node was added under a DNS name and advertises its IP address.
	isAtStoredAddress := mgr.diskIdentity.OldAddress == "" && probed[mgr.cfg.Node].GetProcessId() == mgr.processID
	switch {
	case mgr.addressCheckState != addressAwaitingProbes:
	case isAtStoredAddress, mgr.hasNewerLogWithAddress(probed):
		mgr.addressCheckState = addressConfirmed
	case mgr.includesHalfOfVoters(probed):
		mgr.addressCheckState = addressAwaitingAcceptance
	}
}

// confirmAddress reports whether the node's address allows it to join, given the handshakes that it has
// accepted. mgr.mu must be held.
func (mgr *Manager) confirmAddress(accepted map[string]*lockstepv1.PeerHandshake) bool {
	mutual := maps.Clone(accepted)
	maps.DeleteFunc(mutual, func(_ string, hs *lockstepv1.PeerHandshake) bool {
		return hs.GetReceiverDiskState().GetProcessId() != mgr.processID
	})
	if mgr.hasNewerLogWithAddress(accepted) || mgr.addressCheckState == addressAwaitingAcceptance && mgr.includesHalfOfVoters(mutual) {
		mgr.addressCheckState = addressConfirmed
	}
	return mgr.addressCheckState == addressConfirmed
}

// hasNewerLogWithAddress reports whether the advertised address was stored while this node was down.
func (mgr *Manager) hasNewerLogWithAddress(handshakes map[string]*lockstepv1.PeerHandshake) bool {
	own := mgr.localLogHandshake()
	for _, hs := range handshakes {
		isNewer := hs.GetClusterId() == mgr.diskIdentity.ClusterID && compareLogs(hs, own) > 0
		if isNewer && findMember(hs.GetMembers(), mgr.cfg.Node).GetAddress() == mgr.cfg.Address {
			return true
		}
	}
	return false
}

// includesHalfOfVoters reports whether handshakes covers at least half of the voters, not counting this node
// or any that has moved.
func (mgr *Manager) includesHalfOfVoters(handshakes map[string]*lockstepv1.PeerHandshake) bool {
	members, unmovedVoters := mgr.localLogHandshake().GetMembers(), 0
	for node, hs := range handshakes {
		if node != mgr.cfg.Node && hs.GetClusterId() == mgr.diskIdentity.ClusterID &&
			findMember(members, node).GetVoter() && hs.GetOldAddress() == "" {
			unmovedVoters++
		}
	}
	return 2*unmovedVoters >= countVoters(members)
}

func (mgr *Manager) unconfirmedAddressProblem() *lockstepv1.Problem {
	return transientProblem("%[1]s advertises %[3]s but is stored as %[2]s, so its disk may be a copy; "+
		"it is waiting for %[4]d of the other voters to accept it: if it is a copy or was left behind in a move, stop it; "+
		"otherwise start the other voters, or set advertise to %[2]s; "+
		"if the cluster has a quorum, you can also run `lockstep members set-address %[1]s %[3]s`; "+
		"if it has none and its old addresses are gone for good, "+
		"run `lockstepd recover` on one node only, and add the others with empty data directories (docs/operate/nodes.md)",
		mgr.cfg.Node, cmp.Or(mgr.storedAddress(), mgr.diskIdentity.OldAddress), mgr.cfg.Address,
		(countVoters(mgr.localLogHandshake().GetMembers())+1)/2)
}

// finishAddressChange clears the move once the cluster has committed another address. mgr.mu must be held.
func (mgr *Manager) finishAddressChange() {
	if mgr.diskIdentity.OldAddress != "" && mgr.storedAddress() != mgr.diskIdentity.OldAddress && mgr.hasLeaderAndStableConfig() {
		mgr.diskIdentity.OldAddress = ""
		saveJSON(mgr.deps.Raft, diskIdentityKey, mgr.diskIdentity)
	}
}

func (mgr *Manager) storedAddress() string {
	return findMember(mgr.localLogHandshake().GetMembers(), mgr.cfg.Node).GetAddress()
}

// PendingOldAddress returns the node's old address if the cluster has not stored the new one yet, or "".
func (mgr *Manager) PendingOldAddress() string {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	return mgr.diskIdentity.OldAddress
}

// PendingAddressChanges returns the pending address changes by member. The result may be stale, because a
// node can withdraw its request after connecting.
func (mgr *Manager) PendingAddressChanges() map[string]string {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	requested := make(map[string]string)
	for _, m := range mgr.deps.Raft.Members() {
		switch hs := mgr.lastHandshakes[m.Node]; {
		case m.Node == mgr.cfg.Node && mgr.diskIdentity.OldAddress == m.Address:
			requested[m.Node] = mgr.cfg.Address
		case hs.GetOldAddress() == m.Address:
			requested[m.Node] = hs.GetNewAddress()
		}
	}
	return requested
}

// AddressChangeCh returns a channel that is signaled when a node connects and requests an address change.
func (mgr *Manager) AddressChangeCh() <-chan struct{} { return mgr.addressChangeCh }

func (mgr *Manager) signalAddressChange(hs *lockstepv1.PeerHandshake) {
	if hs.GetOldAddress() == "" {
		return
	}
	select {
	case mgr.addressChangeCh <- struct{}{}:
	default:
	}
}

// ProcessID returns the most recently accepted process ID for a node, or 0.
func (mgr *Manager) ProcessID(node string) uint64 {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	if node == mgr.cfg.Node {
		return mgr.processID
	}
	return mgr.peerDiskStates[node].ProcessID
}

// DisableCopiedDisk permanently disables this data directory. It is called when the node that it was copied
// from is still running at the old address. The returned error wraps ErrDiskDisabled.
func (mgr *Manager) DisableCopiedDisk() error {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	mgr.diskIdentity.DisabledReason = fmt.Sprintf("this data directory is a copy, because %s was already running at %s: "+
		"use the original, and delete the copy once the original is serving; "+
		"if the original is gone, keep the copy and see docs/troubleshoot/disaster-recovery.md; "+
		"to move a node, stop it before you copy its data; to test with real data, use `lockstepd backup restore FILE --rehearse DIR`",
		mgr.cfg.Node, mgr.formerAddress)
	saveJSON(mgr.deps.Raft, diskIdentityKey, mgr.diskIdentity)
	return mgr.diskIdentity.diskDisabledError()
}
