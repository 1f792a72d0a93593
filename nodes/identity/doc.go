// Package identity tracks which cluster a node's disk belongs to and authorizes connections between nodes. Both
// ends exchange handshakes when they connect, and Raft traffic flows only after both have accepted.
//
// This prevents a misconfigured, wiped, cloned or rolled-back node from forming a second quorum or
// causing data loss. See nodes/DESIGN.md for the rules and tla/Formation.tla for the specification.
package identity
