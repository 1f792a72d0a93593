package world

import (
	"cmp"
	"context"
	"time"

	"lockstep/chaos/nemesis"
	"lockstep/chaos/plan"
	"lockstep/linearizability/history"
)

const (
	// startupTimeout is the timeout for electing the first leader.
	startupTimeout             = 2 * time.Minute
	settlePollInterval         = 100 * time.Millisecond
	appliedIndexSampleInterval = 500 * time.Millisecond
	maxDurationMargin          = time.Minute
)

// MaxDuration returns an upper bound on the duration of Run.
func (w *World) MaxDuration() time.Duration {
	s := w.plan.Settings
	return time.Duration(s.Clusters*(1+s.Nonvoters))*startupTimeout + s.Duration + 5*s.LivenessTimeout + maxDurationMargin
}

// Run executes the plan. It starts the cluster, injects faults, heals a subset of the machines (the
// core), and waits for recovery. An error means that the simulation itself failed.
func (w *World) Run(ctx context.Context) (nemesis.Outcome, error) {
	go w.runStallChecks(ctx)
	if err := w.startClustersAndClients(ctx); err != nil {
		return nemesis.Outcome{}, err
	}
	go w.sampleAppliedIndexes(ctx)
	o, err := w.nemesis.Run(ctx, w.runRecoveryPhase)
	o.VirtualTime, o.LastLogIndex = w.Now(), w.lastEntryIndex()
	return o, err
}

func (w *World) startClustersAndClients(ctx context.Context) error {
	for _, cluster := range w.clusters {
		if err := cluster.startNodes(); err != nil {
			return err
		}
	}
	for _, cluster := range w.clusters {
		if err := cluster.formCluster(ctx); err != nil {
			return err
		}
	}
	if err := w.formFederation(ctx); err != nil {
		return err
	}
	for _, c := range w.plan.Clients() {
		if err := w.StartClient(c); err != nil {
			return err
		}
	}
	return nil
}

func (w *World) startNodes() error {
	w.mu.Lock()
	w.nodes[0].isInitRequested = true
	w.mu.Unlock()
	for _, n := range w.plan.Settings.ClusterNodes(w.clusterIndex) {
		if n.Role != plan.RoleSpare {
			if err := w.StartNode(n.Name); err != nil {
				return err
			}
		}
	}
	return nil
}

// formCluster waits for the first leader, and adds the non-voters.
func (w *World) formCluster(ctx context.Context) error {
	for w.Leader() == "" {
		if w.Now() > startupTimeout {
			return nemesis.ErrNoInitialLeader
		}
		if err := w.WaitUntil(ctx, w.Now()+settlePollInterval); err != nil {
			return err
		}
	}
	for _, n := range w.plan.Settings.ClusterNodes(w.clusterIndex) {
		if n.Role == plan.RoleNonvoter {
			if err := w.addNonvoterWithRetry(ctx, n.Name); err != nil {
				return err
			}
		}
	}
	return nil
}

// addNonvoterWithRetry adds a non-voter. It retries on failure, because the request may reach a node that has not
// joined the cluster yet.
func (w *World) addNonvoterWithRetry(ctx context.Context, name string) error {
	joinCtx, cancel := context.WithTimeout(ctx, startupTimeout)
	defer cancel()
	for {
		err := w.AddNonvoter(joinCtx, name)
		if err == nil || w.WaitUntil(joinCtx, w.Now()+settlePollInterval) != nil {
			return err
		}
	}
}

// runRecoveryPhase waits for the healed machines to recover, checks for leaks, and waits for the clients to exit.
func (w *World) runRecoveryPhase(ctx context.Context, o *nemesis.Outcome) error {
	w.healedMachines = o.HealedSet
	close(w.faultsHealedCh)
	defer w.recoveryDone.Store(true)
	for _, cluster := range w.clusters {
		defer cluster.recordAppliedIndexes()
	}
	if err := w.awaitQuiescence(ctx, o); err != nil || !o.IsSettled() {
		return err
	}
	if err := w.checkLeaks(ctx, o.HealedSet); err != nil {
		return err
	}
	return w.awaitQuiescence(ctx, o)
}

