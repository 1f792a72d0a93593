package world

import (
	"context"
	"errors"
	"slices"
	"time"

	"lockstep/chaos/nemesis"
	"lockstep/chaos/plan"
	"lockstep/linearizability/history"
)

const (
	// beginWithin bounds the wait for the first leader.
	beginWithin = 2 * time.Minute
	// look is the interval at which the world checks whether the run has settled.
	look = 100 * time.Millisecond
	// spare is the margin of Latest beyond the sum of all waits.
	spare = time.Minute
)

// ErrNoBeginning means that the cluster elected no leader before the first fault.
var ErrNoBeginning = errors.New("world: no leader at the beginning")

// RunResult is the outcome of a run, apart from its history.
type RunResult struct {
	// Faults counts the injected faults by kind. Core lists the nodes and clients that were healed
	// in the end.
	Faults []nemesis.Tally `json:"faults,omitempty"`
	Core   nemesis.Core    `json:"core"`
	// Unfinished lists core clients that did not finish in time, and Behind core nodes that did not
	// catch up. Both violate liveness.
	Unfinished []string `json:"unfinished,omitempty"`
	Behind     []string `json:"behind,omitempty"`
	// Left lists what remains in the last leader's state although no client runs any more. It
	// violates liveness, too.
	Left history.Left `json:"left,omitzero"`
	// Settled is the time from healing until everything had finished.
	Settled time.Duration `json:"settled_ns"`
	// Virtual is the virtual time that passed. Entries is the last index of the log.
	Virtual time.Duration `json:"virtual_ns"`
	Entries uint64        `json:"entries"`
}

// Latest is the latest time at which Run can return: every wait in it is bounded.
func (w *World) Latest() time.Duration {
	s := w.plan.Settings
	return time.Duration(1+s.Nonvoters)*beginWithin + s.Duration + s.LiveWithin + spare
}

// Run plays the whole plan: a start without faults, the safety phase, the healing of a core, and
// the end. An error means that the run itself is broken.
func (w *World) Run(ctx context.Context) (RunResult, error) {
	var r RunResult
	if err := w.begin(ctx); err != nil {
		return r, err
	}
	n := w.nemesis
	w.phase(history.Phase{Name: history.PhaseSafety, GrantWithin: w.plan.Settings.GrantWithin})
	if err := n.Play(ctx); err != nil {
		return r, err
	}
	core, err := n.Heal(ctx)
	r.Core, r.Faults = core, n.Tallies()
	if err != nil {
		return r, err
	}
	w.phase(history.Phase{Name: history.PhaseHealed, Nodes: core.Nodes, Clients: core.Clients})
	close(w.healed)
	healed := w.Now()
	keeping, enough := context.WithCancel(ctx)
	kept := make(chan error, 1)
	go func() { kept <- n.Keep(keeping, core) }()
	if err := w.settle(ctx, core, healed+w.plan.Settings.LiveWithin, &r); err != nil {
		enough()
		return r, err
	}
	r.Settled = w.Now() - healed
	enough()
	<-kept
	w.tellHowFar()
	w.phase(history.Phase{Name: history.PhaseSettled, Nodes: r.Behind, Clients: r.Unfinished, Left: r.Left})
	w.phase(history.Phase{Name: history.PhaseEnd})
	r.Virtual, r.Entries = w.Now(), w.lastEntry()
	return r, nil
}

// begin starts the cluster and its clients.
func (w *World) begin(ctx context.Context) error {
	for _, n := range w.plan.Settings.Nodes() {
		if n.Role != plan.Spare {
			if err := w.Start(n.Name); err != nil {
				return err
			}
		}
	}
	for w.Leader() == "" {
		if w.Now() > beginWithin {
			return ErrNoBeginning
		}
		if err := w.Wait(ctx, w.Now()+look); err != nil {
			return err
		}
	}
	for _, n := range w.plan.Settings.Nodes() {
		if n.Role == plan.Nonvoter {
			if err := w.adds(ctx, n.Name); err != nil {
				return err
			}
		}
	}
	for _, c := range w.plan.Clients() {
		if err := w.StartClient(c, false); err != nil {
			return err
		}
	}
	return nil
}

// adds adds a node. The operator may first ask one that waits to be added itself.
func (w *World) adds(ctx context.Context, name string) error {
	joining, cancel := context.WithTimeout(ctx, beginWithin)
	defer cancel()
	for {
		err := w.AddNonvoter(joining, name)
		if err == nil || w.Wait(joining, w.Now()+look) != nil {
			return err
		}
	}
}

// settle waits until the core's clients have finished, its nodes are equal, and the remains of
// other clients have been cleared. It gives up at the time patience.
func (w *World) settle(ctx context.Context, core nemesis.Core, patience time.Duration, r *RunResult) error {
	for {
		r.Unfinished, r.Behind = w.unfinished(core), core.Behind(w.Nodes(), w.lastEntry(), w.Leader(), w.apart)
		r.Left = w.left()
		quiet := len(r.Unfinished) == 0 && len(r.Behind) == 0 && r.Left == (history.Left{})
		if quiet || w.Now() >= patience {
			return nil
		}
		if err := w.Wait(ctx, min(w.Now()+look, patience)); err != nil {
			return err
		}
	}
}

func (w *World) unfinished(core nemesis.Core) []string {
	var names []string
	for _, c := range w.Clients() {
		if slices.Contains(core.Clients, c.Name) && !c.Done {
			names = append(names, c.Name)
		}
	}
	return names
}

// left returns what remains in the leader's state after all clients have stopped. It returns
// nothing while a client runs, because that client's session is still alive.
func (w *World) left() history.Left {
	for _, c := range w.Clients() {
		if c.Running {
			return history.Left{}
		}
	}
	n, err := w.node(w.Leader())
	if err != nil {
		return history.Left{}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return n.left
}

// tellHowFar records the progress of each node.
func (w *World) tellHowFar() {
	for _, n := range w.Nodes() {
		if n.Running && !n.Paused {
			w.deps.Record.Record(history.Applied{Node: n.Name, Index: n.Applied})
		}
	}
}

func (w *World) phase(p history.Phase) { w.deps.Record.Record(p) }

func (w *World) lastEntry() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.entries
}

// Header returns the first line of the history, which describes the run.
func Header(p plan.Plan, enabled []string) history.Header {
	s := p.Settings
	h := history.Header{
		Version: history.Version, Seed: p.Seed, Target: history.TargetSim, Plan: p.String(),
		Clients: p.Clients(), RatePercent: 1, DriftPercent: float64(p.Drift()) / million * 100, Tick: time.Second,
		RequestTimeout: p.Settings.RequestTimeout,
		SettleWithin:   s.LiveWithin, Limits: historyLimits(limits(s)), Mutants: enabled,
	}
	if s.Network == plan.Datagrams {
		h.Target = history.TargetSimFull
	}
	for _, n := range s.Nodes() {
		h.Nodes = append(h.Nodes, n.Name)
	}
	return h
}
