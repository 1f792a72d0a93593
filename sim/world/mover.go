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
	"lockstep/client/admin/federation"
	"lockstep/internal/clientapi"
	"lockstep/internal/clientext"
	"lockstep/linearizability/history"
	"lockstep/linearizability/model"
	"lockstep/sim/sandbox"
	"lockstep/transport/simnet"
)

const maxRangeMovers = 8

var (
	errNoMoverMachine = errors.New("world: all mover machines are in use")
	errMoverCrashed   = errors.New("world: the mover has crashed")
)

// rangeMover is a process that runs the production code behind `lockstep routes`. It is only affected by
// the fault that started it.
type rangeMover struct {
	fault.RangeMove
	machine *machine
	sandbox *sandbox.Sandbox
	cancel  context.CancelCauseFunc
	// movePhase is the last reported phase of the move. world.mu guards it and the step to interrupt.
	movePhase federation.Phase
}

func (w *World) addRangeMoverMachines() error {
	for i := 0; i < maxRangeMovers && w.plan.Settings.Federated(); i++ {
		m := w.newMachine(fmt.Sprint("m", i+1))
		w.rangeMoverMachines = append(w.rangeMoverMachines, &m)
		if err := w.attachToNetwork(m.name, simnet.ClientIdentity(workload.OperatorPrincipal), m.clocks); err != nil {
			return err
		}
	}
	return nil
}

// formFederation forms the federation, if the plan has one.
func (w *World) formFederation(ctx context.Context) error {
	if !w.plan.Settings.Federated() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, startupTimeout)
	defer cancel()
	steps := []func() error{func() error { return w.runInRangeMover(ctx, new(rangeMover), w.addClustersToFederation) }}
	if w.plan.Settings.HasAdminSettings {
		steps = slices.Insert(steps, 0, func() error { return w.createAdminSettings(ctx) })
		for _, cluster := range w.clusters {
			steps = append(steps, func() error { return cluster.changeAdminSettings(ctx) })
		}
	}
	for _, step := range steps {
		for err := step(); err != nil; err = step() {
			if w.WaitUntil(ctx, w.Now()+time.Second) != nil {
				return err
			}
		}
	}
	return nil
}

func (w *World) addClustersToFederation(ctx context.Context, o *federation.Operator) error {
	if err := o.Activate(ctx, w.clusterName, federation.ActivateOptions{NewFederation: true}); err != nil {
		return err
	}
	for _, other := range w.clusters[1:] {
		if _, err := o.Add(ctx, other.clientConfig(workload.OperatorPrincipal).Endpoints, federation.SyncOptions{}); err != nil {
			return err
		}
	}
	return nil
}

// RunRangeMove implements fault.FederationControl.
func (w *World) RunRangeMove(ctx context.Context, order fault.RangeMove) error {
	m := &rangeMover{RangeMove: order}
	if m.Path != "" {
		return w.runInRangeMover(ctx, m, func(ctx context.Context, o *federation.Operator) error { return m.moveRange(ctx, o, w.clusterName) })
	}
	opts := federation.ActivateOptions{OldClusterStopped: true}
	home := w
	w.mu.Lock()
	for _, cluster := range w.clusters {
		opts.Clusters = append(opts.Clusters, cluster.clusterName)
		if home.routeTable.Routes == "" { // a wiped cluster does not know the others
			home = cluster
		}
	}
	w.mu.Unlock()
	return home.runInRangeMover(ctx, m,
		func(ctx context.Context, o *federation.Operator) error { return activateAndSyncRoutes(ctx, o, opts) })
}

// activateAndSyncRoutes activates each wiped or restored cluster. It syncs the routes even if that fails.
func activateAndSyncRoutes(ctx context.Context, o *federation.Operator, opts federation.ActivateOptions) error {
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
	if lost, ok := errors.AsType[*federation.LostCopyError](syncErr); ok { // an activation was interrupted
		err = errors.Join(err, o.Activate(ctx, lost.Cluster, opts))
	}
	return errors.Join(err, syncErr)
}

