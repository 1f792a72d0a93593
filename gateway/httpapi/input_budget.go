package httpapi

import (
	"bytes"
	"errors"
	"net"
	"time"
)

// net/http processes a lot of input that never reaches a handler: unknown frames, pings, settings,
// resets, padding and the bodies of rejected requests. To limit this work, each connection has an
// input budget. Costs are in bytes.
const (
	// frameCost is the fixed cost per HTTP/2 frame. readCost is the fixed cost per read, which may
	// process a whole TLS record.
	frameCost, readCost = 256, 32
	// dataDiscount is the divisor applied to DATA frame lengths, since DATA is cheap to process. It
	// keeps rejected request bodies from stalling a shared proxy connection.
	dataDiscount = 16
	// allowance is the input cost that a connection can accumulate before its principal is charged.
	// Unauthenticated connections that exceed it are closed.
	allowance = 2 * maxHeader
	// requestCredit is refunded to the input budget for each request, because requests are already
	// charged to the quota. The cost of the body is refunded as well.
	requestCredit = 4 << 10
	// maxSavings caps the credit that a connection can accumulate. It is enough for a burst of a few
	// hundred requests.
	maxSavings = 256 << 10
	// loginPatience is how long a connection that has exhausted its allowance waits for a pending password check.
	loginPatience = 3 * time.Second
)

var errMuchInput = errors.New("client sent too much data to the HTTP API without logging in")

// Read implements net.Conn. It pauses while the connection's principal is over its budget.
func (cc *clientConn) Read(p []byte) (int, error) {
	if cc.spent.Load() > allowance {
		if err := cc.pay(); err != nil {
			return 0, err
		}
	}
	n, err := cc.Conn.Read(p)
	frames, data := cc.frames.count(p[:n])
	cc.spent.Add(int64(readCost + frameCost*frames + (n - data) + data/dataDiscount))
	return n, err
}

// pay charges the accumulated input cost to the principal that made the most recent request.
func (cc *clientConn) pay() error {
	select {
	case <-cc.loggedIn:
	case <-cc.done:
		return net.ErrClosed
	case <-cc.clock.After(loginPatience):
		cc.ReportRejection(errMuchInput)
		return errMuchInput
	}
	cc.mu.Lock()
	payer := cc.payer
	cc.mu.Unlock()
	select {
	case <-cc.clock.After(payer.ChargeOverhead(int(cc.spent.Swap(0)))):
		return nil
	case <-cc.done:
		return net.ErrClosed
	}
}

// credit refunds the input cost of a completed request with the given body length.
func (cc *clientConn) credit(body int, multiplexed bool) {
	if multiplexed {
		body /= dataDiscount
	}
	if cc.spent.Load() > -maxSavings {
		cc.spent.Add(-int64(requestCredit + body))
	}
}

// HTTP/2 wire format constants (RFC 9113, sections 3.4 and 4.1).
const (
	preface          = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
	frameHeaderBytes = 9
	frameData        = 0
)

// frameCounter counts HTTP/2 frames in a byte stream. It ignores streams that do not start with the
// HTTP/2 preface.
type frameCounter struct {
	// matched is the number of preface bytes received so far, or -1 if the client is not using HTTP/2.
	matched int
	// header[:filled] is the partial header of the next frame. skip is the number of payload bytes left
	// before that header.
	header       [frameHeaderBytes]byte
	filled, skip int
}

// count consumes a chunk of input and returns the number of completed frame headers and DATA payload
// bytes in it.
func (c *frameCounter) count(in []byte) (frames, data int) {
	n := min(len(in), len(preface)-c.matched)
	if c.matched < 0 || !bytes.HasPrefix([]byte(preface[c.matched:]), in[:n]) {
		c.matched = -1
		return 0, 0
	}
	c.matched += n
	for in = in[n:]; len(in) > 0; in = in[n:] {
		if c.skip > 0 {
			n = min(c.skip, len(in))
			c.skip -= n
			if c.header[3] == frameData {
				data += n
			}
			continue
		}
		n = copy(c.header[c.filled:], in)
		c.filled += n
		if c.filled == frameHeaderBytes {
			frames++
			c.filled = 0
			c.skip = int(c.header[0])<<16 | int(c.header[1])<<8 | int(c.header[2])
		}
	}
	return frames, data
}
