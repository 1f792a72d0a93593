package client

import (
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client/validity"
	"lockstep/internal/clienthooks"
	"lockstep/internal/testprobe"
)

// lifetime says how long a session and its grants are valid. Guarded by Session.mu.
type lifetime struct {
	// ttl and grace do not change after the session is opened.
	ttl, grace time.Duration
	// span is the validity of the session, grantSpan that of its grants.
	span, grantSpan validity.Span
	// pending is set while the last acknowledged heartbeat does not count for the grants. It extends them by next once the
	// session has seen its events up to changed, where the grants changed last. Heartbeats have a stream of their own, so their
	// answers may overtake those events.
	pending bool
	next    validity.Span
	changed Position
	// tooSlowAt is when an acknowledgement last arrived after the end of the validity that it renewed.
	tooSlowAt time.Time
}

// extend records the acknowledgement of a heartbeat that was sent after the reading from.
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

// due reports whether the last heartbeat begins to count for the grants, if the session has seen its events up to seen.
func (l *lifetime) due(seen Position) bool { return l.pending && l.changed.Compare(seen) <= 0 }

// acknowledged extends validity by a heartbeat that the service has acknowledged.
func (s *Session) acknowledged(from validity.Reading, stamp time.Duration, r *lockstepv1.HeartbeatResult) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cause != nil || s.ending {
		return
	}
	changed := position(r.GetGrantsPosition())
	behind := changed.Compare(s.feed.seen) > 0
	if behind {
		testprobe.Reached(testprobe.ClientBeatOvertookEvents)
	}
	s.observeAcknowledged(clienthooks.AcknowledgedHeartbeat, stamp, behind)
	now := s.cluster.now()
	if s.state == StateJeopardy && s.lifetime.span != (validity.Span{}) {
		testprobe.Reached(testprobe.ClientHeardWhileInJeopardy)
	}
	s.lifetime.extend(from, changed, now)
	if !s.catchUpLocked() {
		s.refreshLocked(now)
	}
}

// catchUpLocked lets the last heartbeat count for the grants if the events before it have arrived, and reports whether it did.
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
