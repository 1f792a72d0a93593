// Package peerstest provides an identity for tests in which all nodes accept each other.
package peerstest

import (
	"hash/fnv"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// AcceptAll is the identity of a node that accepts every other node. Its value is the node's name.
type AcceptAll string

// ClusterID returns the same ID for all nodes.
func (AcceptAll) ClusterID() string { return "one" }

// Introduce returns an introduction with unique disk and process IDs.
func (a AcceptAll) Introduce(string) *lockstepv1.PeerHandshake {
	process := fnv.New64()
	_, _ = process.Write([]byte(a))
	return &lockstepv1.PeerHandshake{DiskId: "disk of " + string(a), ClusterId: a.ClusterID(), ProcessId: process.Sum64()}
}

// Admit accepts every node.
func (AcceptAll) Admit(string, *lockstepv1.PeerHandshake) *lockstepv1.Problem { return nil }

// NonMember returns false.
func (AcceptAll) NonMember(string) bool { return false }

// Relays returns true.
func (AcceptAll) Relays(string) bool { return true }

// Witnesses returns nil.
func (AcceptAll) Witnesses(string, *lockstepv1.PeerHandshake) map[string]string { return nil }

// Confirm is never called.
func (AcceptAll) Confirm(string, *lockstepv1.PeerHandshake, map[string]*lockstepv1.PeerHandshake) {}

// Overhear does nothing.
func (AcceptAll) Overhear(string, *lockstepv1.PeerHandshake) {}

// Rejected is never called.
func (AcceptAll) Rejected(*lockstepv1.Problem) {}
