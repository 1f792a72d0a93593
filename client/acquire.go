package client

import (
	"context"
	"errors"
	"slices"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client/validity"
	"lockstep/internal/probe"
)

// acquire is one pending Acquire call, for one lock or several. It lives until the locks are
// granted or it is certain that none is. The case of a single lock needs only one allocation.
type acquire struct {
	request
	body lockstepv1.ClientFrame_Acquire
	msg  lockstepv1.Acquire
	s    *Session
	// path is the name of the locks in errors.
	path string
	// ready is closed when the call has finished, with err or with all grants.
	ready chan struct{}

	// Guarded by Session.mu until ready is closed.

	// parts is ordered by path. The service grants all of them at once or none, with consecutive
	// tokens, and reports them together: in an answer, in events or in the state.
	parts []part
	sole  [1]part
	// unheard is the number of parts whose grants this client has not received yet.
	unheard int
	// heardAt is when the client had received all grants, if they were not valid then.
	heardAt time.Time
	err     error
	done    bool
	// queued is set when the request waits in the queue, queuedAt the position where it was queued.
	// A queued request has no deadline any more.
	queued   bool
	queuedAt Position
	// abandoned is set when the caller no longer waits. Whatever is granted is released.
	abandoned bool
	// refusals counts the refusals caused by grants that this process has given up.
	refusals int
	// disposing is the number of unwanted grants that are being released. After that the caller
	// gets failure, or, if it is nil, an error that nothing is held.
	disposing int
	failure   error
}

// part is one of the locks that an acquire asks for.
type part struct {
	lock *Lock
	// held is the grant. The caller gets the handle grant once all parts are valid.
	held  *held
	grant *Grant
	// disposed is set when the unwanted grant is being released, or has been.
	disposed bool
}

// newAcquire returns an acquire of owner for l and the locks in and, with the options o except for
// the modes and permits of and.
func newAcquire(o *lockOptions, owner OwnerID, l *Lock, and ...*Lock) *acquire {
	a := &acquire{s: l.session, path: l.path, unheard: 1 + len(and), ready: make(chan struct{})}
	a.sole[0].lock, a.parts = l, a.sole[:]
	a.asker = a
	a.timed = o.hold > 0
	a.msg.Header = &a.header
	a.msg.Owner = uint64(owner)
	a.msg.Path = l.path
	a.msg.Mode = lockstepv1.Mode(o.mode)
	a.msg.WaitNs, a.msg.HoldNs, a.msg.DelayNs = int64(o.wait), int64(o.hold), int64(o.delay)
	a.msg.Permits, a.msg.Of, a.msg.Priority = o.permits, o.of, o.priority
	a.msg.Persistent = o.persistent
	a.body.Acquire = &a.msg
	a.frame.Body = &a.body
	for _, other := range and {
		a.parts = append(a.parts, part{lock: other})
		a.msg.And = append(a.msg.And, &lockstepv1.LockRequest{
			Path: other.path, Mode: lockstepv1.Mode(other.options.mode), Permits: other.options.permits, Of: other.options.of,
		})
	}
	if len(and) > 0 {
		a.path = together(a.parts)
	}
	return a
}

// owner returns the owner that acquires the locks.
func (a *acquire) owner() OwnerID { return OwnerID(a.msg.GetOwner()) }

// at returns the part for a path.
func (a *acquire) at(path string) *part {
	for i := range a.parts {
		if a.parts[i].lock.path == path {
			return &a.parts[i]
		}
	}
	return &a.parts[0] // the service reports no other path
}

// await sends the acquire and waits until it has finished or ctx ends.
func (a *acquire) await(ctx context.Context) error {
	if err := a.s.begin(a); err != nil {
		return err
	}
	select {
	case <-a.ready:
	case <-ctx.Done():
		a.withdraw(ctx)
	}
	return a.err
}

