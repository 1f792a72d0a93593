//go:build unix

package process

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"lockstep/chaos/nemesis"
	"lockstep/chaos/process/agent"
	"lockstep/internal/procgroup"
	"lockstep/linearizability/history"
)

const (
	// beginWithin bounds the time until the first leader is elected.
	beginWithin = time.Minute
	// settleLook is how often to check whether the run has settled.
	settleLook = 200 * time.Millisecond
	// tellEvery is the interval of progress reports.
	tellEvery = 10 * time.Second
	// stopWithin bounds the time the nodes may take to stop at the end.
	stopWithin = 15 * time.Second
)

// ErrNoBeginning means that the cluster elected no leader before the first fault.
var ErrNoBeginning = errors.New("process: no leader at the beginning")

// RunResult is the result of a run.
type RunResult struct {
	// History is the history of the whole run.
	History *history.Log
	// Faults counts how often each kind fired. Core is the part that was healed at the end.
	Faults []nemesis.Tally
	Core   nemesis.Core
	// Unfinished lists core clients that did not finish in time, Behind core nodes that had not
	// caught up. Both are liveness failures.
	Unfinished, Behind []string
	// Left is what remains in the last leader's state although no client runs. This is also a
	// liveness failure.
	Left history.Left
	// Settled is the time from the healing until everything had finished, Took the duration of the
	// run.
	Settled, Took time.Duration
	// Entries is the last index of the log.
	Entries uint64
	// Compared counts comparisons of what different node processes applied at the same index.
	// Disagreements lists the unequal ones.
	Compared      uint64
	Disagreements []string
	// Unexpected lists process ends that no fault and no documented behaviour explains.
	Unexpected []string
}

// Run plays the whole plan: a start without faults, the safety phase, the healing of a core, and
// the end. An error means that the run itself is broken; the history then ends early.
func (w *Cluster) Run(ctx context.Context) (RunResult, error) {
	looking, enough := context.WithCancel(context.WithoutCancel(ctx))
	looked := make(chan struct{})
	go func() {
		defer close(looked)
		w.look(looking)
	}()
	r := RunResult{}
	err := w.play(ctx, &r)
	enough()
	<-looked
	r.Took = w.Now()
	w.stopAll()
	w.End()
	w.mu.Lock()
	r.Unexpected = w.unexpected
	w.mu.Unlock()
	return r, errors.Join(err, w.isBroken(), w.write(&r))
}

func (w *Cluster) play(ctx context.Context, r *RunResult) error {
	if err := w.begin(ctx); err != nil {
		return err
	}
	n := nemesis.New(w.plan, w, w.own)
	w.phase(history.Phase{Name: history.PhaseSafety, GrantWithin: w.plan.Settings.GrantWithin})
	telling, enough := context.WithCancel(ctx)
	defer enough()
	w.beside.Go(func() { w.tellProgress(telling) })
	if err := n.Play(ctx); err != nil {
		return err
	}
	core, err := n.Heal(ctx)
	r.Core, r.Faults = core, n.Tallies()
	if err != nil {
		return err
	}
	w.phase(history.Phase{Name: history.PhaseHealed, Nodes: core.Nodes, Clients: core.Clients})
	w.heal()
	fmt.Fprintf(w.cfg.Progress, "%6.1fs  healed: %v\n", w.Now().Seconds(), core)
	healed := w.Now()
	keeping, stop := context.WithCancel(ctx)
	kept := make(chan error, 1)
	go func() { kept <- n.Keep(keeping, core) }()
	err = w.settle(ctx, core, w.plan.Settings.LiveWithin, r)
	stop()
	r.Settled = w.Now() - healed
	if err := errors.Join(err, <-kept); err != nil {
		return err
	}
	w.phase(history.Phase{Name: history.PhaseSettled, Nodes: r.Behind, Clients: r.Unfinished, Left: r.Left})
	w.phase(history.Phase{Name: history.PhaseEnd})
	return nil
}

// begin starts the cluster and its clients.
func (w *Cluster) begin(ctx context.Context) error {
	for _, n := range w.nodes {
		if err := w.Start(n.name); err != nil {
			return err
		}
	}
	for looks := beginWithin / settleLook; w.Leader() == ""; looks-- {
		if looks == 0 || w.surprised() {
			return ErrNoBeginning
		}
		if err := w.Wait(ctx, w.Now()+settleLook); err != nil {
			return err
		}
	}
	fmt.Fprintf(w.cfg.Progress, "%6.1fs  %d nodes serve, %s leads\n", w.Now().Seconds(), len(w.nodes), w.Leader())
	for _, c := range w.clients {
		if err := w.StartClient(c.name, false); err != nil {
			return err
		}
	}
	return nil
}

