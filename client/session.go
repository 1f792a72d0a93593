package client

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/client/validity"
)

// Session holds locks and is kept alive by background heartbeats. It is safe for concurrent use.
type Session struct {
	apiHandle[sessionAPI]

	cluster *Cluster
	link    *link
	id      SessionID
	epoch   uint64
	secret  []byte
	// isDefault is set for the session used by Client.Acquire and Client.Do.
	isDefault bool
	order     sendOrder

	ctx    context.Context
	cancel context.CancelCauseFunc

	// Guarded by link.mu.

	// bound is the session's current connection, and binding is the connection with a bind in progress.
	bound, binding *conn
	nextBeat       time.Time
	interval       time.Duration
	beatTries      int
	// quiet is set once heartbeats have stopped.
	quiet bool

	mu    sync.Mutex
	state State
	// cause is set once the session has ended.
	cause error
	// ending is set once End has been called. The session and its grants are invalid from then on.
	ending bool
	// isClientClosed is set once Client.Close has reached the session.
	isClientClosed bool
	// stopBy is the time at which a closing session stops waiting for the application to release its grants.
	stopBy time.Time

	// fullHolds keeps grants valid until their hold limit, with no stop margin. It is set by
	// sessionAPI.UseFullHolds.
	fullHolds bool

	lifetime lifetime
	feed     feed
	window   window
	grants   grantSet

	alarm     clockwork.Timer
	alarmAt   time.Time
	listeners listeners
	// changed is closed by wakeLocked. It is nil if there are no waiters.
	changed chan struct{}
}

// SessionEvent reports a change in a session's state.
type SessionEvent struct {
	State State
	// At is the local time at which the client observed the change.
	At time.Time
	// Cause is the reason the session ended. It is only set for StateExpired.
	Cause error
}

// ID returns the session's ID.
func (s *Session) ID() SessionID { return s.id }

// TTL returns how long the cluster keeps the session's locks after its last heartbeat.
func (s *Session) TTL() time.Duration { return s.lifetime.ttl }

// Grace returns the grace period, the final part of the TTL during which the session is invalid but
// can still recover. It also serves as the stop margin, which is how long the client waits for work to
// stop before it acknowledges a revocation or releases a lost grant from Acquire.
func (s *Session) Grace() time.Duration { return s.lifetime.grace }

// State returns [StateAlive] if the session is valid, [StateJeopardy] if it is invalid but may
// recover, or [StateExpired] if it has ended.
func (s *Session) State() State {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refreshLocked(s.cluster.now())
	return s.state
}

// ValidUntil returns the local time at which the session stops being valid, or the zero time if it is
// not valid. Each acknowledged heartbeat extends this time. The session can become invalid sooner if
// the machine is suspended or the wall clock jumps forward.
func (s *Session) ValidUntil() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.cluster.now()
	if s.cause != nil || s.ending {
		return time.Time{}
	}
	return until(now, s.lifetime.span.Remaining(now))
}

func until(now validity.Reading, left time.Duration) time.Time {
	if left <= 0 {
		return time.Time{}
	}
	return now.Mono.Add(left)
}

// Context returns a context that is canceled when the session ends. Jeopardy does not cancel it. Use
// context.Cause to get the reason.
func (s *Session) Context() context.Context { return s.ctx }

// Events returns a channel that delivers the current state and then every change. The channel is
// closed after EXPIRED. If the reader falls MaxSessionEvents behind, the oldest events are dropped.
func (s *Session) Events() <-chan SessionEvent {
	s.mu.Lock()
	defer s.mu.Unlock()
	events := make(chan SessionEvent, MaxSessionEvents)
	events <- SessionEvent{State: s.state, At: s.cluster.mono().Now(), Cause: s.cause}
	if s.state == StateExpired {
		close(events)
		return events
	}
	s.listeners = append(s.listeners, events)
	return events
}

// Grants returns the session's unreleased grants, sorted by token.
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
	s.listeners.notify(SessionEvent{State: state, At: at, Cause: s.cause})
}

// listeners holds the channels that Session.Events has returned.
type listeners []chan SessionEvent

func (all *listeners) notify(e SessionEvent) {
	for _, l := range *all {
		if len(l) == cap(l) {
			select {
			case <-l: // drop the oldest event
			default:
			}
		}
		l <- e // never blocks, since this is the only sender
		if e.State == StateExpired {
			close(l)
		}
	}
	if e.State == StateExpired {
		*all = nil
	}
}

