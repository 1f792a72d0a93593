package tinylimits

import (
	"cmp"
	"path"
	"slices"
)

// Limit describes a limit or buffer size that can be overridden.
type Limit struct {
	// Package is the directory that declares Name.
	Package, Name string
	// Min and Max bound the values that the limit can be set to. A healthy cluster must work with any value in this range,
	// except that the plan generator raises the limits that cap throughput to suit the plan's network and load.
	Min, Max int
	// IsConfigField is true for a configuration field and false for a constant.
	IsConfigField bool
	// GoType is the constant's type where it is used. The default is int.
	GoType string
	// OnlyInFiles optionally restricts the override to a space-separated list of files.
	OnlyInFiles string
	// DerivedConst, if not empty, defines another constant that must change with this one.
	DerivedConst string
}

// String returns the limit's name in plans, such as "tcp.maxPayload".
func (l Limit) String() string { return path.Base(l.Package) + "." + l.Name }

// Overrides holds an override for each entry in All. Zero keeps the production value.
type Overrides [len(All)]int

// ValueOr returns the named override, or def if it is not set. It panics if the name is unknown.
func (o *Overrides) ValueOr(name string, def int) int {
	i := slices.IndexFunc(All[:], func(l Limit) bool { return l.String() == name })
	return cmp.Or(o[i], def)
}