// begin sends the acquire.
func (s *Session) begin(a *acquire) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if over := s.closedLocked("acquire", a.path); over != nil {
		return over
	}
	s.issueLocked(&a.request)
	return nil
}

// finishLocked returns err, or the grants if err is nil, to the caller.
func (a *acquire) finishLocked(err error) {
	if a.done {
		return
	}
	a.done = true
	if !a.abandoned {
		delete(a.s.acquires, a.sequence)
	} // otherwise keep it until the cancellation is answered: a grant may still be reported
	a.err = err
	if err != nil {
		for i := range a.parts {
			a.parts[i].detachLocked()
		}
	}
	close(a.ready)
}

// detachLocked removes the handle from the part's grant.
func (p *part) detachLocked() {
	if p.grant != nil {
		p.grant.detachLocked()
		p.grant = nil
	}
}

// answered implements asker.
func (a *acquire) answered(_ *call, f *lockstepv1.NodeFrame, err error) {
	if over := a.decide(f, err); over != nil {
		a.s.over(over)
	}
}

func (a *acquire) decide(f *lockstepv1.NodeFrame, err error) (over *Error) {
	s, path := a.s, a.path
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.doneLocked(a.sequence)
	if err != nil {
		a.finishLocked(failure("acquire", path, s, err))
		return nil
	}
	switch body := f.GetBody().(type) {
	case *lockstepv1.NodeFrame_Granted:
		g := body.Granted
		// The remaining time is measured at the grant, which came after the first sending.
		at, remaining := position(g.GetPosition()), time.Duration(g.GetHoldRemainingNs())
		s.grantedLocked(a, g.GetGrant(), at, a.first, remaining)
		for _, other := range g.GetAnd() {
			s.grantedLocked(a, other, at, a.first, remaining)
		}
		s.toldLocked(g.GetPosition())
	case *lockstepv1.NodeFrame_Queued:
		a.queued, a.queuedAt = true, position(body.Queued.GetPosition())
		s.toldLocked(body.Queued.GetPosition())
	case *lockstepv1.NodeFrame_Refusal:
		r := body.Refusal
		refusal := refused("acquire", path, r)
		s.toldLocked(r.GetPosition())
		s.gaveWayLocked(a.owner(), r.GetAge())
		if a.letGoneLocked(refusal) {
			a.laterLocked()
			return nil
		}
		a.finishLocked(refusal)
		if sessionOver(r) {
			return refusal
		}
	default:
		a.finishLocked(unexpected("acquire", path, f))
	}
	return nil
}

// overdue implements asker: the caller gets an error, and the request is withdrawn.
func (a *acquire) overdue(*call) bool {
	s := a.s
	s.mu.Lock()
	defer s.mu.Unlock()
	if a.done || a.queued || a.unheard == 0 {
		return false
	}
	uncertain, problem := a.abandonLocked()
	a.finishLocked(undecided("acquire", a.path, uncertain, problem, nil))
	return false // abandonLocked has dropped the call if possible
}

// failure returns the error of a request that ended without a decision by the service.
func failure(op, path string, s *Session, err error) error {
	if s.cause != nil {
		return ofSession(op, path, s.cause)
	}
	var e *Error
	if asError(err, &e) && errors.Is(e.Err, ErrSessionExpired) {
		return ofSession(op, path, e)
	}
	return ofOperation(op, path, err)
}

