package raftwire

import "time"

const (
	// minTimeout is the smallest value that Raft accepts for its timeouts.
	minTimeout = 5 * time.Millisecond
	// maxEntries is the hard limit for the number of entries in one request.
	maxEntries = 1024
	// raftAppendEntries is the most entries that Raft itself puts into a request, whatever their size.
	// fillAppend adds more until the request has filledAppendBytes. After a failure, that size is halved
	// maxAppendHalvings times.
	raftAppendEntries = 32
	filledAppendBytes = 1 << 20
	maxAppendHalvings = 6
	// mergedAppendBytes is the size at which a follower stops merging queued appends.
	mergedAppendBytes = 4 << 20
	// conflictSkip is how many entries a leader skips when its log conflicts with a follower's.
	conflictSkip = 64
	// entryOverhead is an upper bound on the per-entry encoding overhead, in bytes.
	entryOverhead = 64
	// chunkSize is the size of a snapshot chunk on the wire.
	chunkSize = 256 << 10
	// maxConfiguration is the maximum size of the encoded configuration in a snapshot.
	maxConfiguration = 1 << 20
	// maxFailure is the maximum length of an error message sent to another node.
	maxFailure = 512
	// maxIdleStreams is the maximum number of idle streams per node and class.
	maxIdleStreams = 2
	// pipelineDepth is the maximum number of in-flight appends per node. It covers the entries that a
	// busy leader writes during a slow follower's sync. Flow control limits their total size.
	pipelineDepth = 1024
	// connectWait is how long an append waits for a node to reconnect. Failing fast would slow down
	// recovery, because Raft backs off for up to ten seconds after repeated failures.
	connectWait = 30 * time.Second
	// cacheEntries is the number of recent entries cached in memory. Entries larger than maxCachedEntry
	// are not cached.
	cacheEntries   = 256
	maxCachedEntry = 256 << 10
	// campaignWait is how long Campaign waits for Raft to accept the request.
	campaignWait = 100 * time.Millisecond
	// If two proposals are rejected more than transferGap apart, they are assumed to have been rejected
	// by different leadership transfers.
	transferGap = 5 * time.Second
	// logPause is the minimum interval between identical Raft log messages.
	logPause = 10 * time.Second
	// observations is the capacity of the channel on which Raft reports state changes.
	observations = 64
)
