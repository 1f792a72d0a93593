package tcp

import (
	"sync"

	"lockstep/internal/ratelimit"
	"lockstep/internal/testprobe"
)

// flowCredit tracks how many more bytes this side may send, or how many more streams it may open. It is
// guarded by conn.mu.
type flowCredit struct {
	remaining int
	// blockedFrameSent is set once a frameBlocked frame has been sent to request more credit.
	blockedFrameSent bool
}

func (c *flowCredit) add(h frameHeader) error {
	if int(h.value) > maxFlowCredit-c.remaining {
		return h.protocolError("too much credit")
	}
	c.remaining, c.blockedFrameSent = c.remaining+int(h.value), false
	return nil
}

func (c *conn) hasOrRequestCredit(credit *flowCredit, stream uint32) bool {
	if credit.remaining == 0 && !credit.blockedFrameSent {
		testprobe.Reached(testprobe.TCPBlockedByFlowControl)
		credit.blockedFrameSent = true
		c.sendFrame(frameHeader{kind: frameBlocked, streamID: stream}, nil)
	}
	return credit.remaining > 0
}

// grantOpenStreamCredit grants the peer more stream credit if it is running low and the limits allow.
func (c *conn) grantOpenStreamCredit() {
	available := c.network.cfg.MaxStreams - max(c.peerStreamCount, len(c.acceptQueue)) // a stream can close before it is accepted
	if c.hasClientPeer() {
		available = min(available, maxUnacceptedStreams-len(c.acceptQueue))
	}
	if more := available - c.peerOpenStreamCredit; more > 0 && (c.isPeerAwaitingCredit || more >= c.peerOpenStreamCredit) {
		c.peerOpenStreamCredit, c.isPeerAwaitingCredit = available, false
		c.sendFrame(frameHeader{frameCredit, controlStreamID, uint32(more)}, nil)
	}
}

// initialWindow returns how many bytes the peer may send on a new stream.
func (c *conn) initialWindow() int {
	if c.hasClientPeer() {
		return min(initialClientWindow, c.network.cfg.StreamWindow)
	}
	return c.network.cfg.StreamWindow
}

// grantByteCredit grants the peer more flow control credit once half of the receive window has been read.
func (s *stream) grantByteCredit() {
	c := s.conn
	read := s.recvWindow - s.recvCredit - s.recvBuf.Len()
	if 2*read < s.recvWindow || s.endReceived || s.resetErr != nil || s.isReleased {
		return
	}
	// For small requests, piggyback the credit on the next response to save a packet.
	urgent := s.isPeerAwaitingCredit || s.recvWindow > initialClientWindow || len(c.bufferedFrames) > maxRetainedBuffer
	if s.isPeerAwaitingCredit {
		read += s.growWindow()
	}
	s.recvCredit, s.isPeerAwaitingCredit = s.recvCredit+read, false
	c.bufferFrame(frameHeader{frameCredit, s.id, uint32(read)})
	if urgent {
		c.flush(nil)
	}
}

// growWindow enlarges the window if the limits allow, and returns the increase.
func (s *stream) growWindow() int {
	c, limit := s.conn, s.conn.network.cfg.MaxStreamWindow
	if c.hasClientPeer() {
		limit = c.network.cfg.StreamWindow
	}
	more := int(min(windowGrowthFactor*int64(s.recvWindow), int64(limit))) - s.recvWindow
	if c.hasClientPeer() && !c.network.windowLimiter.tryAdd(c.peer.Principal, more) {
		return 0
	}
	s.recvWindow += more
	return more
}

// windowLimiter limits each principal's total window growth, so that a client cannot exhaust memory
// with unread data.
type windowLimiter struct {
	mu sync.Mutex
	ratelimit.UsageCounter[string]
}

// tryAdd adds n bytes to the principal's total, or returns false if that would exceed the limit. n may
// be negative.
func (l *windowLimiter) tryAdd(principal string, n int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n > 0 && !l.HasCapacityFor(principal, int64(n), maxWindowGrowth) {
		return false
	}
	l.Add(principal, int64(n))
	return true
}
