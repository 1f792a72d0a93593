//go:build unix

package process

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"lockstep/api/capacity"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/chaos/nemesis"
	"lockstep/chaos/process/agent"
	"lockstep/internal/localcluster"
	"lockstep/linearizability/history"
)

const (
	firstLeaderTimeout = time.Minute
	// settlePollInterval is how often to check whether the run has settled.
	settlePollInterval = 200 * time.Millisecond
	// progressInterval is how often progress is printed.
	progressInterval = 10 * time.Second
	// shutdownTimeout is how long to wait for the nodes to shut down.
	shutdownTimeout = 15 * time.Second
)

// RunResult is the result of a run.
type RunResult struct {
	nemesis.Outcome
	// History is the history of the whole run.
	History *history.Log
	// EntryComparisonCount counts cross-node comparisons of applied entries. EntryMismatches describes
	// those that failed.
	EntryComparisonCount uint64
	EntryMismatches      []string
	// UnexpectedExits lists process exits that are not explained by a fault or by documented behavior.
	UnexpectedExits []string
}

// Run starts the cluster, injects the faults, heals the core and shuts down. An error indicates a
// broken run, in which case the history is incomplete.
func (w *Cluster) Run(ctx context.Context) (RunResult, error) {
	pollCtx, stopPolling := context.WithCancel(context.WithoutCancel(ctx))
	var pollers sync.WaitGroup
	for _, n := range w.nodes {
		pollers.Go(func() { w.pollStatus(pollCtx, n) })
	}
	outcome, err := w.startAndRunNemesis(ctx)
	result := RunResult{Outcome: outcome}
	stopPolling()
	pollers.Wait()
	result.VirtualTime = w.Now()
	w.stopAll()
	w.Close()
	w.mu.Lock()
	result.UnexpectedExits = w.unexpectedExits
	w.mu.Unlock()
	return result, errors.Join(err, w.firstHarnessErr(), w.assembleHistory(&result))
}

func (w *Cluster) startAndRunNemesis(ctx context.Context) (nemesis.Outcome, error) {
	if err := w.startNodesAndClients(ctx); err != nil {
		return nemesis.Outcome{}, err
	}
	progressCtx, stopProgress := context.WithCancel(ctx)
	defer stopProgress()
	w.supervisors.Go(func() { w.reportProgress(progressCtx) })
	return nemesis.New(w.plan, w, w.parentEvents).Run(ctx, w.waitUntilSettled)
}

func (w *Cluster) startNodesAndClients(ctx context.Context) error {
	for _, n := range w.nodes {
		if err := w.StartNode(n.name); err != nil {
			return err
		}
	}
	if err := w.initCluster(ctx); err != nil {
		return fmt.Errorf("%w: %w", nemesis.ErrNoInitialLeader, err)
	}
	for pollsLeft := firstLeaderTimeout / settlePollInterval; w.Leader() == ""; pollsLeft-- {
		if pollsLeft == 0 || w.hadUnexpectedExit() {
			return nemesis.ErrNoInitialLeader
		}
		if err := w.WaitUntil(ctx, w.Now()+settlePollInterval); err != nil {
			return err
		}
	}
	fmt.Fprintf(w.cfg.ProgressWriter, "%6.1fs  started %d nodes (leader: %s)\n", w.Now().Seconds(), len(w.nodes), w.Leader())
	for _, c := range w.clients {
		if err := w.StartClient(c.name); err != nil {
			return err
		}
	}
	return nil
}

// hadUnexpectedExit reports whether any process has exited unexpectedly.
func (w *Cluster) hadUnexpectedExit() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.unexpectedExits) > 0
}

// waitUntilSettled waits up to LivenessTimeout for the core clients to finish, the core nodes to catch up, and other
// clients' state to be cleaned up. It counts polls instead of elapsed time, so that a busy machine
// does not cause a false liveness failure.
func (w *Cluster) waitUntilSettled(ctx context.Context, outcome *nemesis.Outcome) error {
	w.mu.Lock()
	w.faultsHealed = true
	for _, c := range w.clients {
		c.sendMessage(agent.ParentMessage{FaultsHealed: true})
	}
	w.mu.Unlock()
	fmt.Fprintf(w.cfg.ProgressWriter, "%6.1fs  healed: %v\n", w.Now().Seconds(), outcome.HealedSet)
	for pollsLeft := w.plan.Settings.LivenessTimeout / settlePollInterval; ; pollsLeft-- {
		w.updateUnfinishedWork(outcome)
		if outcome.IsSettled() || pollsLeft <= 0 {
			return nil
		}
		if err := w.WaitUntil(ctx, w.Now()+settlePollInterval); err != nil {
			return err
		}
	}
}

