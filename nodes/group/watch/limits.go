package watch

const (
	// maxFrameItems is the maximum number of items in a frame. It is low enough that they fit even if
	// every path has the maximum length.
	maxFrameItems = 4096
	// maxWatchesPerPrincipal is the per-node watch limit for a single principal. The total across principals is twice that.
	maxWatchesPerPrincipal = 128 << 10
	// eventOverheadBytes is the size of an event in memory, without its path, name and value.
	eventOverheadBytes = 192
	// valueOverheadBytes is the size of a value in memory, without its data.
	valueOverheadBytes = 64
	// routeEntryBytes is the approximate in-memory size of a route or cluster in a routing table.
	routeEntryBytes = 80
	eventsPerRead   = 512
	// maxDeliveriesPerWrite is the maximum number of events delivered in one write. It keeps a stream's time
	// slice under a millisecond even when many watches match the same events.
	maxDeliveriesPerWrite = 8192
	// maxQueuedRequests is the maximum number of queued start and stop requests per stream. When the queue is
	// full, the node stops reading from the stream.
	maxQueuedRequests = 16
	// watchStartsPerTimeSlice is the number of watches from a WatchSet to start per time slice.
	watchStartsPerTimeSlice = 64
	maxStreamIDBytes        = 64
	// listingFrameBytes is the target frame size for a watch's initial snapshot.
	listingFrameBytes = 256 << 10
	// maxHoldersPerListedLock is the maximum number of holders in one record of an initial snapshot. A lock with
	// more holders is split across records.
	maxHoldersPerListedLock   = 256
	flushThresholdBytes       = 64 << 10
	maxRetainedEventBufferCap = 8
	// maxRetainedBufferBytes is the largest write buffer that a stream keeps for reuse. It is small because a node
	// may have many streams.
	maxRetainedBufferBytes = 4 << 10
)
