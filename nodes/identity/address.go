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
func (ma *Manager) beginAddressChange() error {
	stored, members := ma.storedAddress(), ma.localLogHandshake().GetMembers()
	if stored != ma.cfg.Address && isSoleVoter(members, ma.cfg.Node, ma.diskIdentity.DiskID) {
		return &AddressMismatchError{Node: ma.cfg.Node, AdvertisedAddress: ma.cfg.Address, StoredAddress: stored}
	}
	if ma.diskIdentity.Address != ma.cfg.Address {
		if stored != "" {
			ma.formerAddress = ma.diskIdentity.Address
		}
		ma.diskIdentity.Address, ma.diskIdentity.OldAddress = ma.cfg.Address, stored
	}
	if stored == ma.cfg.Address {
		ma.diskIdentity.OldAddress = ""
	}
	ma.formerAddress = cmp.Or(ma.diskIdentity.OldAddress, ma.formerAddress)
	if ma.diskIdentity.OldAddress != "" || stored != "" && stored != ma.cfg.Address {
		ma.addressCheckState = addressAwaitingProbes
	}
	return nil
}

// FormerAddress returns the address at which this disk's original would be running if the disk were a
// copy. It is empty unless the node has started at a new address, with or without `members set-address`.
func (ma *Manager) FormerAddress() string { return ma.formerAddress }

// MayDialPeers reports whether the node may connect to its peers. Until then, it must call RecordAddressProbes.
func (ma *Manager) MayDialPeers() bool {
	ma.mu.Lock()
	defer ma.mu.Unlock()
	return ma.addressCheckState != addressAwaitingProbes
}

// RecordAddressProbes advances the address check with the responses from the stored addresses of the voters and
// of this node.
func (ma *Manager) RecordAddressProbes(probed map[string]*lockstepv1.PeerHandshake) {
	ma.mu.Lock()
	defer ma.mu.Unlock()
	// For example, the node was added under a DNS name and advertises its IP address.
	isAtStoredAddress := ma.diskIdentity.OldAddress == "" && probed[ma.cfg.Node].GetProcessId() == ma.processID
	switch {
	case ma.addressCheckState != addressAwaitingProbes:
	case isAtStoredAddress, ma.hasNewerLogWithAddress(probed):
		ma.addressCheckState = addressConfirmed
	case ma.includesHalfOfVoters(probed):
		ma.addressCheckState = addressAwaitingAcceptance
	}
}

// confirmAddress reports whether the node's address allows it to join, given the handshakes that it has
// accepted. ma.mu must be held.
func (ma *Manager) confirmAddress(accepted map[string]*lockstepv1.PeerHandshake) bool {
	mutual := maps.Clone(accepted)
	maps.DeleteFunc(mutual, func(_ string, hs *lockstepv1.PeerHandshake) bool {
		return hs.GetReceiverDiskState().GetProcessId() != ma.processID
	})
	if ma.hasNewerLogWithAddress(accepted) || ma.addressCheckState == addressAwaitingAcceptance && ma.includesHalfOfVoters(mutual) {
		ma.addressCheckState = addressConfirmed
	}
	return ma.addressCheckState == addressConfirmed
}

// hasNewerLogWithAddress reports whether the advertised address was stored while this node was down.
func (ma *Manager) hasNewerLogWithAddress(handshakes map[string]*lockstepv1.PeerHandshake) bool {
	own := ma.localLogHandshake()
	for _, hs := range handshakes {
		isNewer := hs.GetClusterId() == ma.diskIdentity.ClusterID && compareLogs(hs, own) > 0
		if isNewer && findMember(hs.GetMembers(), ma.cfg.Node).GetAddress() == ma.cfg.Address {
			return true
		}
	}
	return false
}

// includesHalfOfVoters reports whether handshakes covers at least half of the voters, not counting this node
// or any that has moved.
func (ma *Manager) includesHalfOfVoters(handshakes map[string]*lockstepv1.PeerHandshake) bool {
	members, unmovedVoters := ma.localLogHandshake().GetMembers(), 0
	for node, hs := range handshakes {
		if node != ma.cfg.Node && hs.GetClusterId() == ma.diskIdentity.ClusterID &&
			findMember(members, node).GetVoter() && hs.GetOldAddress() == "" {
			unmovedVoters++
		}
	}
	return 2*unmovedVoters >= countVoters(members)
}

