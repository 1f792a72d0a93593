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

// sessionRequest is a state-changing call. Its sequence number ensures that it takes effect at most once across
// retries. It remains open until it completes or the session ends, even if the caller stops waiting.
type sessionRequest struct {
	rpcCall
	header                lockstepv1.RequestHeader
	lastSeenEventPosition lockstepv1.Position
	// op and path are used in error messages.
	op, path       string
	outcomeHandler outcomeHandler
	// withdrawOnCancel is set if the request is withdrawn when its caller stops waiting. Other requests continue.
	withdrawOnCancel bool
	// doneCh is closed once err is set. It is nil for background requests.
	doneCh chan struct{}

	// Guarded by Session.mu.

	// sequence is the request's sequence number, or 0 if none has been assigned yet.
	sequence uint64
	// isQueued is set once the request is in a lock's queue, where the request timeout no longer applies.
	isQueued bool
	// isAbandoned is set once the caller has given up on the request.
	isAbandoned bool
	// completed is set once outcomeHandler has been called, and callerNotified once doneCh is closed.
	completed, callerNotified bool
	err                       error
}

// requestOutcome is the outcome of a request, taken from a response, an event or a state fetch.
type requestOutcome struct {
	// response is nil if the request failed or was granted after waiting.
	response *lockstepv1.NodeFrame
	// token is the first token granted, or 0.
	token Token
	err   error
}

// outcomeHandler handles the outcome of a specific type of request.
type outcomeHandler interface {
	// onOutcomeLocked is called exactly once, when the request's outcome is known.
	onOutcomeLocked(d requestOutcome)
}

type outcomeHandlerFunc func(d requestOutcome)

func (f outcomeHandlerFunc) onOutcomeLocked(d requestOutcome) { f(d) }

func (r *sessionRequest) init(s *Session, op, path string, d outcomeHandler) {
	r.session = s
	r.link = s.link
	r.handler = r
	r.op = op
	r.path = path
	r.outcomeHandler = d
}

// newRequest returns a request without a body. Session.mu is held when onOutcome is called.
func (s *Session) newRequest(op, path string, onOutcome outcomeHandlerFunc) *sessionRequest {
	r := new(sessionRequest)
	r.init(s, op, path, onOutcome)
	return r
}

// owner returns the owner of an acquire or a conversion, and 0 for other requests.
func (r *sessionRequest) owner() OwnerID {
	return OwnerID(cmp.Or(r.frame.GetAcquire().GetOwner(), r.frame.GetConvert().GetOwner()))
}

// isLockRequest reports whether the request is an acquire or a conversion.
func (r *sessionRequest) isLockRequest() bool { return r.owner() != 0 }

// sendAndWait issues the request and waits for its outcome. It fails if the session is closed.
func (r *sessionRequest) sendAndWait(ctx context.Context) error {
	s := r.session
	r.doneCh = make(chan struct{})
	r.setTraceContext(ctx)
	s.mu.Lock()
	closedErr := s.checkOpenLocked(r.op, r.path)
	if closedErr == nil {
		r.submitLocked()
	}
	s.mu.Unlock()
	if closedErr != nil {
		return closedErr
	}
	return r.await(ctx)
}

// await waits until the outcome is known, or until ctx is done.
func (r *sessionRequest) await(ctx context.Context) error {
	select {
	case <-r.doneCh:
		return r.err
	case <-ctx.Done():
	}
	if r.withdrawOnCancel {
		return r.withdraw(contextCause(ctx))
	}
	return &Error{Op: r.op, Path: r.path, Err: ErrOutcomeUnknown, Detail: "the request continues in the background", Cause: contextCause(ctx)}
}

// notifyCallerLocked delivers err to the caller if it is still waiting.
func (r *sessionRequest) notifyCallerLocked(err error) {
	if r.doneCh != nil && !r.callerNotified {
		r.callerNotified, r.err = true, err
		close(r.doneCh)
	}
}

// submitLocked assigns a sequence number and submits the request. If the window is full, the request is
// added to the backlog.
func (r *sessionRequest) submitLocked() {
	s := r.session
	if s.endCause != nil {
		r.failLocked(s.endCause)
		return
	}
	sequence, ok := s.requestWindow.allocate()
	if !ok {
		if timeout := s.cluster.cfg.RequestTimeout; timeout > 0 {
			r.deadline = s.cluster.clock().Now().Add(timeout)
		}
		testprobe.Reached(testprobe.ClientRequestWindowFull)
		s.requestWindow.backlog = append(s.requestWindow.backlog, r)
		return
	}
	r.sequence, s.requestWindow.openRequests[sequence] = sequence, r
	seen := logpos.Position(s.eventApplier.appliedThrough)
	r.lastSeenEventPosition.Index, r.lastSeenEventPosition.Ordinal = seen.Index(), seen.Ordinal()
	r.header.Session = uint64(s.id)
	r.header.Sequence, r.header.AckedThrough = sequence, s.requestWindow.ackedThrough
	r.header.EventsSeenThrough = &r.lastSeenEventPosition
	s.link.submit(&r.rpcCall)
}

