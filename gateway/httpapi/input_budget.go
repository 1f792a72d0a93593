package httpapi

import (
	"bytes"
	"errors"
	"net"
	"time"
)

// net/http reads, parses and answers much that never reaches a handler: frames of unknown kinds, pings, settings, resets, padding and
// the bodies of rejected requests. So each connection has a budget for its input. Costs are in bytes.
const (
	// frameCost is the cost of an HTTP/2 frame besides its length, and readCost that of a read, which may be a whole TLS record.
	frameCost, readCost = 256, 32
	// dataDiscount divides the length of DATA frames, which are only copied. So the bodies of rejected requests do not stall a
	// connection that a proxy shares among its clients.
	dataDiscount = 16
	// allowance is what a connection may spend before it is charged. It is all that an unauthenticated peer gets.
	allowance = 2 * maxHeader
	// requestCredit is what each request earns besides the length of its body. It has counted towards the quota.
	requestCredit = 4 << 10
	// maxSavings bounds the credit of a connection. It covers some hundred requests that arrive together.
	maxSavings = 256 << 10
	// loginPatience is how long a connection that has spent its allowance waits for a password check that may be under way.
	loginPatience = 3 * time.Second
)

var errMuchInput = errors.New("it sent too much to the HTTP API without logging in")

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

// pay charges the principal of the connection's last request.
func (cc *clientConn) pay() error {
	select {
	case <-cc.loggedIn:
	case <-cc.done:
		return net.ErrClosed
	case <-cc.clock.After(loginPatience):
		cc.Report(errMuchInput)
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

// credit is called at the end of a request with a body of this length.
func (cc *clientConn) credit(body int, multiplexed bool) {
	if multiplexed {
		body /= dataDiscount
	}
	if cc.spent.Load() > -maxSavings {
		cc.spent.Add(-int64(requestCredit + body))
	}
}

// These describe HTTP/2 (RFC 9113, sections 3.4 and 4.1).
const (
	preface          = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
	frameHeaderBytes = 9
	frameData        = 0
)

// frameCounter finds the frames in the input of a connection. It finds none unless the input begins with the preface.
type frameCounter struct {
	// matched is how much of the preface has arrived, or -1 for another protocol.
	matched int
	// header has the first filled bytes of the next frame's header, which follows after skip more bytes.
	header       [frameHeaderBytes]byte
	filled, skip int
}

// count returns how many headers of frames end in the next part of the input, and how many of its bytes are the payload of DATA frames.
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
