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
	// beginWithin is the timeout for electing the first leader.
	beginWithin = 2 * time.Minute
	// pollInterval is how often to check whether the run has settled.
	pollInterval = 100 * time.Millisecond
	// progressInterval is how often to record each node's applied index.
	progressInterval = 500 * time.Millisecond
	// spare is the safety margin added to Latest.
	spare = time.Minute
)

// Latest returns an upper bound on the duration of Run.
func (w *World) Latest() time.Duration {
	s := w.plan.Settings
	return time.Duration(s.Clusters*(1+s.Nonvoters))*beginWithin + s.Duration + 5*s.LiveWithin + spare
}

// Run executes the plan. It starts the cluster, injects faults, heals a subset of the machines (the
// core), and waits for recovery. An error means that the simulation itself failed.
func (w *World) Run(ctx context.Context) (nemesis.Outcome, error) {
	go w.inspect(ctx)
	if err := w.begin(ctx); err != nil {
		return nemesis.Outcome{}, err
	}
	go w.sampleProgress(ctx)
	o, err := w.nemesis.Run(ctx, w.settle)
	o.VirtualTime, o.Entries = w.Now(), w.lastEntry()
	return o, err
}

// begin starts the clusters and the clients.
func (w *World) begin(ctx context.Context) error {
	for _, cluster := range w.clusters {
		if err := cluster.startNodes(); err != nil {
			return err
		}
	}
	for _, cluster := range w.clusters {
		if err := cluster.form(ctx); err != nil {
			return err
		}
	}
	if err := w.federate(ctx); err != nil {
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
	w.nodes[0].needsInit = true
	w.mu.Unlock()
	for _, n := range w.plan.Settings.NodesOf(w.index) {
		if n.Role != plan.Spare {
			if err := w.Start(n.Name); err != nil {
				return err
			}
		}
	}
	return nil
}

// form waits for the first leader, and adds the non-voters.
func (w *World) form(ctx context.Context) error {
	for w.Leader() == "" {
		if w.Now() > beginWithin {
			return nemesis.ErrNoInitialLeader
		}
		if err := w.Wait(ctx, w.Now()+pollInterval); err != nil {
			return err
		}
	}
	for _, n := range w.plan.Settings.NodesOf(w.index) {
		if n.Role == plan.Nonvoter {
			if err := w.addNode(ctx, n.Name); err != nil {
				return err
			}
		}
	}
	return nil
}

// addNode adds a non-voter. It retries on failure, because the request may reach a node that has not
// joined the cluster yet.
func (w *World) addNode(ctx context.Context, name string) error {
	joining, cancel := context.WithTimeout(ctx, beginWithin)
	defer cancel()
	for {
		err := w.AddNonvoter(joining, name)
		if err == nil || w.Wait(joining, w.Now()+pollInterval) != nil {
			return err
		}
	}
}

// settle waits for the healed machines to recover, checks for leaks, and waits for the clients to exit.
func (w *World) settle(ctx context.Context, o *nemesis.Outcome) error {
	w.core = o.Core
	close(w.healed)
	defer w.settled.Store(true)
	for _, cluster := range w.clusters {
		defer cluster.recordProgress()
	}
	if err := w.awaitQuiet(ctx, o); err != nil || !o.Quiet() {
		return err
	}
	if err := w.checkIdle(ctx, o.Core); err != nil {
		return err
	}
	return w.awaitQuiet(ctx, o)
}

// awaitQuiet waits up to LiveWithin for the healed clients to finish, the healed nodes to converge,
// and the other clients' state to be cleaned up.
func (w *World) awaitQuiet(ctx context.Context, o *nemesis.Outcome) error {
	for deadline := w.Now() + w.plan.Settings.LiveWithin; ; {
		unfinished, running := o.Core.Unfinished(w.Clients())
		o.UnfinishedClients = unfinished
		o.LaggingNodes, o.Remaining = nil, history.RemainingCounts{}
		for _, cluster := range w.clusters {
			o.LaggingNodes = append(o.LaggingNodes, cluster.behind(o.Core)...)
			o.Remaining = cmp.Or(o.Remaining, cluster.leftovers(running))
		}
		if o.Quiet() || w.Now() >= deadline {
			return nil
		}
		if err := w.Wait(ctx, min(w.Now()+pollInterval, deadline)); err != nil {
			return err
		}
	}
}

// behind returns the healed nodes in this cluster that are lagging or have a pending membership change.
func (w *World) behind(core nemesis.Core) []string {
	if names := core.Behind(w.Nodes(), w.lastEntry(), w.Leader(), w.poorlyLinked); len(names) > 0 {
		return names
	}
	return w.unfinishedChanges(core.Nodes)
}

// leftovers returns the state remaining on the leader after all clients have exited. It returns the
// zero value if a client is still running, because its session is expected to exist.
func (w *World) leftovers(running bool) history.RemainingCounts {
	n, err := w.node(w.Leader())
	if running || err != nil {
		return history.RemainingCounts{}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return n.left
}

// sampleProgress periodically records each node's applied index for the oracles until the run has settled.
func (w *World) sampleProgress(ctx context.Context) {
	for w.Wait(ctx, w.Now()+progressInterval) == nil && !w.settled.Load() {
		for _, cluster := range w.clusters {
			cluster.recordProgress()
		}
	}
}

// recordProgress records the applied index of each running node.
func (w *World) recordProgress() {
	for _, n := range w.Nodes() {
		if n.Running && !n.Paused {
			w.deps.Record.Record(history.Applied{Node: n.Name, Index: n.Applied})
		}
	}
}

func (w *World) lastEntry() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.entries
}

// Header returns the first line of the history, which describes the run.
func Header(p plan.Plan, enabled []string) history.Header {
	limits, tiny := HistoryLimits(engineLimits(p.Settings)), supported(p.Settings.Bounds)
	limits.MaxHoldCount = tiny.Or("engine.MaxHoldCount", 0)
	limits.MaxOwnerAges = tiny.Or("engine.MaxVictimAges", 0)
	limits.MaxDeadlockLinks = tiny.Or("engine.MaxDeadlockLinks", 0)
	limits.MaxDeadlocks = tiny.Or("engine.MaxRecentDeadlocks", 0)
	limits.MaxRateWaiters = tiny.Or("engine.MaxRateWaiters", 0)
	limits.RequeuedAtOnce = tiny.Or("engine.immediateRequeueBudget", 0)
	limits.RequeuedLater = tiny.Or("engine.intervalRequeueBudget", 0)
	return nemesis.Header(p, history.TargetSim, limits, enabled)
}
