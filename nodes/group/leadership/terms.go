package leadership

import (
	"time"

	"lockstep/engine"
	"lockstep/internal/probe"
	"lockstep/nodes/group/expiry"
)

// maxPendingLengthens is how many sessions may have a pending Lengthen. The limit keeps this measure
// against load from adding much load itself.
const maxPendingLengthens = 1024

// Terms returns the TTL and grace period to offer a client whose heartbeat has been acknowledged,
// before the client learns the session's TTL from the log. The zero offer means that the client
// keeps its current terms. If sound is false, the client must not learn the TTL, because the end of
// its session is already decided. The caller must ensure that no entry is applied meanwhile.
//
// If this leader is behind with heartbeats, Terms also proposes a longer TTL. A client still never
// considers its locks valid for longer than the service waits:
//   - A longer TTL is in the log, and so in the expiry table of this and every later leadership,
//     before a heartbeat's reply states it.
//   - A client whose session's end was decided by the shorter TTL does not learn the longer one.
//   - A shorter TTL is only offered. It enters the log once the client reports that it already
//     uses it (engine/ttl.go).
func (t *Leadership) Terms(s *engine.SessionInfo) (offer expiry.Terms, sound bool) {
	has, asked := expiry.Terms{TTL: s.TTL, Grace: s.Grace}, expiry.Terms{TTL: s.OpenTTL, Grace: s.OpenGrace}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.expiries.Arrived(s.ID) == expiry.Expiring {
		return expiry.Terms{}, false
	}
	now := t.instant()
	if longer, needed := t.load.Longer(has, asked, now); needed {
		// Propose it only once until it takes effect: if that takes long, the load is high.
		if !t.lengthening[s.ID] && len(t.lengthening) < maxPendingLengthens {
			probe.Reached(probe.LeadershipLengthenedATTL)
			t.lengthening[s.ID] = true
			_ = t.SubmitOwn(&engine.Lengthen{Term: t.term, Session: s.ID, TTL: longer.TTL, Grace: longer.Grace}, lengthened{t, s.ID})
		}
		return expiry.Terms{}, true
	}
	if t.load.Former(has, asked, now) {
		return asked, true
	}
	return expiry.Terms{}, true
}

// lengthened is the completion of a Lengthen. Its effect arrives as an event. If it failed, the
// next heartbeat proposes it again.
type lengthened struct {
	leadership *Leadership
	session    engine.SessionID
}

// Decided implements propose.Completion.
func (c lengthened) Decided(engine.Result) { c.over() }

// Failed implements propose.Completion.
func (c lengthened) Failed(error) { c.over() }

func (c lengthened) over() {
	c.leadership.mu.Lock()
	defer c.leadership.mu.Unlock()
	delete(c.leadership.lengthening, c.session)
}

// Behind returns the longest time that acknowledging a heartbeat took recently.
func (t *Leadership) Behind() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.load.Behind(t.instant())
}
