package watch

const (
	// maxFrameItems bounds the items in a frame, so that a frame has space for them even with paths
	// of maximum length.
	maxFrameItems = 4096
	// maxWatches is how many watches one principal may have at a node while nobody else has any. All
	// principals together may have twice as many.
	maxWatches = 128 << 10
	// eventBytes is the size of an event in memory, without its path, name and value.
	eventBytes = 192
	// valueRecord is the size of a value in memory, without its data.
	valueRecord = 64
	// routeRecord is about the size of a route or a cluster of a table in memory.
	routeRecord = 80
	// readEvents is how many events are copied from the history at once.
	readEvents = 512
	// maxDeliveries is how many times a stream gives an event to a watch before it writes. This keeps a slice of work below a
	// millisecond, however many watches see the same events.
	maxDeliveries = 8192
	// commands is how many start and stop requests of one stream may be queued. When the queue is
	// full, the node stops reading from the stream.
	commands = 16
	// startsPerSlice is how many watches of a WatchSet start in one slice of work.
	startsPerSlice = 64
	// maxStreamID is the maximum length of WatchSet.stream_id in bytes.
	maxStreamID = 64
	// listingBytes is the size at which a frame of a listing ends.
	listingBytes = 256 << 10
	// recordHolders is the maximum number of holders in one record of a listing.
	recordHolders = 256
	// writeBytes is the size at which the frames of several watches are written.
	writeBytes = 64 << 10
	// keptEvents is the length of the longest list of unsent events that a watch keeps for reuse.
	keptEvents = 8
	// keptBuffer is the largest write buffer that a stream keeps for reuse. There may be many streams.
	keptBuffer = 4 << 10
)
