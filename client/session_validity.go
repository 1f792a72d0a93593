package client

import (
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client/validity"
	"lockstep/internal/clientapi"
	"lockstep/internal/testprobe"
)

// sessionValidity tracks how long a session and its grants are valid. Guarded by Session.mu.
type sessionValidity struct {
	// ttl and grace do not change after the session is opened.
	ttl, grace time.Duration
	// sessionSpan and grantSpan are the validity periods of the session and its grants.
	sessionSpan, grantSpan validity.Span
	// Heartbeats use a separate stream, so an acknowledgment can overtake an event that ends a grant.
	// The new validity period is therefore stored in pendingSpan until the session has
	// applied all events through the position grantsChangedAt. Then grantSpan is extended.
	hasPendingSpan  bool
	pendingSpan     validity.Span
	grantsChangedAt Position
	// lastLateAckAt is the last time an acknowledgment arrived too late to make the session valid.
	lastLateAckAt time.Time
}

// extend records an acknowledged heartbeat. from is the clock reading taken before it was sent.
func (v *sessionValidity) extend(from validity.ClockReading, changed Position, now validity.ClockReading) {
	span := validity.NewSpan(from, validity.SessionLength(v.ttl, v.grace))
	v.sessionSpan = validity.LaterSpan(v.sessionSpan, span, now)
	v.hasPendingSpan = true
	v.pendingSpan = span
	v.grantsChangedAt = changed
	if span.Remaining(now) <= 0 {
		v.lastLateAckAt = now.Mono
	}
}

// canExtendGrants reports whether a pending heartbeat can extend the grants' validity, given that the session has
// applied all events through applied.
func (v *sessionValidity) canExtendGrants(applied Position) bool {
	return v.hasPendingSpan && v.grantsChangedAt.Compare(applied) <= 0
}

func (s *Session) onHeartbeatAck(from validity.ClockReading, observerSentAt time.Duration, r *lockstepv1.HeartbeatResult) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.endCause != nil || s.isEnding {
		return
	}
	changed := positionFromProto(r.GetLastGrantChange())
	behind := changed.Compare(s.eventApplier.appliedThrough) > 0
	if behind {
		testprobe.Reached(testprobe.ClientHeartbeatAckOvertookEvents)
	}
	s.observeKeepAliveAck(clientapi.KeepAliveHeartbeat, observerSentAt, behind)
	now := s.cluster.readClocks()
	if s.state == StateJeopardy && s.validity.sessionSpan != (validity.Span{}) {
		testprobe.Reached(testprobe.ClientHeartbeatAckedInJeopardy)
	}
	s.validity.extend(from, changed, now)
	if !s.tryExtendGrantsLocked() {
		s.refreshValidityLocked(now)
	}
}

// tryExtendGrantsLocked applies the pending heartbeat to the grants if all preceding events have arrived, and
// reports whether it did.
func (s *Session) tryExtendGrantsLocked() bool {
	l := &s.validity
	if !l.canExtendGrants(s.eventApplier.appliedThrough) {
		return false
	}
	now := s.cluster.readClocks()
	l.hasPendingSpan, l.grantSpan = false, validity.LaterSpan(l.grantSpan, l.pendingSpan, now)
	s.refreshValidityLocked(now)
	return true
}
