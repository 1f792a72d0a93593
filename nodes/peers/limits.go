package peers

import (
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/transport"
)

const (
	// ProtocolVersion is the protocol version for both peer and client connections. It is only incremented for
	// incompatible changes.
	ProtocolVersion = 9
	// MaxHelloBytes is the maximum size of a Hello in bytes.
	MaxHelloBytes = 8 << 10
	// MaxClientFrameBytes is the maximum size in bytes of a frame from a client, or from a node that
	// relays a client's request.
	MaxClientFrameBytes = transport.MaxRequestBytes
	// minPeerStreamLimit is the minimum stream limit for peer connections, which carry relayed client streams
	// as well as internal traffic.
	minPeerStreamLimit = 16 << 10
	// maxRejectedDrainBytes is the maximum number of bytes to drain from a rejected stream while the peer reads
	// the rejection.
	maxRejectedDrainBytes = 64 << 10
	helloTimeout          = 5 * time.Second
	// maxNonMemberStreams and nonMemberConnTimeout are the maximum number of streams and the maximum lifetime of a
	// connection from a revoked or non-member node.
	maxNonMemberStreams, nonMemberConnTimeout = 8, 2 * helloTimeout
	// MaxRedialInterval is the longest time between two attempts to connect to a member.
	MaxRedialInterval = dialTimeout + maxBackoff
	dialTimeout       = 2 * time.Second
	// minBackoff and maxBackoff bound the pause between attempts. The pause doubles with each
	// failure, and jitter shortens it by up to half.
	minBackoff, maxBackoff = 20 * time.Millisecond, time.Second
	// partialFrameTimeout is how long a client may take to send the rest of a large frame.
	partialFrameTimeout = 30 * time.Second
	// streamRejectionDelay is how long to stop accepting streams after a client exceeds its stream limit.
	streamRejectionDelay = 100 * time.Millisecond
	rejectionLogInterval = time.Second
)

func maxFrameBytes(kind lockstepv1.Hello_Kind, purpose transport.StreamPurpose) int {
	if kind == lockstepv1.Hello_KIND_PEER && (purpose == transport.PurposeRaft || purpose == transport.PurposeBulk) {
		return transport.MaxFrameSize
	}
	return MaxClientFrameBytes
}
