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
	// to bufferSize before authentication and to maxCommandBytes after.
	bufferSize      = 8 << 10
	maxCommandBytes = 512 << 10
	// bufferOverheadFactor is the factor applied to a buffer's growth when it is charged to the principal. It
	// accounts for argument copies and string headers.
	bufferOverheadFactor = 3
	maxBatchCommands     = 256
	// maxPipelineInputDelay is the maximum delay for additional input to be treated as part of the same pipeline.
	maxPipelineInputDelay = 100 * time.Millisecond
	// drainTimeout is how long a closing connection discards input. Closing with unread input causes a TCP reset, which can
	// lose the last reply.
	drainTimeout = 250 * time.Millisecond
	// unchargedDrainBytes is the number of bytes discarded without charging a principal.
	unchargedDrainBytes = 2 * bufferSize
)

// conn is a client connection, served by a single goroutine.
type conn struct {
	server *Server
	socket Conn
	id     int64
	// idleSince is when the connection last began to wait for input, and busySince is when that input came. It is
	// not idle in the middle of a command or transaction. All three times are readings of clocks.Boot.
	acceptedAt, idleSince, busySince time.Duration
	// firstPauseAt is the start of the first pause after idleSince, or 0.
	firstPauseAt atomic.Int64
	// readBuf holds the input that has not been executed yet. argBuf and callBuf are reused for parsing
	// it.
	readBuf []byte
	argBuf  [8][]byte
	callBuf []commandCall
	writer  replyWriter
	reader  backgroundReader
	// closing is set once the connection accepts no more commands. It is never cleared.
	closing bool
	// sawOutage is set once the connection starts rejecting commands because of an outage. readInterrupted
	// is set once interruptRead has been called.
	sawOutage       bool
	readInterrupted atomic.Bool

	// login is nil until the client has authenticated. Until then, commands are counted in
	// unauthCommandCount and rejected with authErr.
	login              *loginState
	unauthCommandCount int
	authErr            error
	authFailureCount   int
	// clientName is set by CLIENT SETNAME. holderLabel is shown to operators as the holder of the
	// client's locks.
	clientName, holderLabel string
	// clientHost is the client's address without the port.
	clientHost string
	// libName and libVersion are set by CLIENT SETINFO.
	libName, libVersion string
	// reconnectsWhenClosed is set if libName matches reconnectingLibraryPattern.
	reconnectsWhenClosed atomic.Bool
	subscriptions        []subscription
	selectedDB           int
	multiState           multiState
	txn                  txn
	lockPolling          lockPollingState
	// discoveredMasterName is the name in the latest successful SENTINEL GET-MASTER-ADDR-BY-NAME.
	discoveredMasterName string

	// idempotencySecret identifies the latest request so that the engine can deduplicate retries.
	// It is initialized randomly and incremented per request.
	idempotencySecret [16]byte
	// pipelineErr is set when a request fails, usually because there is no leader. The remaining
	// commands in the pipeline have waited just as long, so they fail with the same error without being
	// sent. readInput clears it at the end of the pipeline.
	pipelineErr error
	// lastReadFilledBuffer is set if the last read filled the buffer, so the pipeline may continue.
	lastReadFilledBuffer bool
	// pipelineErrAt is the time of the first read after pipelineErr was set, or zero.
	pipelineErrAt time.Time
	resourceCharges
}

func newConn(s *Server, socket Conn, id int64) *conn {
	c := &conn{server: s, socket: socket, id: id, readBuf: make([]byte, 0, bufferSize), writer: replyWriter{
		dst: socket,
	}, reader: backgroundReader{src: socket}}
	c.txn.conn, c.acceptedAt = c, s.clocks.Boot()
	c.busySince = c.acceptedAt
	c.setClientName("")
	_, _ = rand.Read(c.idempotencySecret[:]) // it never fails
	return c
}

func (c *conn) serve() {
	c.autoLogIn()
	for c.isActive() && c.readFreshInput() {
		rest := c.executeBufferedCommands(c.readBuf)
		c.keepPartialCommand(rest)
		c.writer.flush()
		c.settleResourceCharges()
		c.closing = c.closing || c.sawOutage || c.keysHaveMoved()
		c.announceLeaderUntilInput()
	}
}

// isActive reports whether the connection may execute another command.
func (c *conn) isActive() bool {
	return !c.closing && c.writer.err == nil && c.server.commandsCtx.Err() == nil && (c.login == nil || !c.login.accountingCaller.IsClosed())
}

// interruptRead unblocks a pending read. It is safe to call from any goroutine.
func (c *conn) interruptRead() {
	c.readInterrupted.Store(true)
	_ = c.socket.SetReadDeadline(time.Unix(1, 0))
}

func (c *conn) closeWithError(err error) {
	c.writer.writeReply(errorReply(err))
	c.closing = true
}

func (c *conn) close() {
	c.recordMetrics(nil, serve.LatencyNotMeasured) // record errors that are not tied to a command
	c.writer.flush()
	if c.closing && (len(c.readBuf) > 0 || c.login == nil) {
		c.drainInput()
	}
	c.logOut()
	_ = c.socket.Close()
}

