package oracle

import (
	"maps"
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// silenceMargin is how long an unresponsive session may outlive its TTL. It covers the leader's check
// interval and the time to commit the expiry.
const silenceMargin = 3 * time.Second

// silences checks that dead clients' sessions eventually expire, even across leader changes. A new
// leader inherits only the unresponsive time recorded in the log, which advances in steps of TTL/4 (at
// least one second).
type silences struct {
	*Assessment
	// slowest is the rate of the slowest clock.
	slowest float64
	// exact is set if the history includes Impairment events.
	exact bool
	nodes []string
	// owners lists the processes that have used each session, and whether they are still running.
	owners map[uint64]map[string]bool
	// sessions contains the live sessions according to the log. Client events may refer to sessions that
	// have already expired.
	sessions map[uint64]*silent
	// grants counts the grants of each session.
	grants map[uint64]int
	// These fields describe the most recent entry from the current leader.
	term    uint64
	lastAt  time.Duration
	lastSeq uint64
}

// silent tracks how long a session has been unresponsive. ttl is 0 until a client reports it.
type silent struct {
	since uint64
	ttl   time.Duration
	// recorded is how long the session was unresponsive under previous leaders, according to the log. observed is how long it has been
	// unresponsive under the current leader.
	recorded, observed time.Duration
	told               bool
}

func newSilences(log *history.Log, v *Assessment) *silences {
	return &silences{
		Assessment: v, slowest: 1 - drift(log.Header()), exact: log.Header().Target != history.TargetProcess, nodes: log.Header().Nodes,
		owners: map[uint64]map[string]bool{}, sessions: map[uint64]*silent{}, grants: map[uint64]int{},
	}
}

func (s *silences) line(l history.Line) {
	switch e := l.Event.(type) {
	case history.Session:
		s.recordActivity(e.Client, e.Session, e.TTL)
	case history.HeartbeatAck:
		s.recordActivity(e.Client, e.Session, e.TTL)
	case history.Process:
		s.process(l, e)
	case history.Fault:
		if e.Edge == history.FaultHeals && !s.exact {
			s.disturbed(l.Seq)
		}
	case history.Impairment:
		if e.Ended && !e.CausesElection {
			s.recovered(l.Seq, e.Name, e.Receiver)
		}
	case history.Entry:
		s.entry(l, e)
	}
}

// epoch removes sessions that have no grants. The remaining sessions restart their TTL and can no
// longer be renewed.
func (s *silences) epoch(seq uint64, ttls map[uint64]time.Duration) {
	for id, x := range s.sessions {
		if s.grants[id] == 0 {
			delete(s.sessions, id)
			continue
		}
		x.ttl = max(x.ttl, ttls[id])
		x.restart(seq)
		clear(s.owners[id])
	}
}

func (s *silences) recordActivity(client string, session uint64, ttl time.Duration) {
	if s.owners[session] == nil {
		s.owners[session] = map[string]bool{}
	}
	s.owners[session][client] = true
	if x := s.sessions[session]; x != nil {
		x.ttl = max(x.ttl, ttl)
	}
}

func (s *silences) process(l history.Line, e history.Process) {
	switch e.Transition {
	case history.ProcessCrashed, history.ProcessHalted, history.ProcessStopped:
		s.begin(e.Name, l.Seq)
	case history.ProcessStarted, history.ProcessResumed:
		if slices.Contains(s.nodes, e.Name) {
			s.disturbed(l.Seq) // it may relay an old heartbeat, or complete a quorum
		}
	case history.ProcessPaused:
	}
}

// begin starts the expiry timers for the sessions of a process that has exited.
func (s *silences) begin(name string, seq uint64) {
	for id, x := range s.sessions {
		if s.owners[id][name] {
			s.owners[id][name] = false
			x.restart(seq)
		}
	}
}

// recovered resets the timer for sessions whose heartbeats may have been delayed by the given machine or link.
func (s *silences) recovered(seq uint64, name, to string) {
	ofNodes := impairment{name: name, to: to}.among(s.nodes)
	for id, x := range s.sessions {
		if _, used := s.owners[id][name]; used || ofNodes {
			x.restart(seq)
		}
	}
}

// disturbed resets the expiry timers of all sessions, because a delayed heartbeat may have arrived.
func (s *silences) disturbed(seq uint64) {
	for _, x := range s.sessions {
		x.restart(seq)
	}
}

func (x *silent) restart(seq uint64) { x.since, x.recorded, x.observed = seq, 0, 0 }

// quarter returns the granularity at which unresponsive time is logged.
func (x *silent) quarter() time.Duration { return max(x.ttl/4, time.Second) }

func (s *silences) abandoned(id uint64) bool {
	for _, runs := range s.owners[id] {
		if runs {
			return false
		}
	}
	return true
}

func (s *silences) entry(l history.Line, e history.Entry) {
	if e.Term != s.term {
		s.term = e.Term
		for _, x := range s.sessions {
			whole := max(x.observed-time.Second, 0) / x.quarter() * x.quarter()
			x.recorded += whole
			x.observed = 0
		}
	} else {
		s.passed(l.At - s.lastAt)
	}
	s.lastAt, s.lastSeq = l.At, l.Seq
	for _, c := range e.Changes {
		switch c.Kind { //nolint:exhaustive // the other changes do not affect session expiry
		case history.ChangeSessionOpened:
			s.sessions[c.Session] = new(silent)
		case history.ChangeSessionExpired, history.ChangeSessionEnded:
			delete(s.sessions, c.Session)
		case history.ChangeGranted:
			s.grants[c.Session]++
		case history.ChangeGrantEnded:
			s.grants[c.Session]--
		case history.ChangeSessionAlive:
			if x := s.sessions[c.Session]; x != nil {
				x.restart(l.Seq)
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(s.sessions)) {
		s.mustHaveExpired(l, id, s.sessions[id])
	}
}

// passed adds d to the time for which the current leader has seen each session as unresponsive. Long
// intervals are capped because the leader itself may have been paused.
func (s *silences) passed(d time.Duration) {
	for _, x := range s.sessions {
		x.observed += min(d, x.quarter())
	}
}

func (s *silences) mustHaveExpired(l history.Line, id uint64, x *silent) {
	if x.since == 0 || x.ttl == 0 || x.told || !s.abandoned(id) {
		return
	}
	s.checked()
	silence := time.Duration(float64(x.recorded+x.observed) * s.slowest)
	if silence > x.ttl+x.quarter()+silenceMargin {
		x.told = true
		s.broke([]uint64{x.since, l.Seq},
			"session %d with a TTL of %v has not expired, although leaders have received no heartbeat from its dead client for %v",
			id, x.ttl, silence)
	}
}
