package client

import (
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client/validity"
)

// handler receives the answer to a call. The link calls it without holding a lock, from goroutines
// that must not block.
type handler interface {
	// answered delivers the answer, or the error that ends the call permanently. It is called at most
	// once.
	answered(c *call, f *lockstepv1.NodeFrame, err error)
	// overdue is called when the call was not answered by its deadline. If it returns true the call
	// is dropped, otherwise it continues until it is answered.
	overdue(c *call) (drop bool)
}

// call is one request until its answer arrives, over as many connections as necessary.
type call struct {
	frame   lockstepv1.ClientFrame
	handler handler
	// session is the session that must be bound on the connection first, or nil.
	session *Session
	// timed is set if the clocks must be read before the first sending.
	timed bool
	// oneConn is set if the call only makes sense on its connection and ends with it.
	oneConn bool
	// stale is set for a read that any node may answer.
	stale bool

	link *link
	// callState is guarded by link.mu from submit on.
	callState
}

// callState is the progress of a call.
type callState struct {
	// conn is the connection that the call is in flight on. It is nil while the call waits to be
	// sent.
	conn *conn
	// via is the connection that the answer arrived on.
	via *conn
	// first is when the call was first sent, if it is timed. stamp is the observer's time then.
	first validity.Reading
	stamp time.Duration
	sent  bool
	// name and attempts identify the call and its sendings for the observer.
	name     uint64
	attempts uint32
	// uncertain is set if an earlier sending may have taken effect.
	uncertain bool
	// heard is set when an answer has arrived. The handler may not have received it yet.
	heard bool
	// settled is set when the call was answered, failed or dropped.
	settled   bool
	tries     int
	notBefore time.Time
	// deadline is when overdue is called, zero if never. late is set when it has been called.
	deadline time.Time
	late     bool
	// problem is why the call has not been answered yet.
	problem error
}

// outcome reports whether the request may have taken effect without an answer, and why there is no
// answer.
func (c *call) outcome() (uncertain bool, why error) {
	c.link.mu.Lock()
	defer c.link.mu.Unlock()
	why = c.problem
	if why == nil || c.link.conn == nil && c.link.why != nil {
		why = c.link.why // why the client cannot send it again
	}
	if c.link.rejected != nil {
		why = c.link.rejected
	}
	return c.uncertain || c.conn != nil || c.heard, why
}

// wasInDoubt reports whether a sending before the answered one may still take effect.
func (c *call) wasInDoubt() bool {
	c.link.mu.Lock()
	defer c.link.mu.Unlock()
	return c.uncertain
}

// needsLeader reports whether only a leader answers the call, and does so at once.
func (c *call) needsLeader() bool {
	return !c.stale && c.frame.GetGetStatus() == nil && c.frame.GetGetCluster() == nil &&
		c.frame.GetListHistory() == nil && c.frame.GetAwaitLease() == nil
}

// wireID returns the request's ID on the stream that it is in flight on.
func (c *call) wireID() uint64 { return c.frame.GetId() }

// result is an answer for a waiting goroutine.
type result struct {
	frame *lockstepv1.NodeFrame
	err   error
}

// query is a call for which one goroutine waits, and which may be dropped at any time: a read,
// or a request that can be repeated safely.
type query struct {
	call
	op   string
	path string
	done chan result
	// changes is set if the call is not just a read.
	changes bool
}

func newQuery(op, path string) *query {
	q := &query{op: op, path: path, done: make(chan result, 1)}
	q.handler = q
	return q
}

func (q *query) answered(_ *call, f *lockstepv1.NodeFrame, err error) {
	select {
	case q.done <- result{frame: f, err: err}:
	default: // overdue at the same moment
	}
}

func (q *query) overdue(*call) bool {
	select {
	case q.done <- result{err: q.unanswered(nil)}:
	default: // answered at the same moment
	}
	return true
}

// unanswered returns the error for a caller that stops waiting. gone is why it stops, and may be
// nil.
func (q *query) unanswered(gone error) *Error {
	uncertain, why := q.outcome()
	e := unavailable(why)
	e.Cause = joined(gone, why)
	if uncertain && q.changes {
		e.Cause = joined(ErrOutcomeUnknown, e.Cause)
	}
	return e
}

// isLate reports whether the call's deadline has passed, or no node accepts this client. It returns true only once.
func (j *callState) isLate(now time.Time, rejected error) bool {
	if j.late || rejected == nil && (j.deadline.IsZero() || now.Before(j.deadline)) {
		return false
	}
	j.late = true
	return true
}
