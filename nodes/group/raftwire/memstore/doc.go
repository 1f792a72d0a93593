// Package memstore keeps a node's log, term, vote and snapshots in memory. To Raft, it behaves like
// nodes/disk: the log has no gaps, and callers cannot modify stored data.
//
// A Store turns Raft's calls into reads and changes of an Image. A Disk holds the image and decides
// when a call returns. New returns a Store for tests: its disk accepts everything at once, and
// outlives the simulated node but not the process. The simulator's disks (sim/disk) have slow syncs,
// crashes and faults.
package memstore
