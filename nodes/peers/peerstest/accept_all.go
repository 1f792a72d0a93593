// Package peerstest provides an identity for tests in which all nodes accept each other.
package peerstest

import (
	"hash/fnv"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// AcceptAllIdentity is the identity of a node that accepts every other node. Its value is the node's name.
type AcceptAllIdentity string

// ClusterID returns the same ID for all nodes.
func (AcceptAllIdentity) ClusterID() string { return "one" }

// NewHandshake returns a handshake with unique disk and process IDs.
func (a AcceptAllIdentity) NewHandshake(string) *lockstepv1.PeerHandshake {
	process := fnv.New64()
	_, _ = process.Write([]byte(a))
	return &lockstepv1.PeerHandshake{DiskId: "disk of " + string(a), ClusterId: a.ClusterID(), ProcessId: process.Sum64()}
}

// ObserveHandshake does nothing.
func (AcceptAllIdentity) ObserveHandshake(string, *lockstepv1.PeerHandshake) {}

// AdmitPeer accepts every node.
func (AcceptAllIdentity) AdmitPeer(string, *lockstepv1.PeerHandshake) *lockstepv1.Problem { return nil }

// IsNonMember returns false.
func (AcceptAllIdentity) IsNonMember(string) bool { return false }

// MayRelayRequests returns true.
func (AcceptAllIdentity) MayRelayRequests(string) bool { return true }

// MembershipWitnesses returns nil.
func (AcceptAllIdentity) MembershipWitnesses(string, *lockstepv1.PeerHandshake) map[string]string {
	return nil
}

// ConfirmMembership is never called.
func (AcceptAllIdentity) ConfirmMembership(string, *lockstepv1.PeerHandshake, map[string]*lockstepv1.PeerHandshake) {
}

// RecordMisdirectedHandshake does nothing.
func (AcceptAllIdentity) RecordMisdirectedHandshake(string, *lockstepv1.PeerHandshake) {}

// RecordRejectionByPeer is never called.
func (AcceptAllIdentity) RecordRejectionByPeer(*lockstepv1.Problem) {}
