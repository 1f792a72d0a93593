package serve

import (
	"context"
	"runtime"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/nodes/share"
	"lockstep/transport"
)

// Listings, explanations and session states can be large, and cost a client nothing to request. The
// node has to buffer what the client does not read.
const (
	// answerBytes bounds the unsent data for one stream. A client that exceeds it is disconnected.
	answerBytes = 8 << 20
	// smallBytes is what a stream may leave unread while its principal leaves too much unread on all its
	// streams. Beyond it, the client is disconnected.
	smallBytes = 64 << 10
	// pauseAfterRefusal is how long the node does not read from a stream after it has refused a request because
	// there were too many, and pauseWithoutRoom the same for a request that found no room in memory. Both are for
	// one stream of a principal. They are longer if several pause at once, up to longestPause.
	pauseAfterRefusal = 10 * time.Millisecond
	pauseWithoutRoom  = time.Second
	longestPause      = 10 * time.Second
	// maxIgnored is how many such refusals in a row a relayed stream may get.
	maxIgnored = 1000
	// patience is how long a client may take to read the next patientBytes.
	patience     = 15 * time.Second
	patientBytes = 256 << 10
	// maxReads is how many reads of one stream may be pending before the node stops reading from
	// it.
	maxReads = 256
	// largeSession is the number of grants and waiters above which a session's state counts as
	// large.
	largeSession = 1000
)

// largeAtOnce returns how many large replies the node prepares at once. They use at most half of
// the processors, so that the node's other work can continue.
func largeAtOnce() int { return max(1, runtime.GOMAXPROCS(0)/2) }

// sleep returns false if ctx ends before.
func (s *Server) sleep(ctx context.Context, d time.Duration) bool {
	if d <= 0 {
		return true
	}
	timer := s.clocks.Mono.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.Chan():
		return true
	case <-ctx.Done():
		return false
	}
}

// afford waits until the node may work on another large answer for the principal, and returns what that counts for now. It
// is called before the node finds out how fresh its state is: otherwise hundreds of reads would go on at the same moment, and
// others wait for all of them. It returns false if the request ends before.
func (q *request) afford() (counted time.Duration, goesOn bool) {
	if q.operator() {
		return 0, true
	}
	wait, counted := q.conn.account.Work(q.server.clocks.Mono.Now())
	if !q.server.sleep(q.ctx, wait) { // clients that give up must not delay those of the same principal that ask again
		q.conn.account.Worked(0, counted, q.server.clocks.Mono.Now())
		return 0, false
	}
	return counted, true
}

// inTurn sends a reply that may be large. It prepares one such reply at a time per
// caller, and largeAtOnce on the whole node, where the principals take turns. counted is from afford.
func (q *request) inTurn(counted time.Duration) {
	s := q.server
	q.answering.Lock()
	defer q.answering.Unlock()
	operator := q.operator()
	q.takeTurn(operator)
	defer s.making.Release()
	if !operator {
		defer func(began time.Time) {
			now := s.clocks.Mono.Now()
			q.conn.account.Worked(now.Sub(began), counted, now)
		}(s.clocks.Mono.Now())
	}
	switch {
	case q.out.Err() != nil: // the client is gone
	default:
		if err := q.conn.account.Take(share.Answers, answerBytes); err != nil {
			q.fail(exhausted(err))
			return
		}
		q.conn.account.Add(share.Answers, -answerBytes) // the writer counts what the answer really takes
		q.answerRead()
	}
}

// takeTurn waits until the node may begin with a large reply. The caller must end the turn.
func (q *request) takeTurn(operator bool) {
	s := q.server
	for {
		s.making.Acquire(q.Principal())
		if operator {
			return
		}
		behind := q.conn.account.Behind(s.clocks.Mono.Now())
		if behind <= 0 || q.ctx.Err() != nil {
			return
		}
		s.making.Release()
		s.sleep(q.ctx, behind)
	}
}

// unread returns a function that counts what the clients of a principal have not read.
func unread(a *share.Account) func(change int) {
	return func(change int) { a.Add(share.Answers, int64(change)) }
}

// greedy reports whether a client leaves much data unread on a stream while its principal leaves too much unread.
func (c *conn) greedy(out outlet) bool {
	return c.account.Full(share.Answers) && out.Pending() > smallBytes
}

// patient is a stream whose writes continue as long as the client keeps reading.
type patient struct {
	transport.Stream
	clock clockwork.Clock
}

func (p patient) Write(data []byte) (written int, err error) {
	if eager, is := p.Stream.(transport.EagerWriter); is && eager.TryWrite(data) {
		return len(data), nil
	}
	for err == nil && written < len(data) {
		next := data[written:min(len(data), written+patientBytes)]
		n := 0
		err = p.SetWriteDeadline(p.clock.Now().Add(patience))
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