// refreshLocked updates the session state, cancels the contexts of invalid grants, and wakes any waiters.
func (s *Session) refreshLocked(now validity.Reading) {
	if s.cause != nil {
		return
	}
	if s.lifetime.span.Remaining(now) > 0 && !s.ending {
		s.enterLocked(StateAlive, now.Mono)
	} else {
		s.enterLocked(StateJeopardy, now.Mono)
	}
	for h := range s.grants.watched {
		if err := h.checkLocked(now); err != nil {
			h.invalidateLocked(err)
		}
	}
	s.armLocked(now)
	s.wakeLocked()
}

// waitLocked releases mu until wakeLocked is called. It returns false if ctx is done first.
func (s *Session) waitLocked(ctx context.Context) bool {
	if s.changed == nil {
		s.changed = make(chan struct{})
	}
	changed := s.changed
	s.mu.Unlock()
	defer s.mu.Lock()
	select {
	case <-changed:
		return true
	case <-ctx.Done():
		return false
	}
}

// wakeLocked wakes all goroutines blocked in waitLocked so that they recheck their conditions.
func (s *Session) wakeLocked() {
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

// Rejection returns an error if the nodes are rejecting this client, for example because its
// certificate was revoked. It returns nil if the client is accepted or no node has responded.
func (s *Session) Rejection() error { return s.link.rejection() }

// armLocked sets a timer for the next time the session or a grant becomes invalid.
func (s *Session) armLocked(now validity.Reading) {
	next := s.lifetime.span.Remaining(now)
	consider := func(left time.Duration) {
		if left > 0 && (next <= 0 || left < next) {
			next = left
		}
	}
	consider(s.lifetime.grantSpan.Remaining(now))
	for h := range s.grants.watched {
		consider(h.remainingLocked(now))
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
	s.alarm = s.cluster.mono().AfterFunc(next, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.refreshLocked(s.cluster.now())
	})
}

// sweep performs periodic session maintenance. It returns how long the connection may be idle before the node
// should be pinged, or 0 for no limit. rejected is non-nil if the cluster is rejecting this client.
func (s *Session) sweep(now time.Time, rejected error) (maxSilence time.Duration) {
	s.mu.Lock()
	if s.cause != nil {
		s.mu.Unlock()
		return 0
	}
	s.refreshLocked(s.cluster.now())
	switch {
	case s.window.requestsLock():
		maxSilence = waitingPingAfter
	case len(s.grants.byLock) > 0:
		maxSilence = holdingPingAfter
	}
	if rejected != nil {
		// A rejected client will never be notified of a grant, so stop waiting.
		for _, r := range s.window.all() {
			if r.queued && !r.notified {
				r.giveUpLocked()
			}
		}
	}
	late := s.window.overdue(now, rejected)
	s.mu.Unlock()
	for _, r := range late {
		r.handler.overdue(&r.call)
	}
	return maxSilence
}

// closedLocked returns an error if the session accepts no more requests.
func (s *Session) closedLocked(op, path string) error {
	if s.cause != nil {
		return sessionError(op, path, s.cause)
	}
	if s.isClientClosed && !s.isDefault {
		return &Error{Op: op, Path: path, Err: ErrSessionExpired, Reason: ReasonClosed}
	}
	if s.ending {
		return &Error{Op: op, Path: path, Err: ErrSessionExpired, Detail: "the session is closing"}
	}
	return nil
}

// over marks the session as ended locally.
func (s *Session) over(why *Error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.endLocked(why)
}

func (s *Session) endLocked(why *Error) {
	if s.cause != nil {
		return
	}
	s.cause = why
	for _, h := range s.grants.byLock {
		h.endValidityLocked(&Error{Op: "hold", Path: h.path, Err: ErrLost, Cause: why})
	}
	if s.alarm != nil {
		s.alarm.Stop()
	}
	s.enterLocked(StateExpired, s.cluster.mono().Now())
	s.cancel(why)
	s.wakeLocked()
	for _, c := range s.link.forget(s) {
		if q, waits := c.handler.(*query); waits {
			q.responded(c, nil, why)
		}
	}
	requests := s.window.all()
	s.window.backlog = nil
	for _, r := range requests {
		r.failLocked(why)
	}
}

// sessionError returns the error for an operation on a session that has ended.
func sessionError(op, path string, why error) error {
	var e *Error
	if !errors.As(why, &e) {
		return &Error{Op: op, Path: path, Err: ErrSessionExpired, Cause: why}
	}
	return &Error{Op: op, Path: path, Err: e.Err, Reason: e.Reason, Detail: e.Detail, Cause: e.Cause}
}
