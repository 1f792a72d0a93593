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
	link    *clusterLink
	id      SessionID
	epoch   uint64
	secret  []byte
	// isDefault is set for the session used by Client.Acquire and Client.Do.
	isDefault bool
	sequencer acquireSequencer

	ctx    context.Context
	cancel context.CancelCauseFunc

	// Guarded by clusterLink.mu.

	// boundConn is the session's current connection, and bindingConn is the connection with a bind in progress.
	boundConn, bindingConn *conn
	nextHeartbeatAt        time.Time
	heartbeatInterval      time.Duration
	heartbeatRetries       int
	heartbeatsStopped      bool

	mu    sync.Mutex
	state State
	// endCause is set once the session has ended.
	endCause error
	// isEnding is set once End has been called. The session and its grants are invalid from then on.
	isEnding bool
	// isClientClosed is set once Client.Close has reached the session.
	isClientClosed bool
	// closeWaitDeadline is the time at which a closing session stops waiting for the application to release its grants.
	closeWaitDeadline time.Time
	// hasCloseMarginEnded is set once that time has passed, if the session is still open.
	hasCloseMarginEnded bool

	// isHoldMarginDisabled keeps grants valid until their hold limit, with no stop margin. It is set by
	// sessionAPI.DisableHoldMargin.
	isHoldMarginDisabled bool

	validity      sessionValidity
	eventApplier  eventApplier
	requestWindow sequenceWindow
	grants        grantSet

	validityTimer   clockwork.Timer
	validityTimerAt time.Time
	listeners       sessionListeners
	// changedCh is closed by signalChangeLocked. It is nil if there are no waiters.
	changedCh chan struct{}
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
func (s *Session) TTL() time.Duration { return s.validity.ttl }

// Grace returns the grace period, the final part of the TTL during which the session is invalid but
// can still recover. It also serves as the stop margin, which is how long work has to stop after
// a loss or a close.
func (s *Session) Grace() time.Duration { return s.validity.grace }

// State returns [StateAlive] if the session is valid, [StateJeopardy] if it is invalid but may
// recover, or [StateExpired] if it has ended.
func (s *Session) State() State {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refreshValidityLocked(s.cluster.readClocks())
	return s.state
}

// ValidUntil returns the local time at which the session stops being valid, or the zero time if it is
// not valid. Each acknowledged heartbeat extends this time. The session can become invalid sooner if
// the machine is suspended or the wall clock jumps forward.
func (s *Session) ValidUntil() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.cluster.readClocks()
	if s.endCause != nil || s.isEnding {
		return time.Time{}
	}
	return validUntil(now, s.validity.sessionSpan.Remaining(now))
}

func validUntil(now validity.ClockReading, left time.Duration) time.Time {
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
	events <- SessionEvent{State: s.state, At: s.cluster.clock().Now(), Cause: s.endCause}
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
	grants := s.grants.allHandles()
	for i, g := range grants {
		grants[i] = g.applicationHandleLocked()
	}
	return grants
}

// setStateLocked changes the state and notifies the listeners.
func (s *Session) setStateLocked(state State, at time.Time) {
	if s.state == state {
		return
	}
	s.state = state
	s.observeStateLocked()
	s.listeners.notify(SessionEvent{State: state, At: at, Cause: s.endCause})
}

// sessionListeners holds the channels that Session.Events has returned.
type sessionListeners []chan SessionEvent

func (s *sessionListeners) notify(e SessionEvent) {
	for _, l := range *s {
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
		*s = nil
	}
}

// refreshValidityLocked updates the session state, cancels the contexts of invalid grants, and wakes any waiters.
func (s *Session) refreshValidityLocked(now validity.ClockReading) {
	if s.endCause != nil {
		return
	}
	if s.validity.sessionSpan.Remaining(now) > 0 && !s.isEnding {
		s.setStateLocked(StateAlive, now.Mono)
	} else {
		s.setStateLocked(StateJeopardy, now.Mono)
	}
	grantsLeft := s.validity.grantSpan.Remaining(now)
	mayBeInvalid := s.grants.monitoredWithHoldLimit
	if grantsLeft <= 0 || s.isEnding {
		mayBeInvalid = s.grants.monitoredForExpiry
	}
	next := shorterValidity(s.validity.sessionSpan.Remaining(now), grantsLeft)
	for h := range mayBeInvalid {
		if err := h.checkValidLocked(now); err != nil {
			h.cancelContextLocked(err)
		}
		next = shorterValidity(next, h.validForLocked(now))
	}
	s.armValidityTimerLocked(now, next)
	s.signalChangeLocked()
}

// shorterValidity returns the shorter of two remaining times, ignoring one that has already expired.
func shorterValidity(a, b time.Duration) time.Duration {
	if a <= 0 || b <= 0 {
		return max(a, b)
	}
	return min(a, b)
}

