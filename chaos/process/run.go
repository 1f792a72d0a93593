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
	settlePollInterval = 200 * time.Millisecond
	progressInterval   = 10 * time.Second
	shutdownTimeout    = 15 * time.Second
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
func (cl *Cluster) Run(ctx context.Context) (RunResult, error) {
	pollCtx, stopPolling := context.WithCancel(context.WithoutCancel(ctx))
	var pollers sync.WaitGroup
	for _, n := range cl.nodes {
		pollers.Go(func() { cl.pollStatus(pollCtx, n) })
	}
	outcome, err := cl.startAndRunNemesis(ctx)
	result := RunResult{Outcome: outcome}
	stopPolling()
	pollers.Wait()
	result.VirtualTime = cl.Now()
	cl.stopAll()
	cl.Close()
	cl.mu.Lock()
	result.UnexpectedExits = cl.unexpectedExits
	cl.mu.Unlock()
	return result, errors.Join(err, cl.firstHarnessErr(), cl.assembleHistory(&result))
}

func (cl *Cluster) startAndRunNemesis(ctx context.Context) (nemesis.Outcome, error) {
	if err := cl.startNodesAndClients(ctx); err != nil {
		return nemesis.Outcome{}, err
	}
	progressCtx, stopProgress := context.WithCancel(ctx)
	defer stopProgress()
	cl.supervisorWG.Go(func() { cl.reportProgress(progressCtx) })
	return nemesis.New(cl.plan, cl, cl.parentEvents).Run(ctx, cl.waitUntilSettled)
}

func (cl *Cluster) startNodesAndClients(ctx context.Context) error {
	for _, n := range cl.nodes {
		if err := cl.StartNode(n.name); err != nil {
			return err
		}
	}
	if err := cl.initCluster(ctx); err != nil {
		return fmt.Errorf("%w: %w", nemesis.ErrNoInitialLeader, err)
	}
	for pollsLeft := firstLeaderTimeout / settlePollInterval; cl.Leader() == ""; pollsLeft-- {
		if pollsLeft == 0 || cl.hadUnexpectedExit() {
			return nemesis.ErrNoInitialLeader
		}
		if err := cl.WaitUntil(ctx, cl.Now()+settlePollInterval); err != nil {
			return err
		}
	}
	fmt.Fprintf(cl.cfg.ProgressWriter, "%6.1fs  started %d nodes (leader: %s)\n", cl.Now().Seconds(), len(cl.nodes), cl.Leader())
	for _, c := range cl.clients {
		if err := cl.StartClient(c.name); err != nil {
			return err
		}
	}
	return nil
}

func (cl *Cluster) hadUnexpectedExit() bool {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	return len(cl.unexpectedExits) > 0
}

// waitUntilSettled waits up to LivenessTimeout for the core clients to finish, the core nodes to
// catch up, and other clients' state to be cleaned up. It counts polls instead of elapsed time, so
// that a busy machine does not cause a false liveness failure.
func (cl *Cluster) waitUntilSettled(ctx context.Context, outcome *nemesis.Outcome) error {
	cl.mu.Lock()
	cl.faultsHealed = true
	for _, c := range cl.clients {
		c.sendMessage(agent.ParentMessage{FaultsHealed: true})
	}
	cl.mu.Unlock()
	fmt.Fprintf(cl.cfg.ProgressWriter, "%6.1fs  healed: %v\n", cl.Now().Seconds(), outcome.HealedSet)
	for pollsLeft := cl.plan.Settings.LivenessTimeout / settlePollInterval; ; pollsLeft-- {
		cl.recordUnfinishedWork(outcome)
		if outcome.IsSettled() || pollsLeft <= 0 {
			return nil
		}
		if err := cl.WaitUntil(ctx, cl.Now()+settlePollInterval); err != nil {
			return err
		}
	}
}

func (cl *Cluster) recordUnfinishedWork(outcome *nemesis.Outcome) {
	unfinished, anyRunning := outcome.HealedSet.UnfinishedClients(cl.Clients())
	outcome.UnfinishedClients, outcome.RemainingState = unfinished, history.RemainingCounts{}
	nodes := cl.Nodes()
	var maxApplied uint64
	for _, n := range nodes {
		maxApplied = max(maxApplied, n.AppliedIndex)
	}
	outcome.LaggingNodes = outcome.HealedSet.LaggingNodes(nodes, maxApplied, cl.Leader(), cl.relay.IsPartitioned)
	cl.mu.Lock()
	defer cl.mu.Unlock()
	leader := cl.findLeaderLocked()
	if leader == nil {
		// Leftover state cannot be checked without the leader's status, so keep waiting.
		outcome.LaggingNodes = append(outcome.LaggingNodes, "the leader")
		return
	}
	if !anyRunning {
		status := leader.lastStatusResponse.status
		// Values are expected to outlive their clients.
		outcome.RemainingState = history.RemainingCounts{
			Sessions: status.GetSessions(), Locks: countLockRecords(status) - status.GetValues(), Waiters: status.GetWaiters(),
		}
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

func (cl *Cluster) reportProgress(ctx context.Context) {
	for cl.WaitUntil(ctx, cl.Now()+progressInterval) == nil {
		cl.mu.Lock()
		events := 0
		for _, conn := range cl.agentConns {
			events += len(conn.events.eventsSoFar())
		}
		cl.mu.Unlock()
		running := 0
		var maxApplied uint64
		for _, n := range cl.Nodes() {
			if n.Running && !n.Paused {
				running++
			}
			maxApplied = max(maxApplied, n.AppliedIndex)
		}
		fmt.Fprintf(cl.cfg.ProgressWriter, "%6.1fs  %d of %d nodes running, leader %q, log index %d, %d client events\n",
			cl.Now().Seconds(), running, len(cl.nodes), cl.Leader(), maxApplied, events)
	}
}

// stopAll shuts the nodes down gracefully, waiting up to shutdownTimeout.
func (cl *Cluster) stopAll() {
	cl.mu.Lock()
	var stopping []*localcluster.Process
	for _, c := range cl.clients {
		c.killWithoutRecording()
	}
	for _, n := range cl.nodes {
		if n.childProcess != nil && !n.paused {
			n.beginShutdown()
			stopping = append(stopping, n.childProcess)
		}
	}
	cl.mu.Unlock()
	timeout := cl.clock.After(shutdownTimeout)
	for _, c := range stopping {
		select {
		case <-c.ExitedCh():
		case <-timeout:
			return
		}
	}
}

func (cl *Cluster) assembleHistory(result *RunResult) error {
	applied, err := cl.readAppliedLog()
	if err != nil {
		return err
	}
	result.EntryComparisonCount, result.EntryMismatches = applied.comparisonCount, applied.mismatches
	sources := [][]timedEvent{cl.parentEvents.eventsSoFar(), applied.events}
	for _, conn := range cl.agentConns {
		sources = append(sources, conn.reportedEvents())
	}
	result.History = mergeHistories(nemesis.HistoryHeader(cl.plan, history.TargetProcess, cl.cfg.StateLimits, cl.cfg.Mutants), sources...)
	for _, l := range result.History.Lines {
		if e, ok := l.Event.(history.Entry); ok {
			result.LastLogIndex = max(result.LastLogIndex, e.Index)
		}
	}
	return nil
}
