package redis

import (
	"crypto/rand"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"lockstep/nodes/serve"
)

const (
	// bufferSize is the initial buffer size, which is not charged to a principal. Commands are limited
	// to bufferSize before authentication and to maxCommand after.
	bufferSize = 8 << 10
	maxCommand = 512 << 10
	// bufferOverhead is the factor applied to a buffer's growth when it is charged to the principal. It
	// accounts for argument copies and string headers.
	bufferOverhead = 3
	// maxBatch is the maximum number of commands per transaction.
	maxBatch = 256
	// pipelineGap is the maximum delay for additional input to be treated as part of the same pipeline.
	pipelineGap = 100 * time.Millisecond
	// drainTimeout is how long a closing connection discards input. Closing with unread input causes a TCP reset, which can
	// lose the last reply.
	drainTimeout = 250 * time.Millisecond
	// freeDrain is the number of bytes discarded without charging a principal.
	freeDrain = 2 * bufferSize
)

// conn is a client connection, served by a single goroutine.
type conn struct {
	server *Server
	socket Conn
	id     int64
	// in holds the input that has not been executed yet. words and calls are reusable buffers for parsing it.
	in    []byte
	words [8][]byte
	calls []call
	out   writer
	ahead readAhead
	// closing is set once the connection accepts no more commands. It is never cleared.
	closing bool
	// rejecting is set once the connection starts rejecting commands because of an outage. interrupted
	// is set once interrupt has been called.
	rejecting   bool
	interrupted atomic.Bool

	// login is nil until the client has authenticated. Until then, commands are counted in
	// unauthCommands and rejected with authErr.
	login          *login
	unauthCommands int
	authErr        error
	// authFailures counts failed login attempts.
	authFailures int
	// name is set by CLIENT SETNAME. label is shown to operators as the holder of the client's locks.
	name, label string
	// host is the client's address without the port.
	host string
	// libName and libVersion are set by CLIENT SETINFO.
	libName, libVersion string
	subscriptions       []subscription
	db                  int
	multi               multi
	txn                 txn
	polling             polling

	// secret identifies the latest request so that the engine can deduplicate retries. It is initialized
	// randomly and incremented per request.
	secret [16]byte
	// pipelineErr is set when a request fails, usually because there is no leader. The remaining
	// commands in the pipeline have waited just as long, so they fail with the same error without being
	// sent. read clears it at the end of the pipeline.
	pipelineErr error
	// bufferWasFull is set if the last read filled the buffer, so the pipeline may continue.
	bufferWasFull bool
	// pipelineErrAt is the time of the first read after pipelineErr was set, or zero.
	pipelineErrAt time.Time
	debt
}

func newConn(s *Server, socket Conn, id int64) *conn {
	c := &conn{server: s, socket: socket, id: id, in: make([]byte, 0, bufferSize), out: writer{to: socket}, ahead: readAhead{from: socket}}
	c.txn.conn = c
	c.setName("")
	_, _ = rand.Read(c.secret[:]) // it never fails
	return c
}

func (c *conn) serve() {
	c.autoLogIn()
	for c.active() && c.read() {
		rest := c.executeAll(c.in)
		c.keepPartial(rest)
		c.out.flush()
		c.payDebt()
		c.closing = c.closing || c.rejecting || c.keysHaveMoved()
	}
}

// active reports whether the connection may execute another command.
func (c *conn) active() bool {
	return !c.closing && c.out.failed == nil && c.server.running.Err() == nil && (c.login == nil || !c.login.account.IsClosed())
}

// interrupt unblocks a pending read. It is safe to call from any goroutine.
func (c *conn) interrupt() {
	c.interrupted.Store(true)
	_ = c.socket.SetReadDeadline(time.Unix(1, 0))
}

// closeWith replies with an error and marks the connection for closing.
func (c *conn) closeWith(why error) {
	c.out.reply(failure(why))
	c.closing = true
}

func (c *conn) close() {
	c.measure(nil, serve.NoLatency) // record errors that are not tied to a command
	c.out.flush()
	if c.closing && (len(c.in) > 0 || c.login == nil) {
		c.drain()
	}
	c.logOut()
	_ = c.socket.Close()
}

