package client

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client/validity"
	"lockstep/internal/probe"
	"lockstep/internal/traffic"
)

// Session is a client's lease on the service: the locks acquired through it are held while it
// lives. It is safe for concurrent use.
type Session struct {
	client *Client
	link   *link
	id     SessionID
	epoch  uint64
	secret []byte
	// incarnation is the number of this process's use of the session. When another process takes
	// the session over, the number in the log rises, which ends this Session.
	incarnation uint32

	ctx    context.Context
	cancel context.CancelCauseFunc

	// Guarded by link.mu.

	// bound is the connection that the session is bound to. binding is the one that it is being
	// bound to.
	bound, binding *conn
	nextBeat       time.Time
	interval       time.Duration
	beatTries      int
	// quiet is set when no more heartbeats are sent.
	quiet bool

	mu sync.Mutex
	// ttl and grace are the values that this client uses, as of ttlVersion. The service has either
	// set them, or offered them (shortening): then it has yet to learn that the client accepted.
	ttl, grace time.Duration
	ttlVersion uint64
	shortening bool
	state      State
	// cause is why the session is over, nil while it is not.
	cause error
	// resigned is set by End and Leave. Nothing is valid from then on.
	resigned bool
	// span is the validity of the session, grantSpan that of its grants. grantSpan is not extended
	// while the client knows of a change to its grants that it has not received.
	span, grantSpan validity.Span
	claim           *claim

	window window
	order  eventOrder
	grants grantSet
	// ages holds the ages of owners that had to give way, the latest last; see age.
	ages []age
	// acquires holds the unfinished acquires by sequence.
	acquires map[uint64]*acquire
	// conversions holds the unsettled conversions by sequence.
	conversions map[uint64]*conversion
	// invalidated holds the acquires that are granted but wait to become valid.
	invalidated []*acquire

	alarm     clockwork.Timer
	alarmAt   time.Time
	listeners []chan SessionEvent
}

// claim is an acknowledged heartbeat whose grants position is ahead of the events that this client
// has processed.
type claim struct {
	span  validity.Span
	upTo  Position
	since time.Time
}

// Credential lets another process take a session over. Anybody who has it and a certificate of the
// same principal controls the session, so keep it secret.
type Credential struct {
	Epoch       uint64    `json:"epoch"`
	Session     SessionID `json:"session"`
	Incarnation uint32    `json:"incarnation"`
	Secret      []byte    `json:"secret"`
}

// SessionEvent is a change of a session's state.
type SessionEvent struct {
	State State
	// At is when the client noticed the change, on the process's clock.
	At time.Time
	// Cause is why the session is over. It is set with StateExpired only.
	Cause error
}

// ID returns the session's ID.
func (s *Session) ID() SessionID { return s.id }

// TTL returns how long after the last heartbeat the service releases the session's locks.
func (s *Session) TTL() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ttl
}

// Grace returns the grace period: the last part of the TTL, in which the session is no longer valid
// but can be recovered.
func (s *Session) Grace() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.grace
}

// State returns StateAlive while the session is valid, StateJeopardy while it is not valid but may
// be recovered, and StateExpired once it is over for this client.
func (s *Session) State() State {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lookLocked(s.client.now())
	return s.state
}

// ValidUntil returns when the session's validity ends, as far as is known now, on this process's
// clock. It returns the zero time if the session is not valid. Heartbeats extend the validity;
// suspending the machine or setting the wall clock forward shortens it.
func (s *Session) ValidUntil() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.client.now()
	if s.cause != nil || s.resigned {
		return time.Time{}
	}
	return until(now, s.span.Remaining(now))
}

func until(now validity.Reading, left time.Duration) time.Time {
	if left <= 0 {
		return time.Time{}
	}
	return now.Mono.Add(left)
}

// Context returns a context that ends when the session is over for this client, not when it is in
// JEOPARDY. context.Cause returns the reason.
func (s *Session) Context() context.Context { return s.ctx }

// Events returns a channel that delivers the current state and then every change. The channel is
// closed after EXPIRED. If the reader falls MaxSessionEvents behind, the oldest events are dropped.
func (s *Session) Events() <-chan SessionEvent {
	s.mu.Lock()
	defer s.mu.Unlock()
	events := make(chan SessionEvent, MaxSessionEvents)
	events <- SessionEvent{State: s.state, At: s.client.mono().Now(), Cause: s.cause}
	if s.state == StateExpired {
		close(events)
		return events
	}
	s.listeners = append(s.listeners, events)
	return events
}

