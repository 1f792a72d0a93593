package world

import (
	"errors"
	"time"

	"lockstep/linearizability/history"
	"lockstep/nodes/group/raftwire"
	"lockstep/sim/sandbox"
)

const (
	// stopMargin is the extra time that a node is given to stop, to allow for slow clocks and scheduling delays.
	stopMargin = 500 * time.Millisecond
	// longestDelay bounds how long a thread or a write stays delayed after its fault has healed.
	longestDelay = 10 * time.Second
)

var errStillRuns = errors.New("it still runs")

// cleanStop is a graceful shutdown in progress.
type cleanStop struct {
	began time.Duration
	// term is the node's term if it was the leader when shutdown started, or 0.
	term uint64
}

// beginStop asks the process to stop. The caller holds world.mu.
func (n *node) beginStop() {
	if n.stopping != nil {
		return
	}
	w := n.world
	n.stopping = &cleanStop{began: w.Now()}
	if n.process != nil {
		if raft, _ := n.process.RaftStatus(); raft.State == raftwire.StateLeader {
			n.stopping.term = raft.Term
		}
	}
	w.deps.Record.Record(history.LeaderTransfer{OldLeader: n.name})
	go n.stop(nil)
}

// timeStop starts the shutdown timer. Time spent draining the Redis gateway is not included.
func (n *node) timeStop(g *sandbox.Sandbox) {
	w := n.world
	w.mu.Lock()
	defer w.mu.Unlock()
	if n.gate != g || n.stopping == nil {
		return
	}
	n.stopping.began = w.Now()
	//nolint:forbidigo // runs in virtual time
	time.AfterFunc(w.plan.Settings.StopTimeout+stopMargin, func() { n.checkStop(g, errStillRuns) })
}

// checkStop checks the result of a graceful shutdown, unless the process has crashed.
func (n *node) checkStop(g *sandbox.Sandbox, err error) {
	w := n.world
	w.mu.Lock()
	defer w.mu.Unlock()
	if n.gate != g || n.stopping == nil || n.process == nil {
		return
	}
	took := w.Now() - n.stopping.began
	if !g.Paused() && !n.badDisk && !n.preempted && n.delayedUntil <= n.stopping.began {
		w.deps.Monitors.Stopped(n.name, took, err)
	}
	// A leader may spend half of the timeout transferring leadership, and its clock may be fast.
	if w.latestTerm() == n.stopping.term && took < w.plan.Settings.StopTimeout*45/100 {
		w.deps.Record.Record(history.LeaderTransfer{OldLeader: n.name, Ended: true, Error: "stopped before a new election started"})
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

// impair sets or clears one of the node's fault flags.
func (n *node) impair(what string, flag *bool, impaired bool) {
	n.world.mu.Lock()
	defer n.world.mu.Unlock()
	if *flag != impaired {
		*flag = impaired
		n.delayedUntil = n.world.Now() + longestDelay
		n.world.deps.Record.Record(history.Impairment{Name: n.name, Type: what, Ended: !impaired})
	}
}
