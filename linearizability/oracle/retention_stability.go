package oracle

import (
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// stabilityTracker tracks fault-free periods, during which a client's heartbeats are expected to arrive.
type stabilityTracker struct {
	healthTracker
	// hasExactTiming is set if the run uses simulated time and clock drift is within bounds. In that case, only
	// injected faults can delay a process.
	hasExactTiming bool
	// leadershipChangedAt is when the leader or the members last changed.
	leadershipChangedAt time.Duration
	leader              string
	// healedPhase lists the healed processes, and healedAt is when they were healed.
	healedPhase history.Phase
	healedAt    time.Duration
	// clockJumpedAt is the time of each process's last wall clock jump. processStateChangedAt is when it
	// last started, exited or paused.
	clockJumpedAt, processStateChangedAt map[string]time.Duration
}

func (q *stabilityTracker) handleEvent(l history.Line) {
	q.healthTracker.trackHealth(l)
	switch e := l.Event.(type) {
	case history.Header:
		q.hasExactTiming = e.Target != history.TargetProcess && e.DriftPercent <= e.MaxDriftPercent
		q.clockJumpedAt, q.processStateChangedAt = map[string]time.Duration{}, map[string]time.Duration{}
	case history.Role:
		q.leadershipChangedAt, q.leader = l.At, e.Node
	case history.Phase:
		if e.Name == history.PhaseHealed {
			q.healedPhase, q.healedAt = e, l.At
		}
	case history.Members:
		q.leadershipChangedAt = l.At
	case history.Process:
		q.processStateChangedAt[e.Name] = l.At
	case history.ClockJump:
		q.clockJumpedAt[e.Name] = l.At
	}
}

// wasStableFor reports whether the client, the leader and a majority have been healthy for the given
// duration. All other members must have been down for that whole time, because a slow node can delay
// the client. After PhaseHealed, they may be partitioned instead.
func (q *stabilityTracker) wasStableFor(client string, now, duration time.Duration) bool {
	since := now - duration
	if !q.hasExactTiming || max(q.leadershipChangedAt, q.clockJumpedAt[client]) > since {
		return false
	}
	if slices.Contains(q.healedPhase.Clients, client) && q.healedAt <= since && !q.hasGrayFailure() {
		return !slices.ContainsFunc(append(q.memberNames(), client), func(name string) bool { return q.processStateChangedAt[name] > since })
	}
	stayedDown := func(node string) bool { return q.isDown(node) && q.processStateChangedAt[node] <= since }
	voters := slices.DeleteFunc(slices.Clone(q.members.Voters), stayedDown)
	return len(voters) > len(q.members.Voters)/2 && q.healthySince(since, append(slices.DeleteFunc(q.memberNames(), stayedDown), client, q.leader)...)
}

// hasGrayFailure reports whether a running node has an impairment other than a partition.
func (q *stabilityTracker) hasGrayFailure() bool {
	for key, until := range q.impairedUntil {
		if until == ongoingImpairmentEnd && key.kind != history.ImpairmentLinkCut && key.affectsAny(q.memberNames()) && !q.isDown(key.machine) && !q.isDown(key.peer) {
			return true
		}
	}
	return false
}
