package oracle

import (
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// quiet tracks fault-free periods, during which a client's heartbeats are expected to arrive.
type quiet struct {
	health
	// judged is set if the run uses simulated time and clock drift is within bounds. In that case, only
	// injected faults can delay a process.
	judged bool
	// elected is when the leader or the members last changed.
	elected time.Duration
	leader  string
	// core lists the healed processes, and healed is when they were healed.
	core   history.Phase
	healed time.Duration
	// clockSet is the time of each process's last wall clock jump. lastFate is when it last started,
	// exited or paused.
	clockSet, lastFate map[string]time.Duration
}

func (q *quiet) line(l history.Line) {
	q.health.line(l)
	switch e := l.Event.(type) {
	case history.Header:
		q.judged = e.Target != history.TargetProcess && e.DriftPercent <= e.MaxDriftPercent
		q.clockSet, q.lastFate = map[string]time.Duration{}, map[string]time.Duration{}
	case history.Role:
		q.elected, q.leader = l.At, e.Node
	case history.Phase:
		if e.Name == history.PhaseHealed {
			q.core, q.healed = e, l.At
		}
	case history.Members:
		q.elected = l.At
	case history.Process:
		q.lastFate[e.Name] = l.At
	case history.ClockJump:
		q.clockSet[e.Name] = l.At
	}
}

// around reports whether the client, the leader and a majority have been healthy for the given
// duration. All other members must have been down for that whole time, because a slow node can delay
// the client. After PhaseHealed, they may be partitioned instead.
func (q *quiet) around(client string, now, long time.Duration) bool {
	since := now - long
	if !q.judged || max(q.elected, q.clockSet[client]) > since {
		return false
	}
	if slices.Contains(q.core.Clients, client) && q.healed <= since && !q.gray() {
		return !slices.ContainsFunc(append(q.nodes(), client), func(name string) bool { return q.lastFate[name] > since })
	}
	gone := func(node string) bool { return q.down(node) && q.lastFate[node] <= since }
	voters := slices.DeleteFunc(slices.Clone(q.members.Voters), gone)
	return len(voters) > len(q.members.Voters)/2 && q.sound(since, append(slices.DeleteFunc(q.nodes(), gone), client, q.leader)...)
}

// gray reports whether a running node has an impairment other than a partition.
func (q *quiet) gray() bool {
	for i, until := range q.until {
		if until == forever && i.what != history.Cut && i.among(q.nodes()) && !q.down(i.name) && !q.down(i.to) {
			return true
		}
	}
	return false
}