// drain discards input for up to drainTimeout. Input beyond freeDrain is charged to the principal. If
// that is not possible, drain sleeps instead, which still gives the reply time to arrive.
func (c *conn) drain() {
	clock := c.server.clocks.Mono
	end := clock.Now().Add(drainTimeout)
	if c.socket.SetReadDeadline(end) != nil {
		return
	}
	_, err := io.CopyN(io.Discard, &c.ahead, freeDrain)
	for err == nil && c.login != nil && c.login.account.ChargeOverhead(0) == 0 {
		c.login.account.ChargeOverhead(freeDrain)
		_, err = io.CopyN(io.Discard, &c.ahead, freeDrain)
	}
	if err == nil {
		clock.Sleep(clock.Until(end))
	}
}

// read appends input to c.in. It returns false if the connection was closed or interrupted.
func (c *conn) read() bool {
	if c.pipelineErr != nil && c.pipelineErrAt.IsZero() {
		c.pipelineErrAt = c.server.clocks.Mono.Now()
	}
	n, _ := c.ahead.Read(c.in[len(c.in):cap(c.in)]) // the next read returns the error again
	newPipeline := !c.bufferWasFull && len(c.in) == 0
	if c.pipelineErr != nil && (newPipeline || c.server.clocks.Mono.Since(c.pipelineErrAt) > pipelineGap) {
		c.pipelineErr, c.pipelineErrAt = nil, time.Time{}
	}
	c.in = c.in[:len(c.in)+n]
	c.bufferWasFull = len(c.in) == cap(c.in)
	c.work += costPerRead + costPerByte*time.Duration(len(c.in)) // a partial command is parsed again
	return n > 0
}

// keepPartial moves a partial command to the front of the buffer. It grows a full buffer, and shrinks an empty one.
func (c *conn) keepPartial(rest []byte) {
	size := cap(c.in)
	switch {
	case len(rest) == 0:
		size = bufferSize
	case len(rest) < size || !c.active():
	case c.login == nil:
		c.closeWith(errors.New("ERR Protocol error: command too long for an unauthenticated client"))
	case size == maxCommand:
		c.closeWith(errUnsupported("ERR Protocol error: command exceeds %d bytes", maxCommand))
	case c.mayGrow(4 * size):
		size *= 4
	}
	if size != cap(c.in) && c.reserve(bufferOverhead*(size-cap(c.in))) {
		c.in = make([]byte, 0, size)
	}
	c.in = append(c.in[:0], rest...)
}

// mayGrow reports whether the principal may send a command of this size. If not, it closes the connection.
func (c *conn) mayGrow(size int) bool {
	err := c.login.account.PreAuthorize(c.server.running, "", int64(size))
	if rejection, rejected := errors.AsType[*serve.RejectionError](err); rejected {
		c.closeWith(errRejected(rejection.Rejection))
	} else if err != nil {
		c.closeWith(errStopping)
	}
	return !c.closing
}

// executeAll executes all complete commands and returns the remaining input.
func (c *conn) executeAll(in []byte) (rest []byte) {
	for more := true; more && c.active(); {
		calls := c.calls[:0]
		var invalid error
		for limit := c.work + maxDebt; more && len(calls) < maxBatch && c.work < limit; {
			var args []string
			args, in, more, invalid = c.parse(in)
			if len(args) > 0 {
				calls = append(calls, callOf(args))
			}
		}
		for todo := calls; len(todo) > 0 && c.active(); {
			began := c.server.clocks.Mono.Now()
			n := c.execute(todo)
			c.measure(todo[:n], c.server.clocks.Mono.Since(began))
			todo = todo[n:]
			c.payDebt()
		}
		c.payDebt() // parsing is charged even if the input contained only empty lines
		c.calls = recycle(calls)
		if invalid != nil && c.active() {
			c.closeWith(invalid)
		}
	}
	return in
}

// execute runs a prefix of calls and returns the number executed, which is at least one.
func (c *conn) execute(calls []call) int {
	first := calls[0]
	switch {
	case c.inOutage():
		c.out.reply(failure(errOutage))
	case c.login == nil && !c.allowUnauthenticated(first):
	case len(c.subscriptions) > 0 && !c.out.resp3 && !first.whileSubscribed:
		c.out.reply(replyToSubscriber(first))
	case c.multi.open && !first.noQueue:
		c.out.reply(c.enqueue(first))
	case first.onConn != nil:
		first.onConn(c, first.args)
	default:
		n := 1
		for n < len(calls) && calls[n].onKeys != nil {
			n++
		}
		c.pipeline(calls[:n])
		return n
	}
	return 1
}

// reserve charges the principal for more bytes, or releases bytes if the number is negative. It closes the connection if the
// principal is over its limit.
func (c *conn) reserve(bytes int) bool {
	err := c.login.reserve(bytes)
	if err != nil {
		c.closeWith(err)
	}
	return err == nil
}