func (ma *Manager) unconfirmedAddressProblem() *lockstepv1.Problem {
	return transientProblem("%[1]s advertises %[3]s but is stored as %[2]s, so its disk may be a copy; "+
		"it is waiting for %[4]d of the other voters to accept it: if it is a copy or was left behind in a move, stop it; "+
		"otherwise start the other voters, or set advertise to %[2]s; "+
		"if the cluster has a quorum, you can also run `lockstep members set-address %[1]s %[3]s`; "+
		"if it has none and its old addresses are gone for good, "+
		"run `lockstepd recover` on one node only, and add the others with empty data directories (docs/operate/nodes.md)",
		ma.cfg.Node, cmp.Or(ma.storedAddress(), ma.diskIdentity.OldAddress), ma.cfg.Address,
		(countVoters(ma.localLogHandshake().GetMembers())+1)/2)
}

// finishAddressChange clears the move once the cluster has committed another address. ma.mu must be held.
func (ma *Manager) finishAddressChange() {
	if ma.diskIdentity.OldAddress != "" && ma.storedAddress() != ma.diskIdentity.OldAddress && ma.hasLeaderAndStableConfig() {
		ma.diskIdentity.OldAddress = ""
		saveJSON(ma.deps.Raft, diskIdentityKey, ma.diskIdentity)
	}
}

func (ma *Manager) storedAddress() string {
	return findMember(ma.localLogHandshake().GetMembers(), ma.cfg.Node).GetAddress()
}

// PendingOldAddress returns the node's old address if the cluster has not stored the new one yet, or "".
func (ma *Manager) PendingOldAddress() string {
	ma.mu.Lock()
	defer ma.mu.Unlock()
	return ma.diskIdentity.OldAddress
}

// PendingAddressChanges returns the pending address changes by member. The result may be stale, because a
// node can withdraw its request after connecting.
func (ma *Manager) PendingAddressChanges() map[string]string {
	ma.mu.Lock()
	defer ma.mu.Unlock()
	requested := make(map[string]string)
	for _, m := range ma.deps.Raft.Members() {
		switch hs := ma.lastHandshakes[m.Node]; {
		case m.Node == ma.cfg.Node && ma.diskIdentity.OldAddress == m.Address:
			requested[m.Node] = ma.cfg.Address
		case hs.GetOldAddress() == m.Address:
			requested[m.Node] = hs.GetNewAddress()
		}
	}
	return requested
}

// AddressChangeCh returns a channel that is signaled when a node connects and requests an address change.
func (ma *Manager) AddressChangeCh() <-chan struct{} { return ma.addressChangeCh }

func (ma *Manager) signalAddressChange(hs *lockstepv1.PeerHandshake) {
	if hs.GetOldAddress() == "" {
		return
	}
	select {
	case ma.addressChangeCh <- struct{}{}:
	default:
	}
}

// ProcessID returns the most recently accepted process ID for a node, or 0.
func (ma *Manager) ProcessID(node string) uint64 {
	ma.mu.Lock()
	defer ma.mu.Unlock()
	if node == ma.cfg.Node {
		return ma.processID
	}
	return ma.peerDiskStates[node].ProcessID
}

// DisableCopiedDisk permanently disables this data directory. It is called when the node that it was copied
// from is still running at the old address. The returned error wraps ErrDiskDisabled.
func (ma *Manager) DisableCopiedDisk() error {
	ma.mu.Lock()
	defer ma.mu.Unlock()
	ma.diskIdentity.DisabledReason = fmt.Sprintf("this data directory is a copy, because %s was already running at %s: "+
		"use the original, and delete the copy once the original is serving; "+
		"if the original is gone, keep the copy and see docs/troubleshoot/disaster-recovery.md; "+
		"to move a node, stop it before you copy its data; to test with real data, use `lockstepd backup restore FILE --rehearse DIR`",
		ma.cfg.Node, ma.formerAddress)
	saveJSON(ma.deps.Raft, diskIdentityKey, ma.diskIdentity)
	return ma.diskIdentity.diskDisabledError()
}
