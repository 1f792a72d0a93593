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
	hasExactTiming      bool
	leadershipChangedAt time.Duration
	leader              string
	// healedPhase lists the healed processes, and healedAt is when they were healed.
	healedPhase history.Phase
	healedAt    time.Duration
	// clockJumpedAt is the time of each process's last wall clock jump. processStateChangedAt is when it
	// last started, exited or paused.
	clockJumpedAt, processStateChangedAt map[string]time.Duration
}

func (t *stabilityTracker) handleEvent(l history.Line) {
	t.trackHealth(l)
	switch e := l.Event.(type) {
	case history.Header:
		t.hasExactTiming = e.Target != history.TargetProcess && e.DriftPercent <= e.MaxDriftPercent
		t.clockJumpedAt, t.processStateChangedAt = map[string]time.Duration{}, map[string]time.Duration{}
	case history.Role:
		t.leadershipChangedAt, t.leader = l.At, e.Node
	case history.Phase:
		if e.Name == history.PhaseHealed {
			t.healedPhase, t.healedAt = e, l.At
		}
	case history.Members:
		t.leadershipChangedAt = l.At
	case history.Process:
		t.processStateChangedAt[e.Name] = l.At
	case history.ClockJump:
		t.clockJumpedAt[e.Name] = l.At
	}
}

// wasStableFor reports whether the client, the leader and a majority have been healthy for the given
// duration. All other members must have been down for that whole time, because a slow node can delay
// the client. After PhaseHealed, they may be partitioned instead.
func (t *stabilityTracker) wasStableFor(client string, now, duration time.Duration) bool {
	since := now - duration
	if !t.hasExactTiming || max(t.leadershipChangedAt, t.clockJumpedAt[client]) > since {
		return false
	}
	if slices.Contains(t.healedPhase.Clients, client) && t.healedAt <= since && !t.hasGrayFailure() {
		return !slices.ContainsFunc(append(t.memberNames(), client), func(name string) bool { return t.processStateChangedAt[name] > since })
	}
	stayedDown := func(node string) bool { return t.isDown(node) && t.processStateChangedAt[node] <= since }
	voters := slices.DeleteFunc(slices.Clone(t.members.Voters), stayedDown)
	return len(voters) > len(t.members.Voters)/2 &&
		t.healthySince(since, append(slices.DeleteFunc(t.memberNames(), stayedDown), client, t.leader)...)
}

// hasGrayFailure reports whether a running node has an impairment other than a partition.
func (t *stabilityTracker) hasGrayFailure() bool {
	for key, until := range t.impairedUntil {
		if until == ongoingImpairmentEnd && key.kind != history.ImpairmentLinkCut &&
			key.affectsAny(t.memberNames()) && !t.isDown(key.machine) && !t.isDown(key.peer) {
			return true
		}
	}
	return false
}
