package client

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math/bits"
	"slices"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/logpos"
	"lockstep/internal/testprobe"
)

// request is a state-changing call. Its sequence number ensures that it takes effect at most once across
// retries. It remains open until it completes or the session ends, even if the caller stops waiting.
type request struct {
	call
	header lockstepv1.RequestHeader
	seen   lockstepv1.Position
	// op and path are used in error messages.
	op, path string
	decider  decider
	// withdraws is set if the request is withdrawn when its caller stops waiting. Other requests continue.
	withdraws bool
	// ready is closed once err is set. It is nil for background requests.
	ready chan struct{}

	// Guarded by Session.mu.

	// sequence is the request's sequence number, or 0 if none has been assigned yet.
	sequence uint64
	// queued is set once the request is in a lock's queue, where the request timeout no longer applies.
	queued bool
	// abandoned is set once the caller has given up on the request.
	abandoned bool
	// decided is set once the decider has been called, and notified once ready is closed.
	decided, notified bool
	err               error
}

// decision is the outcome of a request, taken from a response, an event or a state fetch.
type decision struct {
	// response is nil if the request failed or was granted after waiting.
	response *lockstepv1.NodeFrame
	// token is the first token granted, or 0.
	token Token
	err   error
}

// decider handles the outcome of a specific type of request.
type decider interface {
	// decidedLocked is called exactly once, when the request's outcome is known.
	decidedLocked(d decision)
}

type deciderFunc func(d decision)

func (f deciderFunc) decidedLocked(d decision) { f(d) }

func (r *request) init(s *Session, op, path string, d decider) {
	r.session = s
	r.link = s.link
	r.handler = r
	r.op = op
	r.path = path
	r.decider = d
}

// newRequest returns a request without a body. Session.mu is held when decided is called.
func (s *Session) newRequest(op, path string, decided deciderFunc) *request {
	r := new(request)
	r.init(s, op, path, decided)
	return r
}

// owner returns the owner of an acquire or a conversion, and 0 for other requests.
func (r *request) owner() OwnerID {
	return OwnerID(cmp.Or(r.frame.GetAcquire().GetOwner(), r.frame.GetConvert().GetOwner()))
}

// requestsLock reports whether the request is an acquire or a conversion.
func (r *request) requestsLock() bool { return r.owner() != 0 }

// do issues the request and waits for its outcome. It fails if the session is closed.
func (r *request) do(ctx context.Context) error {
	s := r.session
	r.ready = make(chan struct{})
	r.propagate(ctx)
	s.mu.Lock()
	over := s.closedLocked(r.op, r.path)
	if over == nil {
		r.issueLocked()
	}
	s.mu.Unlock()
	if over != nil {
		return over
	}
	return r.await(ctx)
}

// await waits until the outcome is known, or until ctx is done.
func (r *request) await(ctx context.Context) error {
	select {
	case <-r.ready:
		return r.err
	case <-ctx.Done():
	}
	if r.withdraws {
		return r.withdraw(cause(ctx))
	}
	return &Error{Op: r.op, Path: r.path, Err: ErrOutcomeUnknown, Detail: "the request continues in the background", Cause: cause(ctx)}
}

// notifyLocked delivers err to the caller if it is still waiting.
func (r *request) notifyLocked(err error) {
	if r.ready != nil && !r.notified {
		r.notified, r.err = true, err
		close(r.ready)
	}
}

// issueLocked assigns a sequence number and submits the request. If the window is full, the request is
// added to the backlog.
func (r *request) issueLocked() {
	s := r.session
	if s.cause != nil {
		r.failLocked(s.cause)
		return
	}
	sequence, ok := s.window.take()
	if !ok {
		if timeout := s.cluster.cfg.RequestTimeout; timeout > 0 {
			r.deadline = s.cluster.mono().Now().Add(timeout)
		}
		testprobe.Reached(testprobe.ClientWindowFull)
		s.window.backlog = append(s.window.backlog, r)
		return
	}
	r.sequence, s.window.open[sequence] = sequence, r
	seen := logpos.Position(s.feed.seen)
	r.seen.Index, r.seen.Ordinal = seen.Index(), seen.Ordinal()
	r.header.Session = uint64(s.id)
	r.header.Sequence, r.header.AckedThrough = sequence, s.window.acked
	r.header.EventsSeenThrough = &r.seen
	s.link.submit(&r.call)
}