// surprised reports whether a process has ended without an explanation.
func (w *Cluster) surprised() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.unexpected) > 0
}

// heal tells all client processes that the safety phase is over.
func (w *Cluster) heal() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.healed = true
	for _, c := range w.clients {
		c.send(agent.Told{Healed: true})
	}
}

// settle waits until the core's clients have finished, its nodes are equal, and the leftovers of
// other clients have been cleared, or until patience has passed. It counts checks, not seconds, so
// that a busy machine does not look like a liveness failure.
func (w *Cluster) settle(ctx context.Context, core nemesis.Core, patience time.Duration, r *RunResult) error {
	for looks := patience / settleLook; ; looks-- {
		w.lookAtEnd(core, r)
		quiet := len(r.Unfinished) == 0 && len(r.Behind) == 0 && r.Left == (history.Left{})
		if quiet || looks <= 0 {
			return nil
		}
		if err := w.Wait(ctx, w.Now()+settleLook); err != nil {
			return err
		}
	}
}

// lookAtEnd records what has not finished.
func (w *Cluster) lookAtEnd(core nemesis.Core, r *RunResult) {
	r.Unfinished, r.Behind = nil, nil
	r.Left = history.Left{}
	running := false
	for _, c := range w.Clients() {
		running = running || c.Running
		if slices.Contains(core.Clients, c.Name) && !c.Done {
			r.Unfinished = append(r.Unfinished, c.Name)
		}
	}
	nodes := w.Nodes()
	var last uint64
	for _, n := range nodes {
		last = max(last, n.Applied)
	}
	r.Behind = core.Behind(nodes, last, w.Leader(), w.relay.Apart)
	w.mu.Lock()
	defer w.mu.Unlock()
	leader := w.leader()
	if leader == nil {
		// Without a status from the leader, nobody knows what is left, so the run has not finished.
		r.Behind = append(r.Behind, "the leader")
		return
	}
	if !running {
		s := leader.asked.status
		// Values remain.
		r.Left = history.Left{Sessions: s.GetSessions(), Locks: s.GetLocks() - s.GetValues(), Waiters: s.GetWaiters()}
	}
}

func (w *Cluster) phase(p history.Phase) { w.own.Record(p) }

// tellProgress reports the run's progress from time to time.
func (w *Cluster) tellProgress(ctx context.Context) {
	for w.Wait(ctx, w.Now()+tellEvery) == nil {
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
			last = max(last, n.Applied)
		}
		fmt.Fprintf(w.cfg.Progress, "%6.1fs  %d of %d nodes run, leader %q, log at %d, %d events of clients\n",
			w.Now().Seconds(), running, len(w.nodes), w.Leader(), last, events)
	}
}

// stopAll stops the nodes cleanly, as far as they can within a time limit.
func (w *Cluster) stopAll() {
	w.mu.Lock()
	var stopping []*procgroup.Process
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
	timer := w.clock.NewTimer(stopWithin)
	defer timer.Stop()
	for _, c := range stopping {
		select {
		case <-c.Ended():
		case <-timer.Chan():
			return
		}
	}
}

// write assembles the history.
func (w *Cluster) write(r *RunResult) error {
	testimony, err := w.testify()
	if err != nil {
		return err
	}
	r.Compared, r.Disagreements = testimony.checks, testimony.disagreements
	sources := [][]placed{w.own.all(), testimony.events}
	for _, s := range w.sessions {
		sources = append(sources, s.told())
	}
	r.History = merge(w.header(), sources...)
	for _, l := range r.History.Lines {
		if e, is := l.Event.(history.Entry); is {
			r.Entries = max(r.Entries, e.Index)
		}
	}
	return nil
}

// header returns the first line of the history, which describes the run.
func (w *Cluster) header() history.Header {
	h := history.Header{
		Version: history.Version, Seed: w.plan.Seed, Target: history.TargetProcess, Plan: w.planText,
		Clients: w.plan.Clients(), RatePercent: 1, Tick: time.Second,
		RequestTimeout: w.plan.Settings.RequestTimeout,
		SettleWithin:   w.plan.Settings.LiveWithin, Limits: w.cfg.Limits, Mutants: w.cfg.Mutants,
	}
	for _, n := range w.nodes {
		h.Nodes = append(h.Nodes, n.name)
	}
	return h
}