// updateUnfinishedWork records any unfinished work in outcome.
func (w *Cluster) updateUnfinishedWork(outcome *nemesis.Outcome) {
	unfinished, anyRunning := outcome.HealedSet.UnfinishedClients(w.Clients())
	outcome.UnfinishedClients, outcome.RemainingState = unfinished, history.RemainingCounts{}
	nodes := w.Nodes()
	var maxApplied uint64
	for _, n := range nodes {
		maxApplied = max(maxApplied, n.AppliedIndex)
	}
	outcome.LaggingNodes = outcome.HealedSet.LaggingNodes(nodes, maxApplied, w.Leader(), w.relay.IsPartitioned)
	w.mu.Lock()
	defer w.mu.Unlock()
	leader := w.findLeaderLocked()
	if leader == nil {
		// Leftover state cannot be checked without the leader's status, so keep waiting.
		outcome.LaggingNodes = append(outcome.LaggingNodes, "the leader")
		return
	}
	if !anyRunning {
		status := leader.lastStatus.status
		// Values are expected to outlive their clients.
		outcome.RemainingState = history.RemainingCounts{Sessions: status.GetSessions(), Locks: countLockRecords(status) - status.GetValues(), Waiters: status.GetWaiters()}
	}
}

// countLockRecords returns the number of lock records. Unlike Status.locks, it includes the records of
// ancestors, which can also leak. The capacity report may be slightly out of date.
func countLockRecords(s *lockstepv1.Status) uint64 {
	for _, c := range s.GetCapacity() {
		if c.GetName() == capacity.Locks.Name {
			return max(c.GetUsed(), s.GetLocks())
		}
	}
	return s.GetLocks()
}

// reportProgress prints a status line periodically.
func (w *Cluster) reportProgress(ctx context.Context) {
	for w.WaitUntil(ctx, w.Now()+progressInterval) == nil {
		w.mu.Lock()
		events := 0
		for _, conn := range w.agentConns {
			events += len(conn.events.snapshotEvents())
		}
		w.mu.Unlock()
		running := 0
		var maxApplied uint64
		for _, n := range w.Nodes() {
			if n.Running && !n.Paused {
				running++
			}
			maxApplied = max(maxApplied, n.AppliedIndex)
		}
		fmt.Fprintf(w.cfg.ProgressWriter, "%6.1fs  %d of %d nodes running, leader %q, log index %d, %d client events\n",
			w.Now().Seconds(), running, len(w.nodes), w.Leader(), maxApplied, events)
	}
}

// stopAll shuts the nodes down gracefully, waiting up to shutdownTimeout.
func (w *Cluster) stopAll() {
	w.mu.Lock()
	var stopping []*localcluster.Process
	for _, c := range w.clients {
		c.killWithoutRecording()
	}
	for _, n := range w.nodes {
		if n.childProcess != nil && !n.paused {
			n.beginShutdown()
			stopping = append(stopping, n.childProcess)
		}
	}
	w.mu.Unlock()
	timeout := w.clock.After(shutdownTimeout)
	for _, c := range stopping {
		select {
		case <-c.ExitedCh():
		case <-timeout:
			return
		}
	}
}

func (w *Cluster) assembleHistory(result *RunResult) error {
	applied, err := w.readAppliedLog()
	if err != nil {
		return err
	}
	result.EntryComparisonCount, result.EntryMismatches = applied.comparisonCount, applied.mismatches
	sources := [][]timedEvent{w.parentEvents.snapshotEvents(), applied.events}
	for _, conn := range w.agentConns {
		sources = append(sources, conn.reportedEvents())
	}
	result.History = mergeHistories(nemesis.HistoryHeader(w.plan, history.TargetProcess, w.cfg.StateLimits, w.cfg.Mutants), sources...)
	for _, l := range result.History.Lines {
		if e, ok := l.Event.(history.Entry); ok {
			result.LastLogIndex = max(result.LastLogIndex, e.Index)
		}
	}
	return nil
}
