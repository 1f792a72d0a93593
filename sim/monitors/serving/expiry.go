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
	ruleCurrentLeaderAcksHeartbeats = newRule("CurrentLeaderAcksHeartbeats")
	// A heartbeat result must match the session's replicated state at some point after the heartbeat
	// arrived. A node must not acknowledge a heartbeat while the log marks the session as unresponsive.
	ruleHeartbeatResultsMatchLog = newRule("HeartbeatResultsMatchLog")
	// A leader waits at least one TTL after receiving the last acknowledged heartbeat before it proposes
	// an expiry.
	ruleNoExpiryBeforeTTL = newRule("NoExpiryBeforeTTL")
	// Recorded inactivity never exceeds the time since the last acknowledged heartbeat, and is less than the TTL.
	ruleUnresponsiveTimeIsAccurate = newRule("UnresponsiveTimeIsAccurate")
	// A healthy leader that is committing entries expires or updates an unresponsive session within one TTL.
	ruleUnresponsiveSessionsExpire = newRule("UnresponsiveSessionsExpire")
)

// sessionDeadline records that a leader must keep a session alive for ttl after its last contact with
// the client.
type sessionDeadline struct {
	lastContact bootTime
	ttl         time.Duration
}

// initSessionDeadlines initializes each session's deadline to its TTL minus its recorded inactivity.
func (l *leaderTerm) initSessionDeadlines(e *engine.Engine) {
	for s := range e.Sessions(0) {
		l.sessionDeadlines[uint64(s.ID)] = &sessionDeadline{l.now() - s.Unresponsive, s.TTL}
		l.timeSinceUnresponsiveEntry[uint64(s.ID)] = 0
	}
}

// checkExpiryCommands checks that an entry does not expire a session or mark it unresponsive too early.
func (l *leaderTerm) checkExpiryCommands(a *replica.AppliedEntry) {
	for i := range a.Outcome.Events {
		ev := &a.Outcome.Events[i]
		id := uint64(ev.Session)
		if ev.Kind == engine.EventSessionOpened {
			l.sessionDeadlines[id] = &sessionDeadline{l.lastCommitProposedAt, l.log.getOrCreateSession(id).stateAt(l.appliedIndex).ttl}
		}
	}
	for i, command := range a.Entry.Commands {
		if _, rejected := a.Outcome.Results[i].(*engine.Rejected); rejected {
			continue
		}
		switch c := command.(type) {
		case *engine.ExpireSession:
			p := getOrCreate(l.sessionDeadlines, uint64(c.Session))
			l.require(ruleNoExpiryBeforeTTL, l.lastCommitProposedAt-p.lastContact >= p.ttl,
				"%s proposes to expire session %d after %v, with a TTL of %v",
				l.name, c.Session, l.lastCommitProposedAt-p.lastContact, p.ttl)
		case *engine.Unresponsive:
			l.checkUnresponsiveTime(uint64(c.Session))
			l.timeSinceUnresponsiveEntry[uint64(c.Session)] = 0
		}
	}
}

// checkOverdueExpiries checks that the leader does not ignore an unresponsive session for longer
// than its TTL. gap is the time since the previous entry. It is capped because the leader may have
// been stalled or unable to commit.
func (l *leaderTerm) checkOverdueExpiries(e *engine.Engine, gap time.Duration) {
	const maxGap, margin = 250 * time.Millisecond, 2 * time.Second
	for _, id := range slices.Sorted(maps.Keys(l.timeSinceUnresponsiveEntry)) {
		s, found := e.Session(engine.SessionID(id)) // a restore resets inactivity without logging it
		if !found || s.State == engine.SessionExpired || s.Unresponsive == 0 || len(l.faultsByMachine[l.name]) > 0 {
			delete(l.timeSinceUnresponsiveEntry, id)
			continue
		}
		l.timeSinceUnresponsiveEntry[id] += min(gap, maxGap)
		l.require(ruleUnresponsiveSessionsExpire, l.timeSinceUnresponsiveEntry[id] <= s.TTL+margin,
			"%s committed entries for %v, but none for unresponsive session %d (TTL %v)", l.name, l.timeSinceUnresponsiveEntry[id], id, s.TTL)
	}
}

func (l *leaderTerm) checkUnresponsiveTime(id uint64) {
	s, elapsed := l.log.getOrCreateSession(id).stateAt(l.appliedIndex), l.lastCommitProposedAt-getOrCreate(l.sessionDeadlines, id).lastContact
	l.require(ruleUnresponsiveTimeIsAccurate, s.unresponsiveTime <= elapsed,
		"%s recorded %v without heartbeats for session %d, but only %v elapsed",
		l.name, s.unresponsiveTime, id, elapsed)
	if s.isAlive {
		l.require(ruleUnresponsiveTimeIsAccurate, s.unresponsiveTime < s.ttl,
			"%s recorded session %d as unresponsive for its full TTL (%v) instead of expiring it",
			l.name, id, s.ttl)
	}
}

// checkHeartbeatResult checks a heartbeat response that this node generated rather than forwarded.
func (n *nodeMonitor) checkHeartbeatResult(a requestArrival, h *lockstepv1.Heartbeat, r *lockstepv1.HeartbeatResult) {
	states := n.log.getOrCreateSession(h.GetSession()).statesSince(a.appliedIndex)
	requireSomeState := func(matches func(s sessionState) bool, problem string) {
		n.require(ruleHeartbeatResultsMatchLog, slices.ContainsFunc(states, matches), "%s returned %v for session %d, which since index %d %s",
			n.name, r.GetState(), h.GetSession(), a.appliedIndex, problem)
	}
	switch r.GetState() { //nolint:exhaustive // the other results promise nothing
	case lockstepv1.HeartbeatResult_STATE_ALIVE:
		requireSomeState(func(s sessionState) bool { return s.unresponsiveTime == 0 }, "has been marked unresponsive")
		requireSomeState(func(s sessionState) bool { return s.isAlive && heartbeatMatchesState(r, s) },
			"has never been alive with this TTL and position of its grants")
		n.recordHeartbeatAck(a, h.GetSession(), time.Duration(r.GetTtlNs()))
	case lockstepv1.HeartbeatResult_STATE_GONE:
		requireSomeState(func(s sessionState) bool { return !s.isAlive }, "has been alive")
	default:
		return
	}
	n.require(ruleCurrentLeaderAcksHeartbeats, n.isLeaderConfirmedSince(a.arrivedAt),
		"%s returned %v for session %d without a quorum check after the heartbeat arrived",
		n.name, r.GetState(), h.GetSession())
}

func heartbeatMatchesState(r *lockstepv1.HeartbeatResult, s sessionState) bool {
	return r.GetTtlNs() == int64(s.ttl) && r.GetGraceNs() == int64(s.gracePeriod) &&
		toEnginePosition(r.GetLastGrantChange()) == s.grantsChangedAt
}

// recordHeartbeatAck extends a session's deadline after the node acknowledges a heartbeat.
func (n *nodeMonitor) recordHeartbeatAck(a requestArrival, session uint64, ttl time.Duration) {
	if l := n.findLeaderTerm(a.term); l != nil && getOrCreate(l.sessionDeadlines, session).lastContact < a.arrivedAt {
		l.sessionDeadlines[session] = &sessionDeadline{a.arrivedAt, ttl}
	}
}
