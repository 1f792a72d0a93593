package tcp

import "time"

const (
	// record is the maximum payload of a TLS record. A frame and some frames without data fit into it.
	record = 16 << 10
	// maxPayload is the maximum payload of a frame. Streams are interleaved frame by frame.
	maxPayload = record - 128
	// maxCredit bounds what a peer may allow, so that no sum overflows.
	maxCredit = 1 << 30

	// clientWindow is the initial window of the streams on which a client sends.
	clientWindow = 2 << 10
	// growthFactor is the factor by which a window grows after it has blocked its writer.
	growthFactor = 4
	// maxGrowth is how many bytes the windows of one principal may grow while no other principal's have grown. Those of
	// all principals together may grow by twice as much.
	maxGrowth = 64 << 20
	// maxAnnounced is how many streams of a client may wait to be accepted. A node may open as many as Config.MaxStreams,
	// because it carries those of all its clients.
	maxAnnounced = 32
	// keptBuffer is the size up to which a stream or a connection keeps an empty buffer.
	keptBuffer = 256

	// kernelBacklog is how many bytes the kernel may hold that it has not sent yet. A heartbeat cannot pass them.
	kernelBacklog = 2 * record
	// urgentBacklog is how many bytes may wait for the kernel before heartbeats have to queue like other streams.
	urgentBacklog = 4 * record
	// clientBacklog and nodeBacklog are how many bytes may wait for the kernel before the connection is given up. Only
	// frames without data get that far, if a peer asks for them and reads nothing. A node may reset all its streams at once.
	clientBacklog = 6 * record
	nodeBacklog   = 4 << 20

	// lingerSteps is how many steps a closed connection waits for the peer to close, too.
	lingerSteps = 2
	// acceptPause is how long a listener pauses after an error, such as a lack of file descriptors.
	acceptPause = 50 * time.Millisecond
)