// responded implements handler. It receives errors and responses that do not need to be ordered with
// session events.
func (r *request) responded(_ *call, f *lockstepv1.NodeFrame, err error) {
	s := r.session
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case r.decided:
	case err != nil:
		r.failLocked(err)
	default:
		r.respondLocked(f)
	}
}

// respondLocked handles the server's response.
func (r *request) respondLocked(f *lockstepv1.NodeFrame) {
	if r.abandoned {
		testprobe.Reached(testprobe.ClientResponseBehindACancellation)
	}
	switch {
	case f.GetQueued() != nil && r.requestsLock():
		r.queued = true
		if a, is := r.decider.(*acquire); is {
			a.advanceTurnLocked(true /* queued */, nil)
		}
		r.session.window.acknowledge(r.sequence)
	case f.GetRejection() != nil:
		r.rejectedLocked(f.GetRejection())
	default:
		r.decideLocked(decision{response: f, token: Token(f.GetGranted().GetGrant().GetToken())})
	}
}

func (r *request) rejectedLocked(m *lockstepv1.Rejection) {
	s, rejection := r.session, rejected(r.op, r.path, m)
	s.cluster.origin().rejection(rejection)
	switch {
	case sessionOver(m):
		r.decideLocked(decision{err: rejection})
		s.endLocked(rejection)
	case r.abandoned && r.requestsLock() && rejection.Reason != ReasonNotHeld:
		r.decideLocked(decision{err: r.withdrawn()})
	default:
		r.decideLocked(decision{err: rejection})
	}
}

// grantEventLocked handles a queued acquire or conversion being granted. A request's locks are granted
// in path order, with consecutive tokens. r is nil if the request has already failed.
func (r *request) grantEventLocked(e *lockstepv1.Event) {
	if r == nil {
		return
	}
	if others := r.frame.GetAcquire().GetAdditionalLocks(); len(others) == 0 || others[len(others)-1].GetPath() == e.GetPath() {
		r.decideLocked(decision{token: Token(e.GetToken()) - Token(len(others))})
	}
}

// woundedDetail is the error detail for a request preempted under wound-wait.
const woundedDetail = "an older owner needs the lock and takes precedence in this namespace: try again"

// waitEndedLocked handles a wait that ended without a grant. r is nil if the request has already failed.
func (r *request) waitEndedLocked(reason EndReason) {
	if r == nil {
		return
	}
	e := &Error{Op: r.op, Path: r.path}
	switch lockstepv1.EndReason(reason) { //nolint:exhaustive // the remaining reasons apply to grants
	case lockstepv1.EndReason_END_REASON_WAIT_TIMED_OUT:
		e.Err = ErrTimeout
	case lockstepv1.EndReason_END_REASON_CANCELLED:
		e = r.withdrawn()
	case lockstepv1.EndReason_END_REASON_SESSION_EXPIRED, lockstepv1.EndReason_END_REASON_SESSION_ENDED:
		e.Err = ErrSessionExpired
	case lockstepv1.EndReason_END_REASON_DEADLOCK:
		e.Err, e.Reason = ErrHeld, ReasonDeadlock
	case lockstepv1.EndReason_END_REASON_WOUNDED:
		e.Err = ErrHeld
		e.Reason = ReasonDeadlock
		e.Detail = woundedDetail
	case lockstepv1.EndReason_END_REASON_FORBIDDEN:
		e = forbidden(r.op, r.path)
	case lockstepv1.EndReason_END_REASON_MOVED:
		e.Err, e.Reason = ErrUnavailable, ReasonMoving // the retry will be redirected to the new owner
	default:
		e.Err, e.Detail = ErrLost, "the wait ended: "+reason.String()
	}
	r.decideLocked(decision{err: e})
}

// failLocked fails a request locally.
func (r *request) failLocked(err error) {
	err = cmp.Or(r.session.cause, err)
	if r.session.cause != nil || errors.Is(err, ErrSessionExpired) {
		r.decideLocked(decision{err: sessionError(r.op, r.path, err)})
		return
	}
	r.decideLocked(decision{err: withOp(r.op, r.path, err)})
}

// decideLocked completes the request. Subsequent calls have no effect.
func (r *request) decideLocked(d decision) {
	if r.decided {
		return
	}
	r.decided = true
	r.session.window.finish(r.sequence)
	if d.err == nil && d.token == 0 && r.requestsLock() {
		d.err = unexpected(r.op, r.path, d.response)
	}
	r.decider.decidedLocked(d)
}

