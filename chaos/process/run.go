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
func (cluster *Cluster) Run(ctx context.Context) (RunResult, error) {
	pollCtx, stopPolling := context.WithCancel(context.WithoutCancel(ctx))
	var pollers sync.WaitGroup
	for _, n := range cluster.nodes {
		pollers.Go(func() { cluster.pollStatus(pollCtx, n) })
	}
	outcome, err := cluster.startAndRunNemesis(ctx)
	result := RunResult{Outcome: outcome}
	stopPolling()
	pollers.Wait()
	result.VirtualTime = cluster.Now()
	cluster.stopAll()
	cluster.Close()
	cluster.mu.Lock()
	result.UnexpectedExits = cluster.unexpectedExits
	cluster.mu.Unlock()
	return result, errors.Join(err, cluster.firstHarnessErr(), cluster.assembleHistory(&result))
}

func (cluster *Cluster) startAndRunNemesis(ctx context.Context) (nemesis.Outcome, error) {
	if err := cluster.startNodesAndClients(ctx); err != nil {
		return nemesis.Outcome{}, err
	}
	progressCtx, stopProgress := context.WithCancel(ctx)
	defer stopProgress()
	cluster.supervisorWG.Go(func() { cluster.reportProgress(progressCtx) })
	return nemesis.New(cluster.plan, cluster, cluster.parentEvents).Run(ctx, cluster.waitUntilSettled)
}

func (cluster *Cluster) startNodesAndClients(ctx context.Context) error {
	for _, n := range cluster.nodes {
		if err := cluster.StartNode(n.name); err != nil {
			return err
		}
	}
	if err := cluster.initCluster(ctx); err != nil {
		return fmt.Errorf("%w: %w", nemesis.ErrNoInitialLeader, err)
	}
	for pollsLeft := firstLeaderTimeout / settlePollInterval; cluster.Leader() == ""; pollsLeft-- {
		if pollsLeft == 0 || cluster.hadUnexpectedExit() {
			return nemesis.ErrNoInitialLeader
		}
		if err := cluster.WaitUntil(ctx, cluster.Now()+settlePollInterval); err != nil {
			return err
		}
	}
	fmt.Fprintf(cluster.cfg.ProgressWriter, "%6.1fs  started %d nodes (leader: %s)\n",
		cluster.Now().Seconds(), len(cluster.nodes), cluster.Leader())
	for _, c := range cluster.clients {
		if err := cluster.StartClient(c.name); err != nil {
			return err
		}
	}
	return nil
}

func (cluster *Cluster) hadUnexpectedExit() bool {
	cluster.mu.Lock()
	defer cluster.mu.Unlock()
	return len(cluster.unexpectedExits) > 0
}

// waitUntilSettled waits up to LivenessTimeout for the core clients to finish, the core nodes to
// catch up, and other clients' state to be cleaned up. It counts polls instead of elapsed time, so
// that a busy machine does not cause a false liveness failure.
func (cluster *Cluster) waitUntilSettled(ctx context.Context, outcome *nemesis.Outcome) error {
	cluster.mu.Lock()
	cluster.faultsHealed = true
	for _, c := range cluster.clients {
		c.sendMessage(agent.ParentMessage{FaultsHealed: true})
	}
	cluster.mu.Unlock()
	fmt.Fprintf(cluster.cfg.ProgressWriter, "%6.1fs  healed: %v\n", cluster.Now().Seconds(), outcome.HealedSet)
	for pollsLeft := cluster.plan.Settings.LivenessTimeout / settlePollInterval; ; pollsLeft-- {
		cluster.recordUnfinishedWork(outcome)
		if outcome.IsSettled() || pollsLeft <= 0 {
			return nil
		}
		if err := cluster.WaitUntil(ctx, cluster.Now()+settlePollInterval); err != nil {
			return err
		}
	}
}

func (cluster *Cluster) recordUnfinishedWork(outcome *nemesis.Outcome) {
	unfinished, anyRunning := outcome.HealedSet.UnfinishedClients(cluster.Clients())
	outcome.UnfinishedClients, outcome.RemainingState = unfinished, history.RemainingCounts{}
	nodes := cluster.Nodes()
	var maxApplied uint64
	for _, n := range nodes {
		maxApplied = max(maxApplied, n.AppliedIndex)
	}
	outcome.LaggingNodes = outcome.HealedSet.LaggingNodes(nodes, maxApplied, cluster.Leader(), cluster.relay.IsPartitioned)
	cluster.mu.Lock()
	defer cluster.mu.Unlock()
	leader := cluster.findLeaderLocked()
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

func (cluster *Cluster) reportProgress(ctx context.Context) {
	for cluster.WaitUntil(ctx, cluster.Now()+progressInterval) == nil {
		cluster.mu.Lock()
		events := 0
		for _, conn := range cluster.agentConns {
			events += len(conn.events.eventsSoFar())
		}
		cluster.mu.Unlock()
		running := 0
		var maxApplied uint64
		for _, n := range cluster.Nodes() {
			if n.Running && !n.Paused {
				running++
			}
			maxApplied = max(maxApplied, n.AppliedIndex)
		}
		fmt.Fprintf(cluster.cfg.ProgressWriter, "%6.1fs  %d of %d nodes running, leader %q, log index %d, %d client events\n",
			cluster.Now().Seconds(), running, len(cluster.nodes), cluster.Leader(), maxApplied, events)
	}
}

// stopAll shuts the nodes down gracefully, waiting up to shutdownTimeout.
func (cluster *Cluster) stopAll() {
	cluster.mu.Lock()
	var stopping []*localcluster.Process
	for _, c := range cluster.clients {
		c.killWithoutRecording()
	}
	for _, n := range cluster.nodes {
		if n.childProcess != nil && !n.paused {
			n.beginShutdown()
			stopping = append(stopping, n.childProcess)
		}
	}
	cluster.mu.Unlock()
	timeout := cluster.clock.After(shutdownTimeout)
	for _, c := range stopping {
		select {
		case <-c.ExitedCh():
		case <-timeout:
			return
		}
	}
}

func (cluster *Cluster) assembleHistory(result *RunResult) error {
	applied, err := cluster.readAppliedLog()
	if err != nil {
		return err
	}
	result.EntryComparisonCount, result.EntryMismatches = applied.comparisonCount, applied.mismatches
	sources := [][]timedEvent{cluster.parentEvents.eventsSoFar(), applied.events}
	for _, conn := range cluster.agentConns {
		sources = append(sources, conn.reportedEvents())
	}
	header := nemesis.HistoryHeader(cluster.plan, history.TargetProcess, cluster.cfg.StateLimits, cluster.cfg.Mutants)
	result.History = mergeHistories(header, sources...)
	for _, l := range result.History.Lines {
		if e, ok := l.Event.(history.Entry); ok {
			result.LastLogIndex = max(result.LastLogIndex, e.Index)
		}
	}
	return nil
}
