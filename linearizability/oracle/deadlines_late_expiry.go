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
	// timersBySession contains the live sessions according to the log. Client events may refer to sessions that
	// have already expired.
	timersBySession map[uint64]*unresponsiveTimer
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
	// timeUnderPastLeaders is how long the session was unresponsive under previous leaders, according to the log.
	// timeUnderCurrentLeader is how long it has been unresponsive under the current leader.
	timeUnderPastLeaders, timeUnderCurrentLeader time.Duration
	violationReported                            bool
}

func newLateExpiryChecker(log *history.Log, result *Assessment) *lateExpiryChecker {
	return &lateExpiryChecker{
		Assessment: result, minClockRate: 1 - maxClockDrift(log.Header()),
		hasImpairmentEvents: log.Header().Target != history.TargetProcess, nodes: log.Header().Nodes,
		sessionClients: map[uint64]map[string]bool{}, timersBySession: map[uint64]*unresponsiveTimer{}, grantCounts: map[uint64]int{},
	}
}

func (ec *lateExpiryChecker) handleEvent(l history.Line) {
	switch e := l.Event.(type) {
	case history.Session:
		ec.recordActivity(e.Client, e.Session, e.TTL)
	case history.HeartbeatAck:
		ec.recordActivity(e.Client, e.Session, e.TTL)
	case history.Process:
		ec.handleProcessEvent(l, e)
	case history.Fault:
		if e.Edge == history.FaultHeals && !ec.hasImpairmentEvents {
			ec.resetAllTimers(l.Seq)
		}
	case history.Impairment:
		if e.Ended && !e.CausesElection {
			ec.resetAffectedTimers(l.Seq, e.Name, e.Receiver)
		}
	case history.Entry:
		ec.checkEntry(l, e)
	}
}

// applyRestore removes sessions that have no grants. The remaining sessions restart their TTL and can no
// longer be renewed.
func (ec *lateExpiryChecker) applyRestore(seq uint64, ttls map[uint64]time.Duration) {
	for id, timer := range ec.timersBySession {
		if ec.grantCounts[id] == 0 {
			delete(ec.timersBySession, id)
			continue
		}
		timer.ttl = max(timer.ttl, ttls[id])
		timer.restart(seq)
		clear(ec.sessionClients[id])
	}
}

func (ec *lateExpiryChecker) recordActivity(client string, session uint64, ttl time.Duration) {
	if ec.sessionClients[session] == nil {
		ec.sessionClients[session] = map[string]bool{}
	}
	ec.sessionClients[session][client] = true
	if timer := ec.timersBySession[session]; timer != nil {
		timer.ttl = max(timer.ttl, ttl)
	}
}

func (ec *lateExpiryChecker) handleProcessEvent(l history.Line, e history.Process) {
	switch e.Transition {
	case history.ProcessCrashed, history.ProcessHalted, history.ProcessStopped:
		ec.startTimers(e.Name, l.Seq)
	case history.ProcessStarted, history.ProcessResumed:
		if slices.Contains(ec.nodes, e.Name) {
			ec.resetAllTimers(l.Seq) // it may relay an old heartbeat, or complete a quorum
		}
	case history.ProcessPaused:
	}
}

// startTimers starts the expiry timers for the sessions of a process that has exited.
func (ec *lateExpiryChecker) startTimers(process string, seq uint64) {
	for id, timer := range ec.timersBySession {
		if ec.sessionClients[id][process] {
			ec.sessionClients[id][process] = false
			timer.restart(seq)
		}
	}
}

// resetAffectedTimers resets the timer for sessions whose heartbeats may have been delayed by the
// given machine or link.
func (ec *lateExpiryChecker) resetAffectedTimers(seq uint64, machine, peer string) {
	affectsCluster := impairmentKey{machine: machine, peer: peer}.affectsAny(ec.nodes)
	for id, timer := range ec.timersBySession {
		if _, isSessionClient := ec.sessionClients[id][machine]; isSessionClient || affectsCluster {
			timer.restart(seq)
		}
	}
}

// resetAllTimers resets the expiry timers of all sessions, because a delayed heartbeat may have arrived.
func (ec *lateExpiryChecker) resetAllTimers(seq uint64) {
	for _, timer := range ec.timersBySession {
		timer.restart(seq)
	}
}

func (t *unresponsiveTimer) restart(seq uint64) {
	t.startSeq, t.timeUnderPastLeaders, t.timeUnderCurrentLeader = seq, 0, 0
}

// loggingInterval returns the granularity at which unresponsive time is logged.
func (t *unresponsiveTimer) loggingInterval() time.Duration { return max(t.ttl/4, time.Second) }

func (ec *lateExpiryChecker) isAbandoned(id uint64) bool {
	for _, isRunning := range ec.sessionClients[id] {
		if isRunning {
			return false
		}
	}
	return true
}

func (ec *lateExpiryChecker) checkEntry(l history.Line, e history.Entry) {
	if e.Term != ec.term {
		ec.term = e.Term
		for _, timer := range ec.timersBySession {
			logged := max(timer.timeUnderCurrentLeader-time.Second, 0) / timer.loggingInterval() * timer.loggingInterval()
			timer.timeUnderPastLeaders += logged
			timer.timeUnderCurrentLeader = 0
		}
	} else {
		ec.advanceTimers(l.At - ec.lastEntryAt)
	}
	ec.lastEntryAt, ec.lastEntrySeq = l.At, l.Seq
	for _, c := range e.Changes {
		switch c.Kind { //nolint:exhaustive // the other changes do not affect session expiry
		case history.ChangeSessionOpened:
			ec.timersBySession[c.Session] = new(unresponsiveTimer)
		case history.ChangeSessionExpired, history.ChangeSessionEnded:
			delete(ec.timersBySession, c.Session)
		case history.ChangeGranted:
			ec.grantCounts[c.Session]++
		case history.ChangeGrantEnded:
			ec.grantCounts[c.Session]--
		case history.ChangeSessionAlive:
			if timer := ec.timersBySession[c.Session]; timer != nil {
				timer.restart(l.Seq)
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(ec.timersBySession)) {
		ec.checkNotOverdue(l, id, ec.timersBySession[id])
	}
}

// advanceTimers adds d to the time for which the current leader has seen each session as unresponsive. Long
// intervals are capped because the leader itself may have been paused.
func (ec *lateExpiryChecker) advanceTimers(d time.Duration) {
	for _, timer := range ec.timersBySession {
		timer.timeUnderCurrentLeader += min(d, timer.loggingInterval())
	}
}

func (ec *lateExpiryChecker) checkNotOverdue(l history.Line, id uint64, timer *unresponsiveTimer) {
	if timer.startSeq == 0 || timer.ttl == 0 || timer.violationReported || !ec.isAbandoned(id) {
		return
	}
	ec.countCheck()
	unresponsive := time.Duration(float64(timer.timeUnderPastLeaders+timer.timeUnderCurrentLeader) * ec.minClockRate)
	if unresponsive > timer.ttl+timer.loggingInterval()+lateExpiryMargin {
		timer.violationReported = true
		ec.reportViolation([]uint64{timer.startSeq, l.Seq},
			"session %d with a TTL of %v has not expired, although leaders have received no heartbeat from its dead client for %v",
			id, timer.ttl, unresponsive)
	}
}
