package peers

import (
	"bytes"
	"context"
	"time"

	"lockstep/transport"
)

// quicStallTimeout is how long to wait for a probe response over QUIC before trying TCP.
const quicStallTimeout = 300 * time.Millisecond

// paddingPayload is large enough to fill a QUIC packet or a TCP segment on Ethernet. It cannot be mistaken
// for a message, because no message begins with a zero byte.
var paddingPayload [1460]byte

// PaddingFrame returns the payload of a filler frame that is sent before votes and heartbeats and
// echoed before their responses. A link that drops only large packets cannot replicate the log.
// Padding makes elections and heartbeats fail on it too, so it behaves like an ordinary partition
// (as in IS-IS, RFC 3719).
func PaddingFrame() []byte {
	return paddingPayload[:]
}

// IsPaddingFrame reports whether a payload is PaddingFrame.
func IsPaddingFrame(payload []byte) bool { return bytes.Equal(payload, PaddingFrame()) }

// StartStallTimer starts a stall timer for a request that should get an immediate response. The
// caller must call done when the response arrives or the stream closes. If a TCP handshake
// completes before the QUIC response arrives, UDP is assumed to be blocked and the link switches to
// TCP without waiting for the idle timeout.
func (o *OutboundStream) StartStallTimer() (done func()) {
	if o.conn.Peer().Transport != transport.QUIC {
		return func() {}
	}
	stalled, cancel := context.WithCancel(o.link.manager.lifetimeCtx)
	timer := o.link.manager.deps.Clocks.Mono.AfterFunc(quicStallTimeout, func() { o.link.switchToTCP(stalled) })
	return func() {
		timer.Stop()
		cancel()
	}
}

// switchToTCP dials the peer again. It switches to the new connection only if the dial falls back to
// TCP while the QUIC request is still stalled. A peer that is merely slow keeps its connection, so
// snapshot transfers are not interrupted.
func (l *peerLink) switchToTCP(stalled context.Context) {
	l.mu.Lock()
	address := l.address
	l.mu.Unlock()
	conn, err := l.dialAndVerifyPeer(stalled, address)
	if err != nil {
		return
	}
	if stalled.Err() != nil || conn.Peer().Transport == transport.QUIC {
		conn.Close("QUIC is still working")
		return
	}
	l.manager.counters.dials.Add(1)
	_ = l.handshakeAndAdoptConn(l.manager.lifetimeCtx, conn, address) // on failure, the dial loop redials after the idle timeout
}
