package tcp

import (
	"sync"

	"lockstep/internal/ratelimit"
	"lockstep/internal/testprobe"
)

// credit tracks how many more bytes this side may send, or how many more streams it may open. It is
// guarded by conn.mu.
type credit struct {
	left int
	// asked is set once a kindBlocked frame has been sent to request more credit.
	asked bool
}

func (c *credit) add(h header) error {
	if int(h.value) > maxCredit-c.left {
		return h.violates("too much credit")
	}
	c.left, c.asked = c.left+int(h.value), false
	return nil
}

// has reports whether any flow control credit is left. If not, it asks the peer for more.
func (c *conn) has(credit *credit, stream uint32) bool {
	if credit.left == 0 && !credit.asked {
		testprobe.Reached(testprobe.TCPBlockedByFlowControl)
		credit.asked = true
		c.send(header{kind: kindBlocked, stream: stream}, nil)
	}
	return credit.left > 0
}

// offerStreams grants the peer more stream credit if it is running low and the limits allow.
func (c *conn) offerStreams() {
	available := c.network.cfg.MaxStreams - max(c.theirs, len(c.announced)) // a stream can close before it is accepted
	if c.isClient() {
		available = min(available, maxAnnounced-len(c.announced))
	}
	if more := available - c.offered; more > 0 && (c.wanted || more >= c.offered) {
		c.offered, c.wanted = available, false
		c.send(header{kindCredit, wholeConn, uint32(more)}, nil)
	}
}

// firstWindow returns how many bytes the peer may send on a new stream.
func (c *conn) firstWindow() int {
	if c.isClient() {
		return min(clientWindow, c.network.cfg.StreamWindow)
	}
	return c.network.cfg.StreamWindow
}

// offerBytes grants the peer more flow control credit once half of the receive window has been read.
func (s *stream) offerBytes() {
	c := s.conn
	read := s.window - s.allowed - s.unread.Len()
	if 2*read < s.window || s.peerEnded || s.reset != nil || s.over {
		return
	}
	// For small requests, piggyback the credit on the next response to save a packet.
	urgent := s.starved || s.window > clientWindow || len(c.noted) > keptBuffer
	if s.starved {
		read += s.grow()
	}
	s.allowed, s.starved = s.allowed+read, false
	c.note(header{kindCredit, s.id, uint32(read)})
	if urgent {
		c.flush(nil)
	}
}

// grow enlarges the window if the limits allow, and returns the increase.
func (s *stream) grow() int {
	c, limit := s.conn, s.conn.network.cfg.MaxStreamWindow
	if c.isClient() {
		limit = c.network.cfg.StreamWindow
	}
	more := int(min(growthFactor*int64(s.window), int64(limit))) - s.window
	if c.isClient() && !c.network.growth.change(c.peer.Principal, more) {
		return 0
	}
	s.window += more
	return more
}

// growth limits each principal's total window growth, so that a client cannot exhaust memory with unread data.
type growth struct {
	mu sync.Mutex
	ratelimit.Tally[string]
}

// change adds n bytes to the principal's total, or returns false if that would exceed the limit. n may
// be negative.
func (g *growth) change(principal string, n int) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if n > 0 && !g.Fits(principal, int64(n), maxGrowth) {
		return false
	}
	g.Add(principal, int64(n))
	return true
}