// drainInput discards input for up to drainTimeout. Input beyond unchargedDrainBytes is charged to
// the principal. If that is not possible, it sleeps instead, which still gives the reply time to
// arrive.
func (c *conn) drainInput() {
	clock := c.server.clocks.Mono
	end := clock.Now().Add(drainTimeout)
	if c.socket.SetReadDeadline(end) != nil {
		return
	}
	_, err := io.CopyN(io.Discard, &c.reader, unchargedDrainBytes)
	for err == nil && c.login != nil && c.login.accountingCaller.ChargeOverheadBytes(0) == 0 {
		c.login.accountingCaller.ChargeOverheadBytes(unchargedDrainBytes)
		_, err = io.CopyN(io.Discard, &c.reader, unchargedDrainBytes)
	}
	if err == nil {
		clock.Sleep(clock.Until(end))
	}
}

// readInput appends to c.readBuf. It returns false if the connection was closed or interrupted.
func (c *conn) readInput() bool {
	if c.pipelineErr != nil && c.pipelineErrAt.IsZero() {
		c.pipelineErrAt = c.server.clocks.Mono.Now()
	}
	n, _ := c.reader.Read(c.readBuf[len(c.readBuf):cap(c.readBuf)]) // the next read returns the error again
	newPipeline := !c.lastReadFilledBuffer && len(c.readBuf) == 0
	if c.pipelineErr != nil && (newPipeline || c.server.clocks.Mono.Since(c.pipelineErrAt) > maxPipelineInputDelay) {
		c.pipelineErr, c.pipelineErrAt = nil, time.Time{}
	}
	c.readBuf = c.readBuf[:len(c.readBuf)+n]
	c.lastReadFilledBuffer = len(c.readBuf) == cap(c.readBuf)
	c.cpuDebt += cpuCostPerRead + cpuCostPerByte*time.Duration(len(c.readBuf)) // a partial command is parsed again
	return n > 0
}

// keepPartialCommand moves a partial command to the front of the buffer. It grows a full buffer,
// and shrinks an empty one.
func (c *conn) keepPartialCommand(rest []byte) {
	size := cap(c.readBuf)
	switch {
	case len(rest) == 0:
		size = bufferSize
	case len(rest) < size || !c.isActive():
	case c.login == nil:
		c.closeWithError(errors.New("ERR Protocol error: command too long for an unauthenticated client"))
	case size == maxCommandBytes:
		c.closeWithError(errUnsupported("ERR Protocol error: command exceeds %d bytes", maxCommandBytes))
	case c.allowBufferGrowth(4 * size):
		size *= 4
	}
	if size != cap(c.readBuf) && c.reserveMemory(bufferOverheadFactor*(size-cap(c.readBuf))) {
		c.readBuf = make([]byte, 0, size)
	}
	c.readBuf = append(c.readBuf[:0], rest...)
}

// allowBufferGrowth reports whether the principal may send a command of this size. If not, it
// closes the connection.
func (c *conn) allowBufferGrowth(size int) bool {
	err := c.login.accountingCaller.PreAuthorize(c.server.commandsCtx, "", int64(size))
	if rejection, rejected := errors.AsType[*serve.RejectionError](err); rejected {
		c.closeWithError(rejectionToError(rejection.Rejection))
	} else if err != nil {
		c.closeWithError(errNodeStopping)
	}
	return !c.closing
}

func (c *conn) executeBufferedCommands(in []byte) (rest []byte) {
	for more := true; more && c.isActive(); {
		calls := c.callBuf[:0]
		var parseErr error
		for limit := c.cpuDebt + maxCPUDebt; more && len(calls) < maxBatchCommands && c.cpuDebt < limit; {
			var args []string
			args, in, more, parseErr = c.parseCommand(in)
			if len(args) > 0 {
				calls = append(calls, lookUpCommand(args))
			}
		}
		for todo := calls; len(todo) > 0 && c.isActive(); {
			began := c.server.clocks.Mono.Now()
			n := c.executeNextCalls(todo)
			c.recordMetrics(todo[:n], c.server.clocks.Mono.Since(began))
			todo = todo[n:]
			c.settleResourceCharges()
		}
		c.settleResourceCharges() // parsing is charged even if the input contained only empty lines
		c.callBuf = clearForReuse(calls)
		if parseErr != nil && c.isActive() {
			c.closeWithError(parseErr)
		}
	}
	return in
}

// executeNextCalls runs a prefix of calls and returns the number executed, which is at least one.
func (c *conn) executeNextCalls(calls []commandCall) int {
	first := calls[0]
	switch {
	case c.inOutage():
		c.writer.writeReply(errorReply(errNodeUnavailable))
	case c.login == nil && !c.admitCommandBeforeAuth(first):
	case len(c.subscriptions) > 0 && !c.writer.isRESP3 && !first.allowedWhenSubscribed:
		c.writer.writeReply(subscriberModeReply(first))
	case c.multiState.inMulti && !first.bypassesMulti:
		c.writer.writeReply(c.queueInMulti(first))
	case first.connHandler != nil:
		first.connHandler(c, first.args)
	default:
		n := 1
		for n < len(calls) && calls[n].txnHandler != nil {
			n++
		}
		c.executePipeline(calls[:n])
		return n
	}
	return 1
}

// reserveMemory charges the principal for more bytes, or releases bytes if the number is negative.
// It closes the connection if the principal is over its limit.
func (c *conn) reserveMemory(bytes int) bool {
	err := c.login.reserveMemory(bytes)
	if err != nil {
		c.closeWithError(err)
	}
	return err == nil
}
