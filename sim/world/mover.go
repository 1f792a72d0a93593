package world

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"lockstep/api/lockpath"
	"lockstep/api/routes"
	"lockstep/chaos/fault"
	"lockstep/chaos/random"
	"lockstep/chaos/trafficlog"
	"lockstep/chaos/workload"
	"lockstep/client"
	"lockstep/client/admin/federation"
	"lockstep/linearizability/history"
	"lockstep/linearizability/model"
	"lockstep/sim/sandbox"
	"lockstep/transport/simnet"
)

// maxMovers is the maximum number of concurrent movers.
const maxMovers = 8

var (
	errNoMachine    = errors.New("world: all mover machines are in use")
	errMoverCrashed = errors.New("world: the mover has crashed")
)

// mover is a process that runs the production code behind `lockstep routes`. It is only affected by
// the fault that started it.
type mover struct {
	fault.Mover
	machine *machine
	gate    *sandbox.Sandbox
	cancel  context.CancelCauseFunc
	// phase is the last reported phase of the move. Both phase and Step are guarded by world.mu.
	phase federation.Phase
}

func (w *World) addMovers() error {
	for i := 0; i < maxMovers && w.plan.Settings.Federated(); i++ {
		m := w.newMachine(fmt.Sprint("m", i+1))
		w.movers = append(w.movers, &m)
		if err := w.join(m.name, simnet.AsClient(workload.Operator), m.clocks); err != nil {
			return err
		}
	}
	return nil
}

// federate forms the federation, if the plan has one.
func (w *World) federate(ctx context.Context) error {
	if !w.plan.Settings.Federated() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, beginWithin)
	defer cancel()
	for {
		err := w.runMover(ctx, new(mover), w.addClusters)
		if err == nil || w.Wait(ctx, w.Now()+time.Second) != nil {
			return err
		}
	}
}

func (w *World) addClusters(ctx context.Context, o *federation.Operator) error {
	if err := o.Activate(ctx, w.name, federation.ActivateOptions{First: true}); err != nil {
		return err
	}
	for _, other := range w.clusters[1:] {
		if _, err := o.Add(ctx, other.clientConfig(workload.Operator).Endpoints, federation.SyncOptions{}); err != nil {
			return err
		}
	}
	return nil
}

// RunMover implements fault.Federation.
func (w *World) RunMover(ctx context.Context, order fault.Mover) error {
	m := &mover{Mover: order}
	if m.Path != "" {
		return w.runMover(ctx, m, func(ctx context.Context, o *federation.Operator) error { return m.move(ctx, o, w.name) })
	}
	opts := federation.ActivateOptions{OldClusterStopped: true}
	home := w
	w.mu.Lock()
	for _, cluster := range w.clusters {
		opts.Clusters = append(opts.Clusters, cluster.name)
		if home.table.Routes == "" { // a wiped cluster does not know the others
			home = cluster
		}
	}
	w.mu.Unlock()
	return home.runMover(ctx, m, func(ctx context.Context, o *federation.Operator) error { return activateAndSync(ctx, o, opts) })
}

// activateAndSync activates each wiped or restored cluster. It syncs the routes even if that fails.
func activateAndSync(ctx context.Context, o *federation.Operator, opts federation.ActivateOptions) error {
	s, err := o.Status(ctx)
	if err != nil {
		return err
	}
	for _, m := range s.Clusters {
		if m.Err == nil && !m.Table.Active {
			err = errors.Join(err, o.Activate(ctx, m.Name, opts))
		}
	}
	syncErr := o.Sync(ctx, federation.SyncOptions{})
	if lost, is := errors.AsType[*federation.LostCopyError](syncErr); is { // an activation was interrupted
		err = errors.Join(err, o.Activate(ctx, lost.Cluster, opts))
	}
	return errors.Join(err, syncErr)
}

