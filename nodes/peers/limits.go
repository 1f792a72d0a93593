package peers

import (
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/transport"
)

const (
	// Version is the protocol version for both peer and client connections. It is only incremented for
	// incompatible changes.
	Version = 9
	// MaxHello is the maximum size of a Hello in bytes.
	MaxHello = 8 << 10
	// MaxClientFrame is the maximum size in bytes of a frame from a client, or from a node that
	// relays a client's request.
	MaxClientFrame = 1 << 20
	// nodeStreams is the minimum stream limit for peer connections, which carry relayed client streams
	// as well as internal traffic.
	nodeStreams = 16 << 10
	// rejectedDrain is the maximum number of bytes to drain from a rejected stream while the peer reads
	// the rejection.
	rejectedDrain = 64 << 10
	// helloTimeout is how long to wait for the Hello on a new stream.
	helloTimeout = 5 * time.Second
	// outsiderStreams and outsiderTime are the maximum number of streams and the maximum lifetime of a
	// connection from a revoked or non-member node.
	outsiderStreams, outsiderTime = 8, 2 * helloTimeout
	// MaxRedialInterval is the longest time between two attempts to connect to a member.
	MaxRedialInterval = dialTimeout + maxBackoff
	// dialTimeout is the timeout for one connection attempt.
	dialTimeout = 2 * time.Second
	// minBackoff and maxBackoff bound the pause between attempts. The pause doubles with each
	// failure, and jitter shortens it by up to half.
	minBackoff, maxBackoff = 20 * time.Millisecond, time.Second
	// frameTimeout is how long a client may take to send the rest of a large frame.
	frameTimeout = 30 * time.Second
	// rejectionPause is how long to stop accepting streams after a client exceeds its stream limit.
	rejectionPause = 100 * time.Millisecond
	// rejectionLogPause is the minimum interval between two log lines about rejections.
	rejectionLogPause = time.Second
)

// maxFrame returns the incoming frame size limit for a stream.
func maxFrame(kind lockstepv1.Hello_Kind, purpose transport.Purpose) int {
	if kind == lockstepv1.Hello_KIND_PEER && (purpose == transport.PurposeRaft || purpose == transport.PurposeBulk) {
		return transport.MaxFrame
	}
	return MaxClientFrame
}