// Credential returns what another process needs to take the session over.
func (s *Session) Credential() Credential {
	return Credential{
		Epoch: s.epoch, Session: s.id, Incarnation: s.incarnation, Secret: slices.Clone(s.secret),
	}
}

// Grants returns the unreleased acquisitions, ordered by token. After a take-over they include
// those of earlier processes.
func (s *Session) Grants() []*Grant {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.grants.acquisitions()
}

// enterLocked changes the state and notifies the listeners.
func (s *Session) enterLocked(state State, at time.Time) {
	if s.state == state {
		return
	}
	s.state = state
	s.observeChangeLocked()
	e := SessionEvent{State: state, At: at, Cause: s.cause}
	for _, l := range s.listeners {
		select {
		case l <- e:
			continue
		default:
		}
		select {
		case <-l: // drop the oldest event
		default:
		}
		select {
		case l <- e:
		default:
		}
	}
	if state == StateExpired {
		for _, l := range s.listeners {
			close(l)
		}
		s.listeners = nil
	}
}

// lookLocked checks which validities have ended by now, and cancels their contexts.
func (s *Session) lookLocked(now validity.Reading) {
	if s.cause != nil {
		return
	}
	if s.span.Remaining(now) > 0 && !s.resigned {
		s.enterLocked(StateAlive, now.Mono)
	} else {
		s.enterLocked(StateJeopardy, now.Mono)
	}
	for h := range s.grants.watched {
		if s.leftLocked(h, now) <= 0 {
			s.invalidateLocked(h, s.ranOutLocked(h, now))
		}
	}
	s.armLocked(now)
}

// ranOutLocked returns why the validity of a grant has ended.
func (s *Session) ranOutLocked(h *held, now validity.Reading) *Error {
	e := h.lost("no heartbeat was acknowledged in time")
	e.Cause = s.cause
	if h.capped && h.hold.Remaining(now) <= 0 {
		probe.Reached(probe.ClientHoldRanOut)
		e.Detail = "the hold has ended"
	} else if s.cause == nil {
		e.Cause = s.Refusal()
	}
	return e
}

// Refusal returns why the nodes do not accept this client any more, for example because its certificate is revoked. It
// returns nil if they do, or if none has answered.
func (s *Session) Refusal() error { return s.link.refusal() }

// armLocked sets the alarm to the next end of a validity.
func (s *Session) armLocked(now validity.Reading) {
	next := s.span.Remaining(now)
	consider := func(left time.Duration) {
		if left > 0 && (next <= 0 || left < next) {
			next = left
		}
	}
	consider(s.grantSpan.Remaining(now))
	for h := range s.grants.watched {
		consider(s.leftLocked(h, now))
	}
	if next <= 0 {
		return
	}
	at := now.Mono.Add(next)
	if s.alarm != nil && s.alarmAt.After(now.Mono) && !at.Before(s.alarmAt) {
		return // the earlier alarm will set the next one
	}
	if s.alarm != nil {
		s.alarm.Stop()
	}
	s.alarmAt = at
	s.alarm = s.client.mono().AfterFunc(next, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.lookLocked(s.client.now())
	})
}

// leftLocked returns how much longer the grant is valid.
func (s *Session) leftLocked(h *held, now validity.Reading) time.Duration {
	if s.cause != nil || s.resigned || h.lowered != nil || !h.holdKnown {
		return 0
	}
	left := s.grantSpan.Remaining(now)
	if !h.capped {
		return left
	}
	return min(left, h.hold.Remaining(now))
}

// acknowledged extends validity by a heartbeat that the service has acknowledged.
func (s *Session) acknowledged(from validity.Reading, stamp time.Duration, r *lockstepv1.HeartbeatResult) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cause != nil || s.resigned {
		return
	}
	s.retimeLocked(r)
	upTo := position(r.GetGrantsPosition())
	heard := s.order.heard(upTo)
	s.observeAcknowledged(traffic.AcknowledgedHeartbeat, stamp, !heard)
	now := s.client.now()
	if s.state == StateJeopardy && s.span != (validity.Span{}) {
		probe.Reached(probe.ClientHeardWhileInJeopardy)
	}
	span := validity.Since(from, validity.SessionLength(s.ttl, s.grace))
	s.span = validity.Later(s.span, span, now)
	if heard {
		s.grantSpan = validity.Later(s.grantSpan, span, now)
		s.claim = nil
	} else {
		// The missing events are usually on their way on the other stream. If not, the sweep
		// fetches the state.
		probe.Reached(probe.ClientBeatOvertookEvents)
		s.claim = &claim{span: span, upTo: upTo, since: now.Mono}
	}
	for _, m := range r.GetRevocations() {
		s.revokingLocked(m.GetNumber(), Token(m.GetToken()), m.GetAge())
	}
	s.validLocked(now)
	if span.Remaining(now) <= 0 {
		s.tooSlowLocked(now)
	}
}

