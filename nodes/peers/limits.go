package peers

import (
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/transport"
)

const (
	// Version is the version of the protocol, between nodes and with clients. It only rises with a change that earlier
	// versions cannot ignore.
	Version = 7
	// MaxHello is the maximum size of a Hello in bytes.
	MaxHello = 8 << 10
	// MaxClientFrame is the maximum size in bytes of a frame from a client, or from a node that
	// relays a client's request.
	MaxClientFrame = 1 << 20
	// nodeStreams is the lowest limit for streams on a connection with another node. It suffices for the
	// relays of all clients and for the nodes' own traffic.
	nodeStreams = 16 << 10
	// rejectedDrain is how many bytes of a rejected stream are read and discarded, so that its opener
	// can read the reason.
	rejectedDrain = 64 << 10
	// helloTimeout is how long the opener of a stream may take to send its Hello.
	helloTimeout = 5 * time.Second
	// outsiderStreams and outsiderTime bound a connection with the key of a node that is revoked or not a member.
	outsiderStreams, outsiderTime = 8, 2 * helloTimeout
	// dialTimeout bounds one attempt to connect to a node.
	dialTimeout = 2 * time.Second
	// minBackoff and maxBackoff bound the pause between attempts. The pause doubles with each
	// failure, and jitter shortens it by up to half.
	minBackoff, maxBackoff = 20 * time.Millisecond, time.Second
	// frameTimeout is how long a client may take to send the rest of a large frame.
	frameTimeout = 30 * time.Second
	// rejectionPause is how long a connection gets no further streams after its client had too many.
	rejectionPause = 100 * time.Millisecond
	// rejectionLogPause is the minimum interval between two log lines about rejections.
	rejectionLogPause = time.Second
)

// maxFrame returns the maximum size of a frame that the opener of such a stream may send.
func maxFrame(kind lockstepv1.Hello_Kind, purpose transport.Purpose) int {
	if kind == lockstepv1.Hello_KIND_PEER && (purpose == transport.PurposeRaft || purpose == transport.PurposeBulk) {
		return transport.MaxFrame
	}
	return MaxClientFrame
}