// grantedLocked handles a grant for a that was reported at position at. The grant's hold lasts for
// remaining, counted from the reading from.
func (s *Session) grantedLocked(a *acquire, g *lockstepv1.Grant, at Position, from validity.Reading, remaining time.Duration) {
	token := Token(g.GetToken())
	h := s.grants.byToken[token]
	if former := s.grants.former(grantInfo(g)); h == nil && former != nil {
		// The owner acquired the lock again after a conversion that this client has not received
		// yet.
		s.convertedLocked(former, grantInfo(g))
		h = former
	}
	if h == nil {
		_, ended := s.grants.endedEarly[token]
		if ended || at.Compare(s.order.stateAt) <= 0 {
			// The end of the grant was reported before the grant itself.
			probe.Reached(probe.ClientHeardOfTheEndFirst)
			a.missedLocked(g.GetPath())
			return
		}
		h = newHeld(grantInfo(g))
		s.grants.add(h)
	}
	if !h.capped {
		h.holdKnown = true
	} else if remaining > 0 && (!h.holdKnown || len(h.handles) == 0) {
		// If the lock was granted at once, the hold counts from the first sending, even if the
		// state reported the grant before the answer to a retry did.
		h.hold, h.holdKnown = validity.Since(from, validity.HoldLength(remaining)), true
	}
	a.deliverLocked(h)
}

// deliverLocked records one grant. The caller gets the grants once all of them have arrived and are
// valid.
func (a *acquire) deliverLocked(h *held) {
	p := a.at(h.path)
	if a.unheard == 0 || p.disposed || p.grant != nil || a.done && !a.abandoned {
		return
	}
	if errors.Is(h.lowered, ReasonReleased) {
		// This process has released the grant, but this acquire had re-entered it before. One
		// acquisition remains, and a new validity begins. The old contexts stay cancelled.
		probe.Reached(probe.ClientReenteredWhatItReleases)
		before := h
		h = newHeld(before.info)
		h.capped, h.holdKnown, h.hold, h.revocation = before.capped, before.holdKnown, before.hold, before.revocation
		a.s.grants.add(h)
	}
	if a.abandoned {
		a.disposeLocked(p, h)
		return
	}
	p.held = h
	p.grant = &Grant{session: a.s, lock: p.lock, held: h}
	h.handles = append(h.handles, p.grant)
	if !h.holdKnown {
		probe.Reached(probe.ClientAskedWhatRemains)
		a.s.fetchLocked()
	}
	a.heardLocked()
}

// missedLocked handles a grant that has already ended. An abandoned acquire must remember it, too: the service
// forgets what the client has seen, so the answer to the cancellation may not mention the grant.
func (a *acquire) missedLocked(path string) {
	if a.unheard == 0 || a.at(path).disposed {
		return
	}
	if a.failure == nil {
		a.failure = a.missed(path)
	}
	if !a.abandoned {
		a.heardLocked()
	}
}

// heardLocked is called for each part that was granted. After the last one it returns the grants to
// the caller, or releases the remaining ones if any has ended.
func (a *acquire) heardLocked() {
	s := a.s
	a.unheard--
	if a.unheard > 0 {
		return
	}
	if a.failure == nil && a.msg.Age != 0 {
		s.hadItsTurnLocked(a.owner())
	}
	now := s.client.now()
	for i := range a.parts {
		if h := a.parts[i].held; a.failure == nil && h.lowered != nil {
			a.failure = h.lowered
		}
	}
	switch {
	case a.failure != nil:
		a.giveBackLocked(a.failure)
	case a.leftLocked(now) > 0:
		a.finishLocked(nil)
	default:
		probe.Reached(probe.ClientGrantWaitedForValidity)
		a.heardAt = now.Mono
		s.invalidated = append(s.invalidated, a)
	}
}

// leftLocked returns how much longer all of the grants are valid.
func (a *acquire) leftLocked(now validity.Reading) time.Duration {
	left := a.s.leftLocked(a.parts[0].held, now)
	for i := range a.parts[1:] {
		left = min(left, a.s.leftLocked(a.parts[i+1].held, now))
	}
	return left
}

// holds reports whether h is one of the acquire's grants.
func (a *acquire) holds(h *held) bool {
	return slices.ContainsFunc(a.parts, func(p part) bool { return p.held == h })
}

// giveBackLocked releases the remaining grants because one of them has ended, and then returns why
// to the caller.
func (a *acquire) giveBackLocked(why error) {
	a.failure = why
	for i := range a.parts {
		if p := &a.parts[i]; p.held != nil && p.held.lowered == nil {
			probe.Reached(probe.ClientGaveBackTheOthers)
			a.disposeLocked(p, p.held)
		}
	}
	if a.disposing == 0 {
		a.finishLocked(why)
	}
}