// tooSlowLocked releases the grants of acquires that have waited for validity for a whole TTL. If
// heartbeats take longer than the validity that they renew, such grants never become valid, and
// only keep the locks from everybody else.
func (s *Session) tooSlowLocked(now validity.Reading) {
	var useless []*acquire
	s.invalidated = slices.DeleteFunc(s.invalidated, func(a *acquire) bool {
		if now.Mono.Sub(a.heardAt) < s.ttl {
			return false
		}
		useless = append(useless, a)
		return true
	})
	for _, a := range useless {
		a.giveBackLocked(&Error{Op: "acquire", Path: a.path, Err: ErrLost, Detail: "it was granted, but the service is too far away " +
			"for the TTL: heartbeats take longer than they keep the session valid; ask for a longer TTL"})
	}
}

// validLocked is called after a change that may have extended a validity.
func (s *Session) validLocked(now validity.Reading) {
	if s.claim != nil && s.order.heard(s.claim.upTo) {
		s.grantSpan = validity.Later(s.grantSpan, s.claim.span, now)
		s.claim = nil
	}
	s.lookLocked(now)
	waiting := s.invalidated[:0]
	for _, a := range s.invalidated {
		if a.leftLocked(now) > 0 {
			a.finishLocked(nil)
		} else {
			waiting = append(waiting, a)
		}
	}
	clear(s.invalidated[len(waiting):])
	s.invalidated = waiting
}

// sweep does the session's periodic work. It returns how long the node may be silent before this client must ask
// whether the node still runs, or 0 if that does not matter. barred is why no node accepts this client, or nil.
func (s *Session) sweep(now time.Time, barred error) (quiet time.Duration) {
	s.mu.Lock()
	if s.cause != nil {
		s.mu.Unlock()
		return 0
	}
	s.lookLocked(s.client.now())
	unheard := s.claim != nil && now.Sub(s.claim.since) >= eventsWait
	// A lost notice of a grant is made up for by fetching the state.
	waits := len(s.acquires)+len(s.conversions) > 0
	switch {
	case waits:
		quiet = waitingPingAfter
	case len(s.grants.byToken) > 0:
		quiet = holdingPingAfter
	}
	asleep := waits && now.Sub(s.order.fetchedAt) >= s.ttl
	if unheard || asleep {
		s.fetchLocked()
	}
	if barred != nil {
		s.barLocked()
	}
	late := s.window.overdue(now, barred)
	s.mu.Unlock()
	for _, r := range late {
		if r.asker.overdue(&r.call) {
			s.mu.Lock()
			s.window.drop(r)
			s.mu.Unlock()
		}
	}
	return quiet
}

// over ends the session for this client, for good.
func (s *Session) over(why *Error) {
	s.mu.Lock()
	if s.cause != nil {
		s.mu.Unlock()
		return
	}
	s.cause = why
	for _, h := range s.grants.byToken {
		s.invalidateLocked(h, &Error{Op: "hold", Path: h.path, Err: ErrLost, Cause: why})
		if h.lowered == nil {
			h.lowered = why
		}
	}
	backlog := s.window.backlog
	s.window.backlog, s.order.heldBack, s.claim = nil, nil, nil
	if s.alarm != nil {
		s.alarm.Stop()
	}
	s.enterLocked(StateExpired, s.client.mono().Now())
	s.mu.Unlock()

	s.cancel(why)
	for _, c := range s.link.forget(s) {
		c.asker.answered(c, nil, why)
	}
	for _, r := range backlog {
		r.asker.answered(&r.call, nil, why)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, a := range s.acquires {
		a.finishLocked(ofSession("acquire", a.path, why))
	}
	for _, c := range s.conversions {
		c.settleLocked(ofSession("convert", c.held.path, why))
	}
	s.invalidated = nil
}

// ofSession returns the error of an operation whose session is over.
func ofSession(op, path string, why error) error {
	var e *Error
	if ok := asError(why, &e); !ok {
		return &Error{Op: op, Path: path, Err: ErrSessionExpired, Cause: why}
	}
	return &Error{Op: op, Path: path, Err: e.Err, Reason: e.Reason, Detail: e.Detail, Cause: e.Cause}
}
