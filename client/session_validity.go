package client

import (
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client/validity"
	"lockstep/internal/clientapi"
	"lockstep/internal/testprobe"
)

// lifetime tracks how long a session and its grants are valid. Guarded by Session.mu.
type lifetime struct {
	// ttl and grace do not change after the session is opened.
	ttl, grace time.Duration
	// span and grantSpan are the validity periods of the session and its grants.
	span, grantSpan validity.Span
	// Heartbeats use a separate stream, so an acknowledgment can overtake an event that ends a grant.
	// The new validity period is therefore stored in next, and pending is set until the session has
	// applied all events through the log position in changed. At that point, grantSpan is extended.
	pending bool
	next    validity.Span
	changed Position
	// tooSlowAt is the last time an acknowledgment arrived too late to make the session valid.
	tooSlowAt time.Time
}

// extend records an acknowledged heartbeat. from is the clock reading taken before it was sent.
func (l *lifetime) extend(from validity.Reading, changed Position, now validity.Reading) {
	span := validity.Since(from, validity.SessionLength(l.ttl, l.grace))
	l.span = validity.Later(l.span, span, now)
	l.pending = true
	l.next = span
	l.changed = changed
	if span.Remaining(now) <= 0 {
		l.tooSlowAt = now.Mono
	}
}

// due reports whether a pending heartbeat can extend the grants' validity, given that the session has
// applied all events through seen.
func (l *lifetime) due(seen Position) bool { return l.pending && l.changed.Compare(seen) <= 0 }

// acknowledged extends the session's validity after a successful heartbeat.
func (s *Session) acknowledged(from validity.Reading, stamp time.Duration, r *lockstepv1.HeartbeatResult) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cause != nil || s.ending {
		return
	}
	changed := position(r.GetLastGrantChange())
	behind := changed.Compare(s.feed.seen) > 0
	if behind {
		testprobe.Reached(testprobe.ClientBeatOvertookEvents)
	}
	s.observeAcknowledged(clientapi.AcknowledgedHeartbeat, stamp, behind)
	now := s.cluster.now()
	if s.state == StateJeopardy && s.lifetime.span != (validity.Span{}) {
		testprobe.Reached(testprobe.ClientHeardWhileInJeopardy)
	}
	s.lifetime.extend(from, changed, now)
	if !s.catchUpLocked() {
		s.refreshLocked(now)
	}
}

// catchUpLocked applies the pending heartbeat to the grants if all preceding events have arrived, and
// reports whether it did.
func (s *Session) catchUpLocked() bool {
	l := &s.lifetime
	if !l.due(s.feed.seen) {
		return false
	}
	now := s.cluster.now()
	l.pending, l.grantSpan = false, validity.Later(l.grantSpan, l.next, now)
	s.refreshLocked(now)
	return true
}
