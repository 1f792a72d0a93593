package serve

import (
	"context"
	"runtime"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/nodes/fairshare"
	"lockstep/transport"
)

// Listings, explanations and session states can be large, and cost a client nothing to request. The
// node has to buffer what the client does not read.
const (
	// maxUnsentBytes bounds the unsent data for one stream. A client that exceeds it is disconnected.
	maxUnsentBytes = 8 << 20
	// slowReaderBytes is what a stream may leave unread while its principal leaves too much unread on all its
	// streams. Beyond it, the client is disconnected.
	slowReaderBytes = 64 << 10
	// pauseAfterRejection is how long the node stops reading a stream after a request exceeded a rate limit, and pauseWithoutMemory
	// after one exceeded the memory limit. Both grow with the number of the principal's paused streams, up to maxPause.
	pauseAfterRejection = 10 * time.Millisecond
	pauseWithoutMemory  = time.Second
	maxPause            = 10 * time.Second
	// maxIgnored is how many such rejections in a row a relayed stream may get.
	maxIgnored = 1000
	// writeTimeout is how long a client may take to read the next writeChunk.
	writeTimeout = 15 * time.Second
	writeChunk   = 256 << 10
	// maxReads is how many reads of one stream may be pending before the node stops reading from
	// it.
	maxReads = 256
	// largeSession is the number of grants and waiters above which a session's state counts as
	// large.
	largeSession = 1000
)

// maxConcurrentLarge returns how many large replies the node prepares at once. They use at most half of
// the processors, so that the node's other work can continue.
func maxConcurrentLarge() int { return max(1, runtime.GOMAXPROCS(0)/2) }

// sleep waits for d, and reports whether ctx is still active. Every limit waits here, and a caller
// that gets false must drop its work: otherwise canceling a request would skip the wait.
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

// waitForShare waits until the principal's share of CPU time allows another large answer, and returns the estimate that it has
// charged. It runs before the freshness check, which would otherwise release hundreds of reads at once. It returns false if the
// request ends first.
func (q *request) waitForShare() (counted time.Duration, ok bool) {
	if q.operator() {
		return 0, true
	}
	wait, counted := q.conn.account.ReserveWork(q.server.clocks.Mono.Now())
	if !q.server.sleep(q.ctx, wait) { // clients that give up must not delay those of the same principal that ask again
		q.refund(counted)
		return 0, false
	}
	return counted, true
}

// respondLarge sends a reply that may be large. The node prepares one such reply at a time per caller, and maxConcurrentLarge in total,
// round-robin among principals. counted is the estimate from waitForShare.
func (q *request) respondLarge(counted time.Duration) {
	s := q.server
	q.responding.Lock()
	defer q.responding.Unlock()
	if !q.acquireLargeSlot() {
		q.refund(counted)
		return
	}
	q.turn = &turn{slots: s.largeSlots, clock: s.clocks.Mono, principal: q.Principal(), began: s.clocks.Mono.Now(), counted: counted}
	if !q.operator() {
		q.turn.account = q.conn.account
	}
	defer q.turn.end()
	switch {
	case q.out.Err() != nil: // the client is gone
	default:
		if err := q.conn.account.Take(fairshare.Responses, maxUnsentBytes); err != nil {
			q.fail(exhausted(err))
			return
		}
		q.conn.account.Add(fairshare.Responses, -maxUnsentBytes) // the writer counts what the response really takes
		q.respondToRead()
	}
}

// acquireLargeSlot waits until the node may prepare a large reply. It returns false if the request
// ends first. Otherwise the caller must release the slot.
func (q *request) acquireLargeSlot() bool {
	for q.awaitNoDebt() {
		q.server.largeSlots.Acquire(q.Principal())
		if q.ctx.Err() == nil && q.workDebt() <= 0 {
			return true
		}
		q.server.largeSlots.Release()
	}
	return false
}

// awaitNoDebt waits until the principal has paid for its earlier requests, which may have cost more
// than waitForShare estimated. It returns false if the request ends first.
func (q *request) awaitNoDebt() bool {
	for q.server.sleep(q.ctx, q.workDebt()) {
		if q.workDebt() <= 0 {
			return true
		}
	}
	return false
}

func (q *request) workDebt() time.Duration {
	if q.operator() || q.shared != nil {
		return 0
	}
	return q.conn.account.WorkDebt(q.server.clocks.Mono.Now())
}

// refund returns the estimate from waitForShare for a request that did no work.
func (q *request) refund(counted time.Duration) {
	q.conn.account.SettleWork(0, counted, q.server.clocks.Mono.Now())
}

// unread returns a function that counts what the clients of a principal have not read.
func unread(a *fairshare.Account) func(change int) {
	return func(change int) { a.Add(fairshare.Responses, int64(change)) }
}

// slowReader reports whether a stream has a backlog while its principal is over its limit of unread answers.
func (c *conn) slowReader(out sink) bool {
	return c.account.Full(fairshare.Responses) && out.Pending() > slowReaderBytes
}

// deadlineWriter is a stream whose writes continue as long as the client keeps reading.
type deadlineWriter struct {
	transport.Stream
	clock clockwork.Clock
}

func (p deadlineWriter) Write(data []byte) (written int, err error) {
	if eager, is := p.Stream.(transport.EagerWriter); is && eager.TryWrite(data) {
		return len(data), nil
	}
	for err == nil && written < len(data) {
		next := data[written:min(len(data), written+writeChunk)]
		n := 0
		err = p.SetWriteDeadline(p.clock.Now().Add(writeTimeout))
		if err == nil {
			n, err = p.Stream.Write(next)
		}
		written += n
	}
	if err != nil {
		p.Reset()
	}
	return written, err
}