// awaitChangeLocked releases mu until signalChangeLocked is called, and then reacquires it, like
// sync.Cond.Wait. It returns false if ctx is done first.
func (s *Session) awaitChangeLocked(ctx context.Context) bool {
	if s.changedCh == nil {
		s.changedCh = make(chan struct{})
	}
	changed := s.changedCh
	s.mu.Unlock()
	defer s.mu.Lock()
	select {
	case <-changed:
		return true
	case <-ctx.Done():
		return false
	}
}

// signalChangeLocked wakes all goroutines blocked in awaitChangeLocked so that they recheck their conditions.
func (s *Session) signalChangeLocked() {
	if s.changedCh != nil {
		close(s.changedCh)
		s.changedCh = nil
	}
}

// AuthError returns an error if the nodes are rejecting this client, for example because its
// certificate was revoked. It returns nil if the client is accepted or no node has responded.
func (s *Session) AuthError() error { return s.link.authError() }

// armValidityTimerLocked ensures that the validity is refreshed within next, if that is positive. It never
// postpones a refresh, so a caller only has to consider its own grant.
func (s *Session) armValidityTimerLocked(now validity.ClockReading, next time.Duration) {
	if next <= 0 {
		return
	}
	at := now.Mono.Add(next)
	if s.validityTimer != nil && s.validityTimerAt.After(now.Mono) { // a timer that is already due must still fire
		if !at.Before(s.validityTimerAt) {
			return // the earlier timer will set the next one
		}
		s.validityTimer.Stop()
	}
	s.validityTimerAt = at
	s.validityTimer = s.cluster.clock().AfterFunc(next, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.refreshValidityLocked(s.cluster.readClocks())
	})
}

// checkDeadlines performs periodic session maintenance. It returns how long the connection may be
// idle before the node should be pinged, or 0 for no limit. rejected is non-nil if the cluster is
// rejecting this client.
func (s *Session) checkDeadlines(now time.Time, rejected error) (maxIdle time.Duration) {
	s.mu.Lock()
	if s.endCause != nil {
		s.mu.Unlock()
		return 0
	}
	s.refreshValidityLocked(s.cluster.readClocks())
	s.giveUpCollectedGrantsLocked()
	switch {
	case s.requestWindow.hasLockRequest():
		maxIdle = pingIntervalWhileQueued
	case len(s.grants.byLock) > 0:
		maxIdle = pingIntervalWhileHolding
	}
	if rejected != nil {
		// A rejected client will never be notified of a grant, so stop waiting.
		for _, r := range s.requestWindow.allRequests() {
			if r.isQueued && !r.callerNotified {
				r.withdrawAndFailLocked()
			}
		}
	}
	late := s.requestWindow.markTimedOutBacklog(now, rejected)
	s.mu.Unlock()
	for _, r := range late {
		r.handler.onTimeout(&r.rpcCall)
	}
	return maxIdle
}

func (s *Session) checkOpenLocked(op, path string) error {
	if s.endCause != nil {
		return newSessionEndedError(op, path, s.endCause)
	}
	if s.isClientClosed && !s.isDefault {
		return &Error{Op: op, Path: path, Err: ErrSessionExpired, Reason: ReasonClosed}
	}
	if s.isEnding {
		return &Error{Op: op, Path: path, Err: ErrSessionExpired, Detail: "the session is closing"}
	}
	return nil
}

// markEnded ends the session locally.
func (s *Session) markEnded(cause *Error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.markEndedLocked(cause)
}

func (s *Session) markEndedLocked(cause *Error) {
	if s.endCause != nil {
		return
	}
	s.endCause = cause
	for _, h := range s.grants.byLock {
		h.markLostLocked(&Error{Op: "hold", Path: h.path, Err: ErrLost, Cause: cause})
	}
	if s.validityTimer != nil {
		s.validityTimer.Stop()
	}
	s.setStateLocked(StateExpired, s.cluster.clock().Now())
	s.cancel(cause)
	s.signalChangeLocked()
	for _, c := range s.link.removeSession(s) {
		if q, waits := c.handler.(*unaryCall); waits {
			q.onResponse(c, nil, cause)
		}
	}
	requests := s.requestWindow.allRequests()
	s.requestWindow.backlog = nil
	for _, r := range requests {
		r.failLocked(cause)
	}
}

func newSessionEndedError(op, path string, cause error) error {
	var e *Error
	if !errors.As(cause, &e) {
		return &Error{Op: op, Path: path, Err: ErrSessionExpired, Cause: cause}
	}
	return &Error{Op: op, Path: path, Err: e.Err, Reason: e.Reason, Detail: e.Detail, Cause: e.Cause}
}