// onResponse implements responseHandler. It receives errors and responses that do not need to be ordered with
// session events.
func (r *sessionRequest) onResponse(_ *rpcCall, f *lockstepv1.NodeFrame, err error) {
	s := r.session
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case r.completed:
	case err != nil:
		r.failLocked(err)
	default:
		r.handleResponseLocked(f)
	}
}

func (r *sessionRequest) handleResponseLocked(f *lockstepv1.NodeFrame) {
	if r.isAbandoned {
		testprobe.Reached(testprobe.ClientResponseAfterWithdrawal)
	}
	switch {
	case f.GetQueued() != nil && r.isLockRequest():
		r.isQueued = true
		if a, ok := r.outcomeHandler.(*acquireRequest); ok {
			a.advanceSequencerLocked(true /* queued */, nil)
		}
		r.session.requestWindow.acknowledge(r.sequence)
	case f.GetRejection() != nil:
		r.handleRejectionLocked(f.GetRejection())
	default:
		r.completeLocked(requestOutcome{response: f, token: Token(f.GetGranted().GetGrant().GetToken())})
	}
}

func (r *sessionRequest) handleRejectionLocked(m *lockstepv1.Rejection) {
	s, rejection := r.session, newRejectionError(r.op, r.path, m)
	s.cluster.logID().tagRejection(rejection)
	switch {
	case isSessionEnded(m):
		r.completeLocked(requestOutcome{err: rejection})
		s.markEndedLocked(rejection)
	case r.isAbandoned && r.isLockRequest() && rejection.Reason != ReasonNotHeld:
		r.completeLocked(requestOutcome{err: r.newWithdrawnError()})
	default:
		r.completeLocked(requestOutcome{err: rejection})
	}
}

// onGrantEventLocked handles a queued acquire or conversion being granted. A request's locks are granted
// in path order, with consecutive tokens. r is nil if the request has already failed.
func (r *sessionRequest) onGrantEventLocked(e *lockstepv1.Event) {
	if r == nil {
		return
	}
	if others := r.frame.GetAcquire().GetAdditionalLocks(); len(others) == 0 || others[len(others)-1].GetPath() == e.GetPath() {
		r.completeLocked(requestOutcome{token: Token(e.GetToken()) - Token(len(others))})
	}
}

// woundedErrorMessage is the error detail for a request preempted under wound-wait.
const woundedErrorMessage = "an older owner needs the lock and takes precedence in this namespace: try again"

// onWaitEndedLocked handles a wait that ended without a grant. r is nil if the request has already failed.
func (r *sessionRequest) onWaitEndedLocked(reason EndReason) {
	if r == nil {
		return
	}
	e := &Error{Op: r.op, Path: r.path}
	switch lockstepv1.EndReason(reason) { //nolint:exhaustive // the remaining reasons apply to grants
	case lockstepv1.EndReason_END_REASON_WAIT_TIMED_OUT:
		e.Err = ErrTimeout
	case lockstepv1.EndReason_END_REASON_CANCELLED:
		e = r.newWithdrawnError()
	case lockstepv1.EndReason_END_REASON_SESSION_EXPIRED, lockstepv1.EndReason_END_REASON_SESSION_ENDED:
		e.Err = ErrSessionExpired
	case lockstepv1.EndReason_END_REASON_DEADLOCK:
		e.Err, e.Reason = ErrHeld, ReasonDeadlock
	case lockstepv1.EndReason_END_REASON_WOUNDED:
		e.Err = ErrHeld
		e.Reason = ReasonDeadlock
		e.Detail = woundedErrorMessage
	case lockstepv1.EndReason_END_REASON_FORBIDDEN:
		e = newForbiddenError(r.op, r.path)
	case lockstepv1.EndReason_END_REASON_MOVED:
		e.Err, e.Reason = ErrUnavailable, ReasonMoving // the retry will be redirected to the new owner
	default:
		e.Err, e.Detail = ErrLost, "the wait ended: "+reason.String()
	}
	r.completeLocked(requestOutcome{err: e})
}

func (r *sessionRequest) failLocked(err error) {
	err = cmp.Or(r.session.endCause, err)
	if r.session.endCause != nil || errors.Is(err, ErrSessionExpired) {
		r.completeLocked(requestOutcome{err: newSessionEndedError(r.op, r.path, err)})
		return
	}
	r.completeLocked(requestOutcome{err: withOp(r.op, r.path, err)})
}

// completeLocked completes the request. Subsequent calls have no effect.
func (r *sessionRequest) completeLocked(d requestOutcome) {
	if r.completed {
		return
	}
	r.completed = true
	r.session.requestWindow.finishRequest(r.sequence)
	if d.err == nil && d.token == 0 && r.isLockRequest() {
		d.err = newUnexpectedError(r.op, r.path, d.response)
	}
	r.outcomeHandler.onOutcomeLocked(d)
}

