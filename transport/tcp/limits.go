package tcp

import "time"

const (
	// maxTLSRecord is the maximum TLS record payload. It fits one data frame plus a few control frames.
	maxTLSRecord = 16 << 10
	// maxPayload is the maximum payload of a frame. Streams are interleaved frame by frame.
	maxPayload = maxTLSRecord - 128
	// congestedPayload is the maximum payload that is sent while the network is the bottleneck, because heartbeats
	// have to wait for a frame that has begun. Full frames are sent again once the kernel has accepted
	// congestionRecoveryBytes without a backlog.
	congestedPayload        = 4 << 10
	congestionRecoveryBytes = 4 * maxKernelUnsentBytes
	// maxFlowCredit caps outstanding credit to prevent integer overflow.
	maxFlowCredit = 1 << 30

	initialClientWindow = 2 << 10
	// windowGrowthFactor is the factor by which a window grows after it has blocked its writer.
	windowGrowthFactor = 4
	// maxWindowGrowth limits a single principal's total window growth, in bytes. The total across principals
	// is twice that.
	maxWindowGrowth = 64 << 20
	// maxUnacceptedStreams limits the accept queue on a client connection. Nodes may queue up to
	// Config.MaxStreams, because they relay streams for many clients.
	maxUnacceptedStreams = 32
	// maxRetainedBuffer is the largest empty buffer that a stream or connection retains.
	maxRetainedBuffer = 256

	// maxKernelUnsentBytes limits the number of unsent bytes buffered in the kernel, because heartbeats cannot
	// skip ahead of that data.
	maxKernelUnsentBytes = 2 * congestedPayload
	// maxStreamBacklog is the write backlog at which streams have to wait for their turn.
	maxStreamBacklog = congestedPayload
	// maxHeartbeatBacklog is the write backlog above which heartbeats lose their priority.
	maxHeartbeatBacklog = 4 * maxTLSRecord
	// maxClientWriteBacklog and maxNodeWriteBacklog limit the unsent bytes on a connection, which is dropped
	// if it exceeds the limit. This can only happen if the peer keeps triggering control frames
	// without reading them. The limit is higher for nodes because they may reset all their streams
	// at the same time.
	maxClientWriteBacklog = 6 * maxTLSRecord
	maxNodeWriteBacklog   = 4 << 20

	// closeLingerIdleChecks is how long to wait after Close for the peer to close its side, measured in idle check
	// intervals.
	closeLingerIdleChecks = 2
	// acceptRetryDelay is the delay after an Accept error, such as running out of file descriptors.
	acceptRetryDelay = 50 * time.Millisecond
)
