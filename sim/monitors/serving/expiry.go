package serving

import (
	"maps"
	"slices"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/group/replica"
)

var (
	// A node reports a session's liveness only after a quorum check that started after the heartbeat arrived.
	acknowledgedByTheLeader = newRule("AcknowledgedByTheLeader")
	// A heartbeat result must match the session's replicated state at some point after the heartbeat
	// arrived. A node must not acknowledge a heartbeat while the log marks the session as unresponsive.
	heartbeatsFollowTheLog = newRule("HeartbeatsFollowTheLog")
	// A leader waits at least one TTL after receiving the last acknowledged heartbeat before it proposes
	// an expiry.
	nothingExpiresEarly = newRule("NothingExpiresEarly")
	// Recorded inactivity never exceeds the time since the last acknowledged heartbeat, and is less than the TTL.
	silenceIsTrue = newRule("SilenceIsTrue")
	// A healthy leader that is committing entries expires or updates an unresponsive session within one TTL.
	silentSessionsExpire = newRule("SilentSessionsExpire")
)

// promise records that a leader must keep a session alive for ttl after it last heard from the client.
type promise struct {
	heard instant
	ttl   time.Duration
}

// inheritSessions initializes each session's deadline to its TTL minus its recorded inactivity.
func (l *leadership) inheritSessions(e *engine.Engine) {
	for s := range e.Sessions(0) {
		l.promises[uint64(s.ID)] = &promise{l.now() - s.Unresponsive, s.TTL}
		l.undecided[uint64(s.ID)] = 0
	}
}

// checkDecisions checks that an entry does not expire a session or mark it unresponsive too early.
func (l *leadership) checkDecisions(a *replica.AppliedEntry) {
	for i := range a.Outcome.Events {
		ev := &a.Outcome.Events[i]
		id := uint64(ev.Session)
		if ev.Kind == engine.EventSessionOpened {
			l.promises[id] = &promise{l.committed, l.log.session(id).at(l.applied).ttl}
		}
	}
	for i, command := range a.Entry.Commands {
		if _, rejected := a.Outcome.Results[i].(*engine.Rejected); rejected {
			continue
		}
		switch c := command.(type) {
		case *engine.ExpireSession:
			p := valueOf(l.promises, uint64(c.Session))
			l.require(nothingExpiresEarly, l.committed-p.heard >= p.ttl, "%s proposes to expire session %d after %v, with a TTL of %v",
				l.name, c.Session, l.committed-p.heard, p.ttl)
		case *engine.Unresponsive:
			l.checkSilence(uint64(c.Session))
			l.undecided[uint64(c.Session)] = 0
		}
	}
}

// checkUndecided checks that the leader does not ignore an unresponsive session for longer than its TTL. gap is
// the time since the previous entry. It is capped because the leader may have been stalled or unable to commit.
func (l *leadership) checkUndecided(e *engine.Engine, gap time.Duration) {
	const maxGap, margin = 250 * time.Millisecond, 2 * time.Second
	for _, id := range slices.Sorted(maps.Keys(l.undecided)) {
		s, found := e.Session(engine.SessionID(id)) // a restore resets inactivity without logging it
		if !found || s.State == engine.SessionExpired || s.Unresponsive == 0 || len(l.impaired[l.name]) > 0 {
			delete(l.undecided, id)
			continue
		}
		l.undecided[id] += min(gap, maxGap)
		l.require(silentSessionsExpire, l.undecided[id] <= s.TTL+margin,
			"%s committed entries for %v, but none for unresponsive session %d (TTL %v)", l.name, l.undecided[id], id, s.TTL)
	}
}

func (l *leadership) checkSilence(id uint64) {
	s, passed := l.log.session(id).at(l.applied), l.committed-valueOf(l.promises, id).heard
	l.require(silenceIsTrue, s.silence <= passed, "%s recorded %v without heartbeats for session %d, but only %v elapsed",
		l.name, s.silence, id, passed)
	if s.alive {
		l.require(silenceIsTrue, s.silence < s.ttl, "%s recorded session %d as unresponsive for its full TTL (%v) instead of expiring it",
			l.name, id, s.ttl)
	}
}

// checkHeartbeat checks a heartbeat response that this node generated rather than forwarded.
func (n *node) checkHeartbeat(a arrival, h *lockstepv1.Heartbeat, r *lockstepv1.HeartbeatResult) {
	states := n.log.session(h.GetSession()).since(a.applied)
	once := func(was func(s sessionState) bool, what string) {
		n.require(heartbeatsFollowTheLog, slices.ContainsFunc(states, was), "%s returned %v for session %d, which since index %d %s",
			n.name, r.GetState(), h.GetSession(), a.applied, what)
	}
	switch r.GetState() { //nolint:exhaustive // the other results promise nothing
	case lockstepv1.HeartbeatResult_STATE_ALIVE:
		once(func(s sessionState) bool { return s.silence == 0 }, "has been marked unresponsive")
		once(func(s sessionState) bool { return s.alive && describes(r, s) },
			"has never been alive with this TTL and position of its grants")
		n.acknowledged(a, h.GetSession(), time.Duration(r.GetTtlNs()))
	case lockstepv1.HeartbeatResult_STATE_GONE:
		once(func(s sessionState) bool { return !s.alive }, "has been alive")
	default:
		return
	}
	n.require(acknowledgedByTheLeader, n.ledSince(a.at), "%s returned %v for session %d without a quorum check after the heartbeat arrived",
		n.name, r.GetState(), h.GetSession())
}

func describes(r *lockstepv1.HeartbeatResult, s sessionState) bool {
	return r.GetTtlNs() == int64(s.ttl) && r.GetGraceNs() == int64(s.grace) &&
		position(r.GetLastGrantChange()) == s.grantsChanged
}

// acknowledged extends a session's deadline after the node acknowledges a heartbeat.
func (n *node) acknowledged(a arrival, session uint64, ttl time.Duration) {
	if l := n.leadership(a.term); l != nil && valueOf(l.promises, session).heard < a.at {
		l.promises[session] = &promise{a.at, ttl}
	}
}
