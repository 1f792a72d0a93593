package serve

import (
	"context"
	"runtime"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/nodes/fairshare"
	"lockstep/transport"
)

// Responses to list, explain and session state requests are cheap to ask for but can be large, and the
// node has to buffer them until the client reads them.
const (
	// maxUnsentBytes is the send buffer limit per stream. A client that exceeds it is disconnected.
	maxUnsentBytes = 8 << 20
	// slowReaderBacklogBytes is the lower per-stream limit that applies while the principal is over its share
	// of response memory.
	slowReaderBacklogBytes = 64 << 10
	// rateLimitPause is how long the node stops reading from a stream after a request exceeds a
	// rate limit. memoryLimitPause is the equivalent for the memory limit. Both are multiplied by the
	// number of streams that are paused for the principal, up to maxOverLimitPause.
	rateLimitPause          = 10 * time.Millisecond
	memoryLimitPause        = time.Second
	maxOverLimitPause       = 10 * time.Second
	maxLimitViolationStreak = 1000
	// writeTimeout is how long a client may take to read the next writeChunkBytes.
	writeTimeout          = 15 * time.Second
	writeChunkBytes       = 256 << 10
	maxPendingReads       = 256
	largeSessionThreshold = 1000
)

// maxConcurrentLargeReplies returns the number of large replies that can be built concurrently. It leaves
// half of the CPUs for other work.
func maxConcurrentLargeReplies() int { return max(1, runtime.GOMAXPROCS(0)/2) }

// sleep waits for d and returns false if ctx is canceled. It is used for all throttling. If it returns
// false, the caller must abandon its work, or clients could bypass the delay by canceling requests.
func (s *Server) sleep(ctx context.Context, d time.Duration) bool {
	if d <= 0 {
		return ctx.Err() == nil
	}
	timer := s.clocks.Mono.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.Chan():
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}

// reserveCPUTime charges the principal for the estimated CPU time of a large response, waits until the
// rate limit allows it, and returns the estimate. It runs before the freshness check, which would
// otherwise unblock hundreds of reads simultaneously. It returns false if the request is canceled.
func (req *request) reserveCPUTime() (prepaid time.Duration, ok bool) {
	if req.isOperator() {
		return 0, true
	}
	wait, prepaid := req.conn.usageAccount.ReserveCPUTime(req.server.clocks.Mono.Now())
	if !req.server.sleep(req.ctx, wait) { // a canceled request must not delay the principal's later ones
		req.refundCPUTime(prepaid)
		return 0, false
	}
	return prepaid, true
}

// respondToLargeRead sends a reply that may be large. The node prepares one such reply at a time per
// caller, and maxConcurrentLargeReplies in total, round-robin among principals. prepaid is the
// estimate from reserveCPUTime.
func (req *request) respondToLargeRead(prepaid time.Duration) {
	s := req.server
	req.callerReplySem <- struct{}{}
	defer func() { <-req.callerReplySem }()
	if !req.acquireLargeReplySlot() {
		req.refundCPUTime(prepaid)
		return
	}
	req.timeSlice = &cpuTimeSlice{
		largeReplySem: s.largeReplySem, clock: s.clocks.Mono, principal: req.Principal(),
		startedAt: s.clocks.Mono.Now(), prepaidCPUTime: prepaid,
	}
	if !req.isOperator() {
		req.timeSlice.account = req.conn.usageAccount
	}
	defer req.timeSlice.chargeAndRelease()
	switch {
	case req.frameSink.Err() != nil: // the client is gone
	default:
		if err := req.conn.usageAccount.Allocate(fairshare.ResourceResponseBytes, maxUnsentBytes); err != nil {
			req.fail(resourceExhaustedProblem(err))
			return
		}
		req.conn.usageAccount.AdjustUsage(fairshare.ResourceResponseBytes, -maxUnsentBytes) // the writer charges the actual size
		req.respondToRead()
	}
}

// acquireLargeReplySlot waits for a slot to build a large reply, which the caller must release. It returns
// false if the request is canceled.
func (req *request) acquireLargeReplySlot() bool {
	for req.awaitCPUDebtPaid() {
		req.server.largeReplySem.Acquire(req.Principal())
		if req.ctx.Err() == nil && req.cpuTimeDebt() <= 0 {
			return true
		}
		req.server.largeReplySem.Release()
	}
	return false
}

// awaitCPUDebtPaid waits until the principal is back within its CPU limit. Its earlier requests may have
// used more CPU time than reserveCPUTime estimated. It returns false if the request is canceled.
func (req *request) awaitCPUDebtPaid() bool {
	for req.server.sleep(req.ctx, req.cpuTimeDebt()) {
		if req.cpuTimeDebt() <= 0 {
			return true
		}
	}
	return false
}

func (req *request) cpuTimeDebt() time.Duration {
	if req.isOperator() || req.sharedResponse != nil {
		return 0
	}
	return req.conn.usageAccount.CPUDebtDelay(req.server.clocks.Mono.Now())
}

// refundCPUTime credits back the reserveCPUTime estimate for a request that did no work.
func (req *request) refundCPUTime(prepaid time.Duration) {
	req.conn.usageAccount.SettleCPUTime(0, prepaid, req.server.clocks.Mono.Now())
}

func newResponseBytesTracker(a *fairshare.Account) func(change int) {
	return func(change int) { a.AdjustUsage(fairshare.ResourceResponseBytes, int64(change)) }
}

// isSlowReader reports whether a stream has a backlog while its principal is over its share of response memory.
func (c *clientConn) isSlowReader(out frameSink) bool {
	return c.usageAccount.IsAtLimit(fairshare.ResourceResponseBytes) && out.PendingBytes() > slowReaderBacklogBytes
}

// deadlineWriter extends the write deadline for as long as the client keeps reading.
type deadlineWriter struct {
	transport.Stream
	clock clockwork.Clock
}

func (w deadlineWriter) Write(data []byte) (written int, err error) {
	if eager, ok := w.Stream.(transport.NonBlockingWriter); ok && eager.TryWrite(data) {
		return len(data), nil
	}
	for err == nil && written < len(data) {
		next := data[written:min(len(data), written+writeChunkBytes)]
		n := 0
		err = w.SetWriteDeadline(w.clock.Now().Add(writeTimeout))
		if err == nil {
			n, err = w.Stream.Write(next)
		}
		written += n
	}
	if err != nil {
		w.Reset()
	}
	return written, err
}
