package raftwire

import "time"

const (
	// minRaftTimeout is the smallest value that Raft accepts for its timeouts.
	minRaftTimeout      = 5 * time.Millisecond
	maxEntriesPerAppend = 1024
	// libraryMaxAppendEntries is the most entries that Raft itself puts into a request, whatever their size.
	// addEntriesToAppend adds more until the request has targetAppendBytes. After a failure, that size is halved
	// maxAppendSizeHalvings times.
	libraryMaxAppendEntries = 32
	targetAppendBytes       = 1 << 20
	maxAppendSizeHalvings   = 6
	// maxMergedAppendBytes is the size at which a follower stops merging queued appends.
	maxMergedAppendBytes = 4 << 20
	// A leader keeps entries for a follower that needed a snapshot until it has written minCatchUpRetentionBytes, or
	// catchUpRetentionRatio times the snapshot's size if that is more. The ratio is enough for any link that is a
	// quarter faster than the writes.
	minCatchUpRetentionBytes = 128 << 20
	catchUpRetentionRatio    = 4
	// entriesSkippedOnConflict is how many entries a leader skips when its log conflicts with a follower's.
	entriesSkippedOnConflict = 64
	// entryOverheadBytes is an upper bound on the per-entry encoding overhead, in bytes.
	entryOverheadBytes    = 64
	snapshotChunkBytes    = 256 << 10
	maxConfigurationBytes = 1 << 20
	maxFailureTextBytes   = 512
	maxIdleStreams        = 2
	// pipelineDepth is the maximum number of in-flight appends per node. It covers the entries that a
	// busy leader writes during a slow follower's sync. Flow control limits their total size.
	pipelineDepth = 1024
	// reconnectTimeout is how long an append waits for a node to reconnect. Failing fast would slow down
	// recovery, because Raft backs off for up to ten seconds after repeated failures.
	reconnectTimeout = 30 * time.Second
	// entryCacheSize is the number of recent entries cached in memory. Entries larger than maxCachedEntryBytes
	// are not cached.
	entryCacheSize      = 256
	maxCachedEntryBytes = 256 << 10
	campaignTimeout     = 100 * time.Millisecond
	// repeatedLogInterval is the minimum interval between identical Raft log messages.
	repeatedLogInterval  = 10 * time.Second
	raftObserverChanSize = 64
)