// All lists the limits that can be overridden. It must not be modified.
var All = [...]Limit{
	{Package: "client", Name: "requestBufferBytes", Min: 16, Max: 512},
	{Package: "client", Name: "controlBufferBytes", Min: 256, Max: 1024},
	{Package: "client", Name: "maxInFlightWrites", Min: 1, Max: 8, GoType: "uint64"},
	{Package: "client", Name: "maxHeartbeatsPerBatch", Min: 1, Max: 3},
	{Package: "client", Name: "MaxWatchBuffer", Min: 1, Max: 32},
	{Package: "client", Name: "DefaultPageSize", Min: 1, Max: 4, GoType: "uint32"},
	{Package: "gateway/httpapi", Name: "maxBoundSessions", Min: 1, Max: 2},
	{Package: "gateway/redis", Name: "bufferSize", Min: 32, Max: 512},
	{Package: "gateway/redis", Name: "minThrottledPipeline", Min: 1, Max: 3},
	{Package: "gateway/redis", Name: "pipelineWindowSize", Min: 1, Max: 2},
	{Package: "gateway/redis", Name: "maxConnsPerCaller", Min: 1, Max: 2},
	{Package: "gateway/redis", Name: "maxBatchCommands", Min: 1, Max: 3, OnlyInFiles: "conn.go"},
	{Package: "nodes/inspect/attempts", Name: "maxPathsPerPrincipal", Min: 1, Max: 3, GoType: "int64"},
	{Package: "nodes/audit", Name: "eventsPerChunk", Min: 1, Max: 4},
	{Package: "nodes/group/expiry", Name: "maxUnresponsiveCommandRate", Min: 1, Max: 8},
	{Package: "nodes/group/propose", Name: "maxEntriesInFlight", Min: 2, Max: 4},
	{Package: "nodes/group/raftwire", Name: "libraryMaxAppendEntries", Min: 1, Max: 4},
	{Package: "nodes/group/raftwire", Name: "snapshotChunkBytes", Min: 32, Max: 1024},
	{Package: "nodes/group/raftwire", Name: "maxIdleStreams", Min: 1, Max: 1},
	{Package: "nodes/group/raftwire", Name: "pipelineDepth", Min: 1, Max: 4},
	{Package: "nodes/group/raftwire", Name: "entryCacheSize", Min: 1, Max: 8, GoType: "uint64"},
	{Package: "nodes/group/raftwire", Name: "maxCachedEntryBytes", Min: 16, Max: 256},
	{Package: "nodes/group/raftwire", Name: "MaxAppendEntries", Min: 2, Max: 8, IsConfigField: true},
	{Package: "nodes/group/watch", Name: "eventsPerRead", Min: 1, Max: 8},
	{Package: "nodes/group/watch", Name: "maxDeliveriesPerWrite", Min: 1, Max: 8},
	{Package: "nodes/group/watch", Name: "listingFrameBytes", Min: 1, Max: 256},
	{Package: "nodes/group/watch", Name: "maxHoldersPerListedLock", Min: 1, Max: 2},
	{Package: "nodes/group/watch", Name: "flushThresholdBytes", Min: 1, Max: 256},
	{Package: "nodes/group/watch", Name: "maxQueuedRequests", Min: 1, Max: 2},
	{Package: "nodes/group/watch", Name: "maxConcurrentListings", Min: 1, Max: 2},
	{Package: "nodes/group/watch", Name: "principalPruneThreshold", Min: 1, Max: 2},
	{Package: "nodes/group/watch", Name: "MaxFrameEvents", Min: 1, Max: 4, IsConfigField: true},
	{Package: "nodes/group/watch", Name: "MaxLocksPerListingFrame", Min: 1, Max: 4, IsConfigField: true},
	{Package: "nodes/peerrpc", Name: "sendQueueBytes", Min: 1660, Max: 2660}, // must fit a view request plus its padding
	{Package: "nodes/serve", Name: "minBindingsToPrune", Min: 1, Max: 4},
	{Package: "nodes/serve", Name: "bucketPruneThreshold", Min: 1, Max: 2},
	{Package: "nodes/serve", Name: "maxPendingHeartbeatBatches", Min: 1, Max: 4},
	{Package: "nodes/serve", Name: "heartbeatSendBufferBytes", Min: 256, Max: 1024},
	{Package: "nodes/serve", Name: "maxUnsentBytes", Min: 1024, Max: 8192, OnlyInFiles: "streams.go order.go inbox.go"},
	{Package: "nodes/serve", Name: "relaySendBufferBytes", Min: 256, Max: 2048},
	{Package: "nodes/serve", Name: "slowReaderBacklogBytes", Min: 1, Max: 64},
	{Package: "nodes/serve", Name: "maxLimitViolationStreak", Min: 2, Max: 8},
	{Package: "nodes/serve", Name: "writeChunkBytes", Min: 16, Max: 256},
	{Package: "nodes/serve", Name: "maxPendingReads", Min: 1, Max: 4},
	{Package: "nodes/serve", Name: "largeSessionThreshold", Min: 1, Max: 2},
	{Package: "nodes/serve", Name: "maxPageBytes", Min: 64, Max: 512},
	{Package: "nodes/fairshare", Name: "limiterPruneThreshold", Min: 1, Max: 2},
	{Package: "transport", Name: "initialReadBufferSize", Min: 1, Max: 16},
	{Package: "transport", Name: "readAheadSize", Min: 16, Max: 128},
	{Package: "transport", Name: "maxUnmeteredBuffer", Min: 16, Max: 128},
	{Package: "transport", Name: "maxRetainedBuffer", Min: 16, Max: 256},
	{Package: "transport", Name: "smallFramesBeforeShrink", Min: 1, Max: 4},
	{Package: "transport", Name: "smallWritesBeforeShrink", Min: 1, Max: 4},
	{Package: "transport", Name: "maxIdleWorkers", Min: 1, Max: 2},
	{Package: "transport/quic", Name: "maxCoalescedWrite", Min: 1, Max: 64},
	{Package: "transport/tcp", Name: "maxPayload", Min: 32, Max: 256, OnlyInFiles: "stream.go"},
	{Package: "transport/tcp", Name: "maxStreamBacklog", Min: 1, Max: 128},
	{Package: "transport/tcp", Name: "initialClientWindow", Min: 16, Max: 512},
	{Package: "transport/tcp", Name: "maxWindowGrowth", Min: 4096, Max: 65536, GoType: "int64"},
	{Package: "transport/tcp", Name: "maxUnacceptedStreams", Min: 1, Max: 2},
	{Package: "transport/tcp", Name: "maxRetainedBuffer", Min: 1, Max: 32},
	{Package: "transport/tcp", Name: "Backlog", Min: 1, Max: 2, IsConfigField: true},
	{Package: "engine/cow", Name: "minItems", Min: 1, Max: 3, DerivedConst: "maxItems = 2*minItems + 1"},
	{Package: "engine/cow", Name: "itemsPerChunk", Min: 1, Max: 4, GoType: "uint64"},
	{Package: "engine", Name: "snapshotChunkBytes", Min: 64, Max: 512},
	{Package: "engine", Name: "maxDirtyRecords", Min: 1, Max: 4},
	{Package: "engine", Name: "maxReusedEvents", Min: 1, Max: 4},
	{Package: "engine", Name: "maxRecycledRecords", Min: 1, Max: 2},
	{Package: "engine", Name: "maxGrantsExamined", Min: 1, Max: 2},
	{Package: "engine", Name: "maxLocksForDirectScan", Min: 1, Max: 1, GoType: "uint32"},
	// These change the engine's results, so the history header passes them to the reference model.
	{Package: "engine", Name: "MaxHoldCount", Min: 2, Max: 4, GoType: "uint32", OnlyInFiles: "acquire.go invariants_lock.go"},
	{Package: "engine", Name: "MaxVictimAges", Min: 1, Max: 2},
	{Package: "engine", Name: "MaxDeadlockLinks", Min: 1, Max: 2, GoType: "uint32"},
	{Package: "engine", Name: "MaxRecentDeadlocks", Min: 1, Max: 3},
	{Package: "engine", Name: "MaxRateWaiters", Min: 1, Max: 2},
	{Package: "engine", Name: "immediateRequeueBudget", Min: 1, Max: 8},
	{Package: "engine", Name: "intervalRequeueBudget", Min: 1, Max: 16},
	{Package: "engine", Name: "maxReceiptsExpiredPerEntry", Min: 1, Max: 2},
	{Package: "engine", Name: "MaxQueueSlots", Min: 7, Max: 14, OnlyInFiles: "acquire.go"},
	// The reference model does not depend on these.
	{Package: "engine", Name: "searchStepsPerWaitingHolder", Min: 1, Max: 1},
	{Package: "nodes/group/leadership", Name: "maxPendingAliveCommands", Min: 1, Max: 2},
	{Package: "nodes/group/propose", Name: "maxInternalCommandsPerEntry", Min: 4, Max: 16},
	{Package: "nodes/serve", Name: "maxWaitersPerLease", Min: 1, Max: 2},
}
