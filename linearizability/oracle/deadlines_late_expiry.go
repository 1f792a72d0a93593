package oracle

import (
	"maps"
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// lateExpiryMargin is how long an unresponsive session may outlive its TTL. It covers the leader's check
// interval and the time to commit the expiry.
const lateExpiryMargin = 3 * time.Second

// lateExpiryChecker checks that dead clients' sessions eventually expire, even across leader changes. A new
// leader inherits only the unresponsive time recorded in the log, which advances in steps of TTL/4 (at
// least one second).
type lateExpiryChecker struct {
	*Assessment
	minClockRate        float64
	hasImpairmentEvents bool
	nodes               []string
	// sessionClients lists the processes that have used each session, and whether they are still running.
	sessionClients map[uint64]map[string]bool
	// sessions contains the live sessions according to the log. Client events may refer to sessions that
	// have already expired.
	sessions map[uint64]*unresponsiveTimer
	// grantCounts is keyed by session.
	grantCounts map[uint64]int
	// These fields describe the most recent entry from the current leader.
	term         uint64
	lastEntryAt  time.Duration
	lastEntrySeq uint64
}

// unresponsiveTimer tracks how long a session has been unresponsive. ttl is 0 until a client reports it.
type unresponsiveTimer struct {
	startSeq uint64
	ttl      time.Duration
	// previousLeadersTime is how long the session was unresponsive under previous leaders, according to the log.
	// currentLeaderTime is how long it has been unresponsive under the current leader.
	previousLeadersTime, currentLeaderTime time.Duration
	violationReported                      bool
}

func newLateExpiryChecker(log *history.Log, result *Assessment) *lateExpiryChecker {
	return &lateExpiryChecker{
		Assessment: result, minClockRate: 1 - maxClockDrift(log.Header()), hasImpairmentEvents: log.Header().Target != history.TargetProcess, nodes: log.Header().Nodes,
		sessionClients: map[uint64]map[string]bool{}, sessions: map[uint64]*unresponsiveTimer{}, grantCounts: map[uint64]int{},
	}
}

func (s *lateExpiryChecker) handleEvent(l history.Line) {
	switch e := l.Event.(type) {
	case history.Session:
		s.recordActivity(e.Client, e.Session, e.TTL)
	case history.HeartbeatAck:
		s.recordActivity(e.Client, e.Session, e.TTL)
	case history.Process:
		s.handleProcessEvent(l, e)
	case history.Fault:
		if e.Edge == history.FaultHeals && !s.hasImpairmentEvents {
			s.resetAllTimers(l.Seq)
		}
	case history.Impairment:
		if e.Ended && !e.CausesElection {
			s.resetAffectedTimers(l.Seq, e.Name, e.Receiver)
		}
	case history.Entry:
		s.checkEntry(l, e)
	}
}

// applyRestore removes sessions that have no grants. The remaining sessions restart their TTL and can no
// longer be renewed.
func (s *lateExpiryChecker) applyRestore(seq uint64, ttls map[uint64]time.Duration) {
	for id, timer := range s.sessions {
		if s.grantCounts[id] == 0 {
			delete(s.sessions, id)
			continue
		}
		timer.ttl = max(timer.ttl, ttls[id])
		timer.restart(seq)
		clear(s.sessionClients[id])
	}
}

func (s *lateExpiryChecker) recordActivity(client string, session uint64, ttl time.Duration) {
	if s.sessionClients[session] == nil {
		s.sessionClients[session] = map[string]bool{}
	}
	s.sessionClients[session][client] = true
	if timer := s.sessions[session]; timer != nil {
		timer.ttl = max(timer.ttl, ttl)
	}
}

func (s *lateExpiryChecker) handleProcessEvent(l history.Line, e history.Process) {
	switch e.Transition {
	case history.ProcessCrashed, history.ProcessHalted, history.ProcessStopped:
		s.startTimers(e.Name, l.Seq)
	case history.ProcessStarted, history.ProcessResumed:
		if slices.Contains(s.nodes, e.Name) {
			s.resetAllTimers(l.Seq) // it may relay an old heartbeat, or complete a quorum
		}
	case history.ProcessPaused:
	}
}

// startTimers starts the expiry timers for the sessions of a process that has exited.
func (s *lateExpiryChecker) startTimers(process string, seq uint64) {
	for id, timer := range s.sessions {
		if s.sessionClients[id][process] {
			s.sessionClients[id][process] = false
			timer.restart(seq)
		}
	}
}

// resetAffectedTimers resets the timer for sessions whose heartbeats may have been delayed by the given machine or link.
func (s *lateExpiryChecker) resetAffectedTimers(seq uint64, machine, peer string) {
	affectsCluster := impairmentKey{machine: machine, peer: peer}.affectsAny(s.nodes)
	for id, timer := range s.sessions {
		if _, isSessionClient := s.sessionClients[id][machine]; isSessionClient || affectsCluster {
			timer.restart(seq)
		}
	}
}

// resetAllTimers resets the expiry timers of all sessions, because a delayed heartbeat may have arrived.
func (s *lateExpiryChecker) resetAllTimers(seq uint64) {
	for _, timer := range s.sessions {
		timer.restart(seq)
	}
}

func (x *unresponsiveTimer) restart(seq uint64) {
	x.startSeq, x.previousLeadersTime, x.currentLeaderTime = seq, 0, 0
}

// loggingInterval returns the granularity at which unresponsive time is logged.
func (x *unresponsiveTimer) loggingInterval() time.Duration { return max(x.ttl/4, time.Second) }

func (s *lateExpiryChecker) isAbandoned(id uint64) bool {
	for _, isRunning := range s.sessionClients[id] {
		if isRunning {
			return false
		}
	}
	return true
}

func (s *lateExpiryChecker) checkEntry(l history.Line, e history.Entry) {
	if e.Term != s.term {
		s.term = e.Term
		for _, timer := range s.sessions {
			logged := max(timer.currentLeaderTime-time.Second, 0) / timer.loggingInterval() * timer.loggingInterval()
			timer.previousLeadersTime += logged
			timer.currentLeaderTime = 0
		}
	} else {
		s.advanceTimers(l.At - s.lastEntryAt)
	}
	s.lastEntryAt, s.lastEntrySeq = l.At, l.Seq
	for _, c := range e.Changes {
		switch c.Kind { //nolint:exhaustive // the other changes do not affect session expiry
		case history.ChangeSessionOpened:
			s.sessions[c.Session] = new(unresponsiveTimer)
		case history.ChangeSessionExpired, history.ChangeSessionEnded:
			delete(s.sessions, c.Session)
		case history.ChangeGranted:
			s.grantCounts[c.Session]++
		case history.ChangeGrantEnded:
			s.grantCounts[c.Session]--
		case history.ChangeSessionAlive:
			if timer := s.sessions[c.Session]; timer != nil {
				timer.restart(l.Seq)
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(s.sessions)) {
		s.checkNotOverdue(l, id, s.sessions[id])
	}
}

// advanceTimers adds d to the time for which the current leader has seen each session as unresponsive. Long
// intervals are capped because the leader itself may have been paused.
func (s *lateExpiryChecker) advanceTimers(d time.Duration) {
	for _, timer := range s.sessions {
		timer.currentLeaderTime += min(d, timer.loggingInterval())
	}
}

func (s *lateExpiryChecker) checkNotOverdue(l history.Line, id uint64, timer *unresponsiveTimer) {
	if timer.startSeq == 0 || timer.ttl == 0 || timer.violationReported || !s.isAbandoned(id) {
		return
	}
	s.countCheck()
	unresponsive := time.Duration(float64(timer.previousLeadersTime+timer.currentLeaderTime) * s.minClockRate)
	if unresponsive > timer.ttl+timer.loggingInterval()+lateExpiryMargin {
		timer.violationReported = true
		s.reportViolation([]uint64{timer.startSeq, l.Seq},
			"session %d with a TTL of %v has not expired, although leaders have received no heartbeat from its dead client for %v",
			id, timer.ttl, unresponsive)
	}
}