// runMover runs work in a new mover process, which discovers the federation through this cluster.
func (w *World) runMover(ctx context.Context, m *mover, work func(context.Context, *federation.Operator) error) error {
	ctx, m.cancel = context.WithCancelCause(ctx)
	defer m.cancel(nil)
	deps, err := w.startMover(m)
	if err != nil {
		return err
	}
	cfg := w.clientConfig(workload.Operator)
	ended := make(chan error, 1)
	go func() { ended <- withOperator(ctx, cfg, deps, work) }()
	select {
	case err = <-ended:
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	m.end(history.ProcessStopped, err)
	return err
}

func withOperator(ctx context.Context, cfg client.Config, deps client.Deps, work func(context.Context, *federation.Operator) error) error {
	c, err := client.New(ctx, cfg, deps)
	if err != nil {
		return err
	}
	defer c.Close()
	o := federation.New(c)
	defer o.Close()
	return work(ctx, o)
}

// startMover assigns a machine to a mover.
func (w *World) startMover(m *mover) (client.Deps, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	i := slices.IndexFunc(w.movers, func(one *machine) bool { return one.gate == nil })
	if i < 0 {
		return client.Deps{}, errNoMachine
	}
	at, g := w.movers[i], sandbox.New()
	m.machine, m.gate = at, g
	at.gate = g
	at.incarnation++
	w.recordProcess(at.name, history.ProcessStarted, "")
	return client.Deps{
		Network:  g.Network(w.net.hosts[at.name].enter(), w.delays.here),
		Clocks:   at.clocks.Clocks(g),
		Rand:     random.New(w.plan.Seed, random.ForClients, uint64(operators+1+i)<<16+at.incarnation),
		Logger:   slog.New(g.Handler(w.deps.Logger.Handler())).With("mover", at.name),
		Observer: trafficlog.New(at.name, at.incarnation, m, w.Now),
	}, nil
}

// end stops the process if it is still running. The caller holds world.mu.
func (m *mover) end(fate history.ProcessTransition, err error) {
	if m.machine.gate != m.gate {
		return
	}
	reason := ""
	if err != nil {
		reason = err.Error()
	}
	m.machine.world.recordProcess(m.machine.name, fate, reason)
	m.machine.kill()
	go m.cancel(err)
}

func (m *mover) move(ctx context.Context, o *federation.Operator, to string) error {
	r := routes.Range{Prefix: lockpath.Namespace(m.Path), SlotCount: uint32(m.Slots)}
	if r.SlotCount > 0 {
		r.FirstSlot = min(uint32(model.HashSlot(m.Path))/r.SlotCount*r.SlotCount, routes.Slots-r.SlotCount)
		if err := o.Spread(ctx, r.Prefix); err != nil {
			return err
		}
	}
	return o.Move(ctx, r, to, federation.MoveOptions{Pause: m.Pause, Revoke: m.Revoke, Progress: m.progress})
}

func (m *mover) progress(s federation.Step) {
	defer m.gate.Pass()
	m.machine.world.mu.Lock()
	defer m.machine.world.mu.Unlock()
	m.phase = s.Phase
	if m.Step.String() == string(s.Phase) {
		m.interrupt()
	}
}

// Record implements history.Recorder. It only records requests, since their effects appear in the logs.
func (m *mover) Record(event history.Event) {
	_, event = history.UnwrapClusterEvent(event)
	request, is := event.(history.Request)
	if !is || request.Command.Kind >= history.FirstReadKind {
		return
	}
	w := m.machine.world
	w.record.Record(request)
	w.mu.Lock()
	defer w.mu.Unlock()
	sendsRoutes := request.Command.Kind == history.CommandSetRoutes || request.Command.Kind == history.CommandActivateCluster
	telling := sendsRoutes && (m.phase == federation.PhaseGiven || m.Path == "")
	cleaning := request.Command.Kind == history.CommandCopyValues && m.phase == federation.PhaseMoved
	if telling && m.Step == fault.StepTelling || cleaning && m.Step == fault.StepCleaning {
		m.interrupt()
	}
}

// interrupt injects the fault planned for the current step. The caller holds world.mu.
func (m *mover) interrupt() {
	if m.machine.gate != m.gate {
		return
	}
	m.Step = 0
	m.machine.world.nemesis.Happened(fault.EventMover, "")
	switch {
	case m.Crashes:
		m.end(history.ProcessCrashed, errMoverCrashed)
	case m.Stalls > 0:
		m.machine.pause(fault.PauseProcess)
		time.AfterFunc(m.Stalls, m.resume) //nolint:forbidigo // runs in virtual time
	}
}

func (m *mover) resume() {
	m.machine.world.mu.Lock()
	defer m.machine.world.mu.Unlock()
	if m.machine.gate == m.gate {
		m.machine.resume()
	}
}
