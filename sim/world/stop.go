package world

import (
	"errors"
	"time"

	"lockstep/linearizability/history"
	"lockstep/nodes/group/raftwire"
	"lockstep/sim/sandbox"
)

const (
	// shutdownTimeoutMargin is the extra time that a node is given to stop, to allow for slow
	// clocks and scheduling delays.
	shutdownTimeoutMargin = 500 * time.Millisecond
	// logLoadPollInterval is how often to check whether a node that was asked to stop has finished starting.
	logLoadPollInterval = 10 * time.Millisecond
	// maxDelayAfterHeal bounds how long a thread or a write stays delayed after its fault has healed.
	maxDelayAfterHeal = 10 * time.Second
)

var errStillRunning = errors.New("it still runs")

type shutdownState struct {
	startedAt time.Duration
	// leaderTerm is the node's term if it was the leader when shutdown started, or 0.
	leaderTerm uint64
}

// beginShutdown asks the process to stop. The caller holds world.mu.
func (n *nodeMachine) beginShutdown() {
	if n.shutdown != nil {
		return
	}
	w := n.world
	n.shutdown = &shutdownState{startedAt: w.Now()}
	if n.process != nil {
		if raft, _ := n.process.RaftStatus(); raft.State == raftwire.StateLeader {
			n.shutdown.leaderTerm = raft.Term
		}
	}
	w.deps.Recorder.Record(history.LeaderTransfer{OldLeader: n.name})
	go n.cancel(nil)
}

// startShutdownTimer starts the shutdown timer. Like the node's own timeout, it does not include
// the time spent draining the Redis gateway, or loading the log if the node was still starting.
func (n *nodeMachine) startShutdownTimer(sb *sandbox.Sandbox) {
	w := n.world
	w.mu.Lock()
	defer w.mu.Unlock()
	if n.sandbox != sb || n.shutdown == nil || n.process == nil {
		return
	}
	n.shutdown.startedAt = w.Now()
	if status, _ := n.process.RaftStatus(); status == (raftwire.Status{}) { // Raft is not open yet
		time.AfterFunc(logLoadPollInterval, func() { n.startShutdownTimer(sb) }) //nolint:forbidigo // runs in virtual time
		return
	}
	//nolint:forbidigo // runs in virtual time
	time.AfterFunc(w.plan.Settings.StopTimeout+shutdownTimeoutMargin, func() { n.checkShutdown(sb, errStillRunning) })
}

// checkShutdown checks the result of a graceful shutdown, unless the process has crashed.
func (n *nodeMachine) checkShutdown(sb *sandbox.Sandbox, err error) {
	w := n.world
	w.mu.Lock()
	defer w.mu.Unlock()
	if n.sandbox != sb || n.shutdown == nil || n.process == nil {
		return
	}
	elapsed := w.Now() - n.shutdown.startedAt
	if !sb.IsPaused() && !n.hasBadDisk && !n.isPreempted && n.faultEffectsUntil <= n.shutdown.startedAt {
		w.deps.Monitors.CheckShutdown(n.name, elapsed, err)
	}
	// A leader may spend half of the timeout transferring leadership, and its clock may be fast.
	if w.latestTerm() == n.shutdown.leaderTerm && elapsed < w.plan.Settings.StopTimeout*45/100 {
		w.deps.Recorder.Record(history.LeaderTransfer{OldLeader: n.name, Ended: true, Error: "stopped before a new election started"})
	}
}

// latestTerm returns the highest term on any running node. It checks every node because a leader may
// step down on seeing a later term without adopting that term. The caller holds world.mu.
func (w *World) latestTerm() (term uint64) {
	for _, n := range w.nodes {
		if n.process != nil {
			raft, _ := n.process.RaftStatus()
			term = max(term, raft.Term)
		}
	}
	return term
}

func (n *nodeMachine) setImpairment(what string, flag *bool, impaired bool) {
	n.world.mu.Lock()
	defer n.world.mu.Unlock()
	if *flag != impaired {
		*flag = impaired
		n.faultEffectsUntil = n.world.Now() + maxDelayAfterHeal
		n.world.deps.Recorder.Record(history.Impairment{Name: n.name, Type: what, Ended: !impaired})
	}
}