// withdrawn returns the error of an acquire that certainly holds nothing.
func (a *acquire) withdrawn() *Error {
	return &Error{Op: "acquire", Path: a.path, Err: ErrTimeout, Detail: "the request was withdrawn"}
}

// missed returns the error of an acquire whose grant of a lock has ended already.
func (a *acquire) missed(path string) *Error {
	return &Error{Op: "acquire", Path: path, Err: ErrLost, Detail: "it was granted, and ended before the caller had it"}
}

// withdraw withdraws the acquire because ctx has ended. It returns when the outcome is known, or
// after cancelPatience.
func (a *acquire) withdraw(ctx context.Context) {
	s := a.s
	s.mu.Lock()
	if a.done {
		s.mu.Unlock()
		return
	}
	why := cause(ctx)
	uncertain, problem := a.abandonLocked()
	if !uncertain {
		a.finishLocked(undecided("acquire", a.path, false, problem, why))
		s.mu.Unlock()
		return
	}
	s.mu.Unlock()
	if !s.certain(a.ready) {
		s.mu.Lock()
		if a.queued {
			a.finishLocked(&Error{Op: "acquire", Path: a.path, Err: ErrOutcomeUnknown, Detail: "the client withdraws the request in the background", Cause: why})
		} else {
			a.finishLocked(undecided("acquire", a.path, true, problem, why))
		}
		s.mu.Unlock()
		return
	}
	a.err = because(why, a.err)
}

// abandonLocked cancels the request, and releases whatever was granted. It returns whether the
// request may have taken effect, and why it was not answered.
func (a *acquire) abandonLocked() (uncertain bool, problem error) {
	s := a.s
	if a.abandoned {
		return true, nil
	}
	a.abandoned = a.unheard > 0
	if a.unheard == 0 {
		// The locks are already granted, and the acquire waits for them to become valid.
		s.invalidated = slices.DeleteFunc(s.invalidated, func(d *acquire) bool { return d == a })
		for i := range a.parts {
			if p := &a.parts[i]; p.held != nil {
				a.disposeLocked(p, p.held)
			}
		}
		return true, nil
	}
	return s.withdrawLocked(&a.request, a, true /* its cancellation says all */)
}

// cancelledLocked implements cancellable.
func (a *acquire) cancelledLocked(answer *lockstepv1.Cancelled, err error) {
	s := a.s
	if err != nil {
		a.finishLocked(failure("acquire", a.path, s, err))
		return
	}
	delete(s.acquires, a.sequence)
	granted := answer.GetOutcome() == lockstepv1.Cancelled_OUTCOME_GRANTED
	if granted {
		a.tooLateLocked(answer.GetGrant())
		for _, g := range answer.GetAnd() {
			a.tooLateLocked(g)
		}
	}
	if granted || answer.GetOutcome() == lockstepv1.Cancelled_OUTCOME_LOST {
		for i := range a.parts {
			if p := &a.parts[i]; a.failure == nil && !p.disposed {
				a.failure = a.missed(p.lock.path)
			}
		}
	}
	switch {
	case a.disposing > 0: // the last answer to its releases finishes it
	case a.failure != nil:
		a.finishLocked(a.failure)
	default:
		a.finishLocked(a.withdrawn())
	}
}

// tooLateLocked releases a grant that was made before the cancellation arrived.
func (a *acquire) tooLateLocked(g *lockstepv1.Grant) {
	s, p := a.s, a.at(g.GetPath())
	if p.disposed {
		return
	}
	probe.Reached(probe.ClientCancelledTooLate)
	h := s.grants.byToken[Token(g.GetToken())]
	if h == nil {
		h = newHeld(grantInfo(g))
		s.grants.add(h)
	}
	a.disposeLocked(p, h)
}
