// Package memstore keeps a node's log, term, vote and snapshots in memory, for tests. To Raft, it
// behaves like nodes/disk: the log has no gaps, and callers cannot modify stored data. A Store accepts
// everything at once, and outlives the node that uses it. The simulator's disks (sim/disk) have slow
// syncs, crashes and faults.
package memstore
