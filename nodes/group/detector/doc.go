// Package detector is the failure detector for leaders. It finds out within a fraction of a second that the
// leader is dead, and lets one of the other nodes start an election at once.
//
// Raft alone waits for a random time after the last heartbeat, so that the nodes do not all become candidates
// together. The detector needs no such delay: the nodes that miss the leader agree on the one with the longest
// log. If they cannot agree, Raft's own timeout starts the election. The detector only affects when an election
// starts, so it cannot endanger safety.
package detector