// awaitQuiescence waits up to LivenessTimeout for the healed clients to finish, the healed nodes to converge,
// and the other clients' state to be cleaned up.
func (w *World) awaitQuiescence(ctx context.Context, o *nemesis.Outcome) error {
	for deadline := w.Now() + w.plan.Settings.LivenessTimeout; ; {
		unfinished, running := o.HealedSet.UnfinishedClients(w.Clients())
		o.UnfinishedClients = unfinished
		o.LaggingNodes, o.RemainingState = nil, history.RemainingCounts{}
		for _, cluster := range w.clusters {
			o.LaggingNodes = append(o.LaggingNodes, cluster.laggingNodes(o.HealedSet)...)
			o.RemainingState = cmp.Or(o.RemainingState, cluster.leaderObjectCounts(running))
		}
		if o.IsSettled() || w.Now() >= deadline {
			return nil
		}
		if err := w.WaitUntil(ctx, min(w.Now()+settlePollInterval, deadline)); err != nil {
			return err
		}
	}
}

// laggingNodes returns the healed nodes in this cluster that are lagging or have a pending membership change.
func (w *World) laggingNodes(core nemesis.HealedSet) []string {
	if names := core.LaggingNodes(w.Nodes(), w.lastEntryIndex(), w.Leader(), w.isLinkImpaired); len(names) > 0 {
		return names
	}
	return w.nodesWithPendingChange(core.Nodes)
}

// leaderObjectCounts returns the state remaining on the leader after all clients have exited. It returns the
// zero value if a client is still running, because its session is expected to exist.
func (w *World) leaderObjectCounts(running bool) history.RemainingCounts {
	n, err := w.findNode(w.Leader())
	if running || err != nil {
		return history.RemainingCounts{}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return n.objectCounts
}

// sampleAppliedIndexes periodically records each node's applied index for the oracles until the run has settled.
func (w *World) sampleAppliedIndexes(ctx context.Context) {
	for w.WaitUntil(ctx, w.Now()+appliedIndexSampleInterval) == nil && !w.recoveryDone.Load() {
		for _, cluster := range w.clusters {
			cluster.recordAppliedIndexes()
		}
	}
}

func (w *World) recordAppliedIndexes() {
	for _, n := range w.Nodes() {
		if n.Running && !n.Paused {
			w.deps.Recorder.Record(history.Applied{Node: n.Name, Index: n.AppliedIndex, IsLoading: n.IsLoading})
		}
	}
}

func (w *World) lastEntryIndex() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.lastRecordedLogIndex
}

// HistoryHeader returns the first line of the history, which describes the run.
func HistoryHeader(p plan.Plan, mutants []string) history.Header {
	limits, tiny := HistoryLimits(engineLimits(p.Settings)), supportedLimitOverrides(p.Settings.TinyLimits)
	limits.MaxHoldCount = tiny.ValueOr("engine.MaxHoldCount", 0)
	limits.MaxOwnerAges = tiny.ValueOr("engine.MaxVictimAges", 0)
	limits.MaxDeadlockLinks = tiny.ValueOr("engine.MaxDeadlockLinks", 0)
	limits.MaxDeadlocks = tiny.ValueOr("engine.MaxRecentDeadlocks", 0)
	limits.MaxRateWaiters = tiny.ValueOr("engine.MaxRateWaiters", 0)
	limits.RequeuedAtOnce = tiny.ValueOr("engine.immediateRequeueBudget", 0)
	limits.RequeuedLater = tiny.ValueOr("engine.intervalRequeueBudget", 0)
	limits.ReceiptsPerEntry = tiny.ValueOr("engine.maxReceiptsExpiredPerEntry", 0)
	limits.MaxQueueSlots = tiny.ValueOr("engine.MaxQueueSlots", 0)
	return nemesis.HistoryHeader(p, history.TargetSim, limits, mutants)
}
