// Package leadership decides when this node may speak as leader. It keeps everything that only a
// leader may know: expiry table, log clock, proposer and quorum checks. It discards all of it when
// the Raft term changes.
package leadership
