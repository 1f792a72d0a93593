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
	// startTimeout limits the time until the first leader is elected.
	startTimeout = time.Minute
	// settlePoll is how often to check whether the run has settled.
	settlePoll = 200 * time.Millisecond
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
	// Compared counts cross-node comparisons of applied entries. Disagreements lists the mismatches.
	Compared      uint64
	Disagreements []string
	// Unexpected lists process exits that are not explained by a fault or by documented behavior.
	Unexpected []string
}

// Run starts the cluster, injects the faults, heals the core and shuts down. An error indicates a
// broken run, in which case the history is incomplete.
func (w *Cluster) Run(ctx context.Context) (RunResult, error) {
	looking, enough := context.WithCancel(context.WithoutCancel(ctx))
	var asking sync.WaitGroup
	for _, n := range w.nodes {
		asking.Go(func() { w.look(looking, n) })
	}
	o, err := w.execute(ctx)
	r := RunResult{Outcome: o}
	enough()
	asking.Wait()
	r.VirtualTime = w.Now()
	w.stopAll()
	w.End()
	w.mu.Lock()
	r.Unexpected = w.unexpected
	w.mu.Unlock()
	return r, errors.Join(err, w.isBroken(), w.write(&r))
}

func (w *Cluster) execute(ctx context.Context) (nemesis.Outcome, error) {
	if err := w.begin(ctx); err != nil {
		return nemesis.Outcome{}, err
	}
	telling, enough := context.WithCancel(ctx)
	defer enough()
	w.beside.Go(func() { w.reportProgress(telling) })
	return nemesis.New(w.plan, w, w.own).Run(ctx, w.settle)
}

// begin starts the cluster and its clients.
func (w *Cluster) begin(ctx context.Context) error {
	for _, n := range w.nodes {
		if err := w.StartNode(n.name); err != nil {
			return err
		}
	}
	if err := w.initCluster(ctx); err != nil {
		return fmt.Errorf("%w: %w", nemesis.ErrNoInitialLeader, err)
	}
	for looks := startTimeout / settlePoll; w.Leader() == ""; looks-- {
		if looks == 0 || w.hadUnexpectedExit() {
			return nemesis.ErrNoInitialLeader
		}
		if err := w.WaitUntil(ctx, w.Now()+settlePoll); err != nil {
			return err
		}
	}
	fmt.Fprintf(w.cfg.Progress, "%6.1fs  started %d nodes (leader: %s)\n", w.Now().Seconds(), len(w.nodes), w.Leader())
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
	return len(w.unexpected) > 0
}

// settle waits up to LivenessTimeout for the core clients to finish, the core nodes to catch up, and other
// clients' state to be cleaned up. It counts polls instead of elapsed time, so that a busy machine
// does not cause a false liveness failure.
func (w *Cluster) settle(ctx context.Context, o *nemesis.Outcome) error {
	w.mu.Lock()
	w.healed = true
	for _, c := range w.clients {
		c.send(agent.Message{Healed: true})
	}
	w.mu.Unlock()
	fmt.Fprintf(w.cfg.Progress, "%6.1fs  healed: %v\n", w.Now().Seconds(), o.Core)
	for looks := w.plan.Settings.LivenessTimeout / settlePoll; ; looks-- {
		w.lookAtEnd(o)
		if o.IsSettled() || looks <= 0 {
			return nil
		}
		if err := w.WaitUntil(ctx, w.Now()+settlePoll); err != nil {
			return err
		}
	}
}

// lookAtEnd records any unfinished work in r.
func (w *Cluster) lookAtEnd(r *nemesis.Outcome) {
	unfinished, running := r.Core.UnfinishedClients(w.Clients())
	r.UnfinishedClients, r.Remaining = unfinished, history.RemainingCounts{}
	nodes := w.Nodes()
	var last uint64
	for _, n := range nodes {
		last = max(last, n.AppliedIndex)
	}
	r.LaggingNodes = r.Core.LaggingNodes(nodes, last, w.Leader(), w.relay.Apart)
	w.mu.Lock()
	defer w.mu.Unlock()
	leader := w.leader()
	if leader == nil {
		// Leftover state cannot be checked without the leader's status, so keep waiting.
		r.LaggingNodes = append(r.LaggingNodes, "the leader")
		return
	}
	if !running {
		s := leader.asked.status
		// Values are expected to outlive their clients.
		r.Remaining = history.RemainingCounts{Sessions: s.GetSessions(), Locks: lockRecords(s) - s.GetValues(), Waiters: s.GetWaiters()}
	}
}

// lockRecords returns the number of lock records. Unlike Status.locks, it includes the records of
// ancestors, which can also leak. The capacity report may be slightly out of date.
func lockRecords(s *lockstepv1.Status) uint64 {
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
		for _, s := range w.sessions {
			events += len(s.book.all())
		}
		w.mu.Unlock()
		running := 0
		var last uint64
		for _, n := range w.Nodes() {
			if n.Running && !n.Paused {
				running++
			}
			last = max(last, n.AppliedIndex)
		}
		fmt.Fprintf(w.cfg.Progress, "%6.1fs  %d of %d nodes running, leader %q, log index %d, %d client events\n",
			w.Now().Seconds(), running, len(w.nodes), w.Leader(), last, events)
	}
}

// stopAll shuts the nodes down gracefully, waiting up to shutdownTimeout.
func (w *Cluster) stopAll() {
	w.mu.Lock()
	var stopping []*localcluster.Process
	for _, c := range w.clients {
		c.end()
	}
	for _, n := range w.nodes {
		if n.child != nil && !n.paused {
			n.stop()
			stopping = append(stopping, n.child)
		}
	}
	w.mu.Unlock()
	late := w.clock.After(shutdownTimeout)
	for _, c := range stopping {
		select {
		case <-c.Ended():
		case <-late:
			return
		}
	}
}

// write assembles the history.
func (w *Cluster) write(r *RunResult) error {
	testimony, err := w.readApplied()
	if err != nil {
		return err
	}
	r.Compared, r.Disagreements = testimony.checks, testimony.disagreements
	sources := [][]timedEvent{w.own.all(), testimony.events}
	for _, s := range w.sessions {
		sources = append(sources, s.reportedEvents())
	}
	r.History = merge(nemesis.HistoryHeader(w.plan, history.TargetProcess, w.cfg.Limits, w.cfg.Mutants), sources...)
	for _, l := range r.History.Lines {
		if e, is := l.Event.(history.Entry); is {
			r.Entries = max(r.Entries, e.Index)
		}
	}
	return nil
}