// runInRangeMover runs work in a new mover process, which discovers the federation through this cluster.
func (w *World) runInRangeMover(ctx context.Context, m *rangeMover, work func(context.Context, *federation.Operator) error) error {
	ctx, m.cancel = context.WithCancelCause(ctx)
	defer m.cancel(nil)
	deps, err := w.startRangeMover(m)
	if err != nil {
		return err
	}
	cfg := w.clientConfig(workload.OperatorPrincipal)
	doneCh := make(chan error, 1)
	go func() {
		defer func() {
			// The goroutines of a crashed process exit one by one. This one may have seen the partial result of
			// another before it noticed the crash, which cannot happen in a real process.
			if m.sandbox.IsClosed() {
				_ = recover()
			}
		}()
		doneCh <- withFederationOperator(ctx, cfg, deps, work)
	}()
	select {
	case err = <-doneCh:
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	m.terminateProcess(history.ProcessStopped, err)
	return err
}

func withFederationOperator(
	ctx context.Context, cfg clientapi.Config, deps clientapi.Deps, work func(context.Context, *federation.Operator) error,
) error {
	c, err := clientext.New(ctx, cfg, deps)
	if err != nil {
		return err
	}
	defer c.Close()
	o := federation.New(c)
	defer o.Close()
	return work(ctx, o)
}

func (w *World) startRangeMover(m *rangeMover) (clientapi.Deps, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	i := slices.IndexFunc(w.rangeMoverMachines, func(candidate *machine) bool { return candidate.sandbox == nil })
	if i < 0 {
		return clientapi.Deps{}, errNoMoverMachine
	}
	assigned, sb := w.rangeMoverMachines[i], sandbox.New()
	m.machine, m.sandbox = assigned, sb
	assigned.sandbox = sb
	assigned.incarnation++
	w.recordProcessEvent(assigned.name, history.ProcessStarted, "")
	return clientapi.Deps{
		Network:  sb.WrapNetwork(w.net.hostsByName[assigned.name].openProcessNetwork(), w.ioDelays.maybeSleep),
		Clocks:   assigned.clocks.Clocks(sb),
		Rand:     random.New(w.plan.Seed, random.StreamClients, uint64(rngOperator+1+i)<<16+assigned.incarnation),
		Logger:   slog.New(sb.WrapLogHandler(w.deps.Logger.Handler())).With("mover", assigned.name),
		Observer: trafficlog.New(assigned.name, assigned.incarnation, m, w.Now),
	}, nil
}

// terminateProcess stops the process if it is still running. The caller holds world.mu.
func (m *rangeMover) terminateProcess(fate history.ProcessTransition, err error) {
	if m.machine.sandbox != m.sandbox {
		return
	}
	reason := ""
	if err != nil {
		reason = err.Error()
	}
	m.machine.world.recordProcessEvent(m.machine.name, fate, reason)
	m.machine.kill()
	go m.cancel(err)
}

func (m *rangeMover) moveRange(ctx context.Context, o *federation.Operator, to string) error {
	r := routes.Range{Prefix: lockpath.Namespace(m.Path), SlotCount: uint32(m.SlotCount)}
	if r.SlotCount > 0 {
		r.FirstSlot = min(uint32(model.HashSlot(m.Path))/r.SlotCount*r.SlotCount, routes.SlotsPerNamespace-r.SlotCount)
		if err := o.Spread(ctx, r.Prefix); err != nil {
			return err
		}
	}
	return o.Move(ctx, r, to, federation.MoveOptions{MaxPause: m.Pause, Revoke: m.Revoke, OnProgress: m.onProgress})
}

func (m *rangeMover) onProgress(s federation.Step) {
	defer m.sandbox.WaitIfPaused()
	m.machine.world.mu.Lock()
	defer m.machine.world.mu.Unlock()
	m.movePhase = s.Phase
	if m.InterruptAtStep.String() == string(s.Phase) {
		m.injectFault()
	}
}

// Record implements history.Recorder. It only records requests, since their effects appear in the logs.
func (m *rangeMover) Record(event history.Event) {
	_, event = history.UnwrapClusterEvent(event)
	request, ok := event.(history.Request)
	if !ok || request.Command.Kind >= history.FirstReadCommandKind {
		return
	}
	w := m.machine.world
	w.recorder.Record(request)
	w.mu.Lock()
	defer w.mu.Unlock()
	sendsRoutes := request.Command.Kind == history.CommandSetRoutes || request.Command.Kind == history.CommandActivateCluster
	isPublishing := sendsRoutes && (m.movePhase == federation.PhaseTransferred || m.Path == "")
	isCleaning := request.Command.Kind == history.CommandCopyValues && m.movePhase == federation.PhaseMoved
	if isPublishing && m.InterruptAtStep == fault.MoveStepSyncingRoutes || isCleaning && m.InterruptAtStep == fault.MoveStepCleaning {
		m.injectFault()
	}
}

// injectFault injects the fault planned for the current step. The caller holds world.mu.
func (m *rangeMover) injectFault() {
	if m.machine.sandbox != m.sandbox {
		return
	}
	m.InterruptAtStep = 0
	m.machine.world.nemesis.ReportEvent(fault.EventRangeMoveStep, "")
	switch {
	case m.CrashOnInterrupt:
		m.terminateProcess(history.ProcessCrashed, errMoverCrashed)
	case m.StallDuration > 0:
		m.machine.pause(fault.PauseModeProcess)
		time.AfterFunc(m.StallDuration, m.resume) //nolint:forbidigo // runs in virtual time
	}
}

func (m *rangeMover) resume() {
	m.machine.world.mu.Lock()
	defer m.machine.world.mu.Unlock()
	if m.machine.sandbox == m.sandbox {
		m.machine.resume()
	}
}