// onTimeout implements responseHandler. It returns an error to the caller, and either cancels the request or
// lets it continue in the background.
func (r *sessionRequest) onTimeout(*rpcCall) bool {
	r.session.mu.Lock()
	defer r.session.mu.Unlock()
	switch {
	case r.completed || r.isQueued || r.doneCh == nil:
	case r.withdrawOnCancel:
		r.withdrawAndFailLocked()
	default:
		r.notifyCallerLocked(r.newStillPendingError())
	}
	return false // withdrawLocked has dropped the call if possible
}

// newStillPendingError returns the error for a request that has timed out but continues in the background.
func (r *sessionRequest) newStillPendingError() *Error {
	_, problem := r.pendingStatus()
	e := newUnavailableError(problem)
	e.Op = r.op
	e.Path = r.path
	e.Detail = "the request continues in the background"
	e.Cause = joinErrors(ErrOutcomeUnknown, e.Cause)
	return e
}

// sequenceWindow assigns sequence numbers to a session's writes and tracks their responses. Every request up
// to and including ackedThrough has received a response, either directly or through its cancellation. When
// the window is full, requests wait in the backlog.
type sequenceWindow struct {
	ackedThrough uint64
	lastSequence uint64
	// respondedBits has bit i set if the response to ackedThrough+1+i has arrived.
	respondedBits uint64
	// freeSequences holds sequence numbers that can be reused because their requests were never executed.
	freeSequences []uint64
	backlog       []*sessionRequest
	// openRequests holds pending requests by sequence number, including those waiting in a lock's queue.
	openRequests map[uint64]*sessionRequest
}

func newSequenceWindow() sequenceWindow {
	return sequenceWindow{openRequests: make(map[uint64]*sessionRequest)}
}

// allocate allocates a sequence number. It returns false if the window is full.
func (w *sequenceWindow) allocate() (uint64, bool) {
	if n := len(w.freeSequences); n > 0 {
		sequence := w.freeSequences[n-1]
		w.freeSequences = w.freeSequences[:n-1]
		return sequence, true
	}
	if !w.hasCapacity() {
		return 0, false
	}
	w.lastSequence++
	return w.lastSequence, true
}

func (w *sequenceWindow) hasCapacity() bool {
	return len(w.freeSequences) > 0 || w.lastSequence-w.ackedThrough < maxInFlightWrites
}

func (w *sequenceWindow) addFreeSequence(sequence uint64) {
	w.freeSequences = append(w.freeSequences, sequence)
}

// markResponded records that the request with the given sequence number has received a response. Repeated
// calls have no effect.
func (w *sequenceWindow) markResponded(sequence uint64) {
	if sequence <= w.ackedThrough || sequence > w.lastSequence {
		return
	}
	w.respondedBits |= 1 << (sequence - w.ackedThrough - 1)
	n := bits.TrailingZeros64(^w.respondedBits)
	w.ackedThrough += uint64(n)
	w.respondedBits >>= n
}

// acknowledge marks a sequence number as complete and sends any backlogged requests that now fit in the window.
func (w *sequenceWindow) acknowledge(sequence uint64) {
	w.markResponded(sequence)
	w.drainBacklog()
}

// finishRequest removes a completed request and acknowledges its sequence number.
func (w *sequenceWindow) finishRequest(sequence uint64) {
	delete(w.openRequests, sequence)
	w.acknowledge(sequence)
}

// recycleSequence recycles the sequence number of a request that was never executed.
func (w *sequenceWindow) recycleSequence(sequence uint64) {
	delete(w.openRequests, sequence)
	w.addFreeSequence(sequence)
	w.drainBacklog()
}

func (w *sequenceWindow) drainBacklog() {
	for len(w.backlog) > 0 && w.hasCapacity() {
		first := w.backlog[0]
		w.backlog = w.backlog[1:]
		first.submitLocked()
	}
}

// allRequests returns the backlogged requests, followed by the open requests in sequence order.
func (w *sequenceWindow) allRequests() []*sessionRequest {
	all := slices.Clone(w.backlog)
	for _, sequence := range slices.Sorted(maps.Keys(w.openRequests)) {
		all = append(all, w.openRequests[sequence])
	}
	return all
}

func (w *sequenceWindow) hasLockRequest() bool {
	for _, r := range w.openRequests {
		if r.isLockRequest() {
			return true
		}
	}
	return false
}

func (w *sequenceWindow) removeFromBacklog(r *sessionRequest) {
	w.backlog = slices.DeleteFunc(w.backlog, func(other *sessionRequest) bool { return other == r })
}

// markTimedOutBacklog returns the backlogged requests that have newly timed out.
func (w *sequenceWindow) markTimedOutBacklog(now time.Time, rejected error) (late []*sessionRequest) {
	for _, r := range w.backlog {
		if r.markIfTimedOut(now, rejected) {
			late = append(late, r)
		}
	}
	return late
}