// overdue implements handler. It returns an error to the caller, and either cancels the request or
// lets it continue in the background.
func (r *request) overdue(*call) bool {
	r.session.mu.Lock()
	defer r.session.mu.Unlock()
	switch {
	case r.decided || r.queued || r.ready == nil:
	case r.withdraws:
		r.giveUpLocked()
	default:
		r.notifyLocked(r.pendingError())
	}
	return false // withdrawLocked has dropped the call if possible
}

// pendingError returns the error for a request that has timed out but continues in the background.
func (r *request) pendingError() *Error {
	_, problem := r.outcome()
	e := unavailable(problem)
	e.Op = r.op
	e.Path = r.path
	e.Detail = "the request continues in the background"
	e.Cause = joined(ErrOutcomeUnknown, e.Cause)
	return e
}

// window assigns sequence numbers to a session's writes and tracks their responses. Every request up
// to and including acked has received a response, either directly or through its cancellation. When
// the window is full, requests wait in the backlog.
type window struct {
	acked uint64
	last  uint64
	// responded has bit i set if the response to acked+1+i has arrived.
	responded uint64
	// spare holds sequence numbers that can be reused because their requests were never executed.
	spare   []uint64
	backlog []*request
	// open holds pending requests by sequence number, including those waiting in a lock's queue.
	open map[uint64]*request
}

func newWindow() window { return window{open: make(map[uint64]*request)} }

// take allocates a sequence number. It returns false if the window is full.
func (w *window) take() (uint64, bool) {
	if n := len(w.spare); n > 0 {
		sequence := w.spare[n-1]
		w.spare = w.spare[:n-1]
		return sequence, true
	}
	if !w.hasCapacity() {
		return 0, false
	}
	w.last++
	return w.last, true
}

// hasCapacity reports whether a sequence number is available.
func (w *window) hasCapacity() bool { return len(w.spare) > 0 || w.last-w.acked < maxOutstanding }

// giveBack returns an unused sequence number to the pool.
func (w *window) giveBack(sequence uint64) { w.spare = append(w.spare, sequence) }

// respond records that the request with the given sequence number has received a response. Repeated
// calls have no effect.
func (w *window) respond(sequence uint64) {
	if sequence <= w.acked || sequence > w.last {
		return
	}
	w.responded |= 1 << (sequence - w.acked - 1)
	n := bits.TrailingZeros64(^w.responded)
	w.acked += uint64(n)
	w.responded >>= n
}

// acknowledge marks a sequence number as complete and sends any backlogged requests that now fit in the window.
func (w *window) acknowledge(sequence uint64) {
	w.respond(sequence)
	w.drainBacklog()
}

// finish removes a completed request and acknowledges its sequence number.
func (w *window) finish(sequence uint64) {
	delete(w.open, sequence)
	w.acknowledge(sequence)
}

// reuse recycles the sequence number of a request that was never executed.
func (w *window) reuse(sequence uint64) {
	delete(w.open, sequence)
	w.giveBack(sequence)
	w.drainBacklog()
}

func (w *window) drainBacklog() {
	for len(w.backlog) > 0 && w.hasCapacity() {
		first := w.backlog[0]
		w.backlog = w.backlog[1:]
		first.issueLocked()
	}
}

// all returns the backlogged requests, followed by the open requests in sequence order.
func (w *window) all() []*request {
	all := slices.Clone(w.backlog)
	for _, sequence := range slices.Sorted(maps.Keys(w.open)) {
		all = append(all, w.open[sequence])
	}
	return all
}

// requestsLock reports whether an acquire or a conversion is open.
func (w *window) requestsLock() bool {
	for _, r := range w.open {
		if r.requestsLock() {
			return true
		}
	}
	return false
}

// drop removes a request from the backlog.
func (w *window) drop(r *request) {
	w.backlog = slices.DeleteFunc(w.backlog, func(other *request) bool { return other == r })
}

// overdue returns the backlogged requests that have newly timed out.
func (w *window) overdue(now time.Time, rejected error) (late []*request) {
	for _, r := range w.backlog {
		if r.isLate(now, rejected) {
			late = append(late, r)
		}
	}
	return late
}
