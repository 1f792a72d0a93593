package peers

import (
	"bytes"
	"context"
	"time"

	"lockstep/transport"
)

// stallTimeout is how long to wait for a probe response over QUIC before trying TCP.
const stallTimeout = 300 * time.Millisecond

// padding is large enough to fill a QUIC packet or a TCP segment on Ethernet. It cannot be mistaken
// for a message, because no message begins with a zero byte.
var padding [1460]byte

// Padding returns the payload of a filler frame that is sent before votes and heartbeats and echoed before their
// responses. A link that drops only large packets cannot replicate the log. Padding makes elections and
// heartbeats fail on it too, so it behaves like an ordinary partition (as in IS-IS, RFC 3719).
func Padding() []byte {
	return padding[:]
}

// IsPadding reports whether a payload is Padding.
func IsPadding(payload []byte) bool { return bytes.Equal(payload, Padding()) }

// Expect starts a stall timer for a request that should get an immediate response. The caller must call done
// when the response arrives or the stream closes. If a TCP handshake completes before the QUIC response arrives,
// UDP is assumed to be blocked and the link switches to TCP without waiting for the idle timeout.
func (o *Outbound) Expect() (done func()) {
	if o.conn.Peer().Transport != transport.QUIC {
		return func() {}
	}
	stalled, cancel := context.WithCancel(o.link.m.lifetime)
	timer := o.link.m.deps.Clocks.Mono.AfterFunc(stallTimeout, func() { o.link.switchToTCP(stalled) })
	return func() {
		timer.Stop()
		cancel()
	}
}

// switchToTCP dials the peer again. It switches to the new connection only if the dial falls back to
// TCP while the QUIC request is still stalled. A peer that is merely slow keeps its connection, so
// snapshot transfers are not interrupted.
func (l *link) switchToTCP(stalled context.Context) {
	l.mu.Lock()
	address := l.address
	l.mu.Unlock()
	conn, err := l.connect(stalled, address)
	if err != nil {
		return
	}
	if stalled.Err() != nil || conn.Peer().Transport == transport.QUIC {
		conn.Close("QUIC is still working")
		return
	}
	l.m.counts.dials.Add(1)
	_ = l.establish(l.m.lifetime, conn, address) // on failure, run redials after the idle timeout
}
