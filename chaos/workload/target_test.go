package workload_test

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"lockstep/chaos/fault"
	"lockstep/chaos/nemesis"
	"lockstep/chaos/plan"
	"lockstep/linearizability/history"
	"lockstep/transport/simnet"
)

// can lists the faults supported by the in-process test cluster.
const can = fault.CanCutLinks | fault.CanResetConns | fault.CanCrash | fault.CanCrashClients | fault.CanCommandClients

// target adapts world to fault.Target.
type target struct{ *world }

var _ fault.Target = target{}

func (t target) Capabilities() fault.Capabilities { return can }

func (t target) Now() time.Duration { return t.now() }

func (t target) WaitUntil(ctx context.Context, until time.Duration) error {
	select {
	case <-t.cluster.Clocks().Mono.After(until - t.now()):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (t target) Leader() string { return t.cluster.CurrentLeader() }

func (t target) Nodes() []fault.NodeState {
	var all []fault.NodeState
	for _, name := range t.cluster.Names() {
		all = append(all, fault.NodeState{Name: name, Running: t.cluster.Node(name) != nil, IsMember: true, IsVoter: true})
	}
	return all
}

func (t target) Clients() []fault.ClientState {
	var all []fault.ClientState
	for _, name := range t.plan.Clients() {
		s := fault.ClientState{Name: name}
		r := t.processes[name]
		select {
		case err := <-r.done:
			r.done <- err
			s.Done = err == nil
		default:
			s.Running = true
		}
		all = append(all, s)
	}
	return all
}

// host returns the network host of a process.
func (t target) host(name string) string {
	if strings.HasPrefix(name, "c") {
		return t.processes[name].host
	}
	return name
}

func (t target) CutLink(from, to string) error {
	t.cluster.Net().Cut(t.host(from), t.host(to))
	return nil
}

func (t target) RestoreLink(from, to string) error {
	t.cluster.Net().Join(t.host(from), t.host(to))
	return nil
}

func (t target) SetLinkQuality(from, to string, q fault.LinkQuality) error {
	t.cluster.Net().SetLink(t.host(from), t.host(to), simnet.Quality{
		Latency: t.plan.Settings.Latency + q.Latency, Bandwidth: int64(q.Bandwidth),
	})
	return nil
}

func (t target) ResetConnections(a, b string) error {
	t.cluster.Net().ResetConnections(t.host(a), t.host(b))
	return nil
}

func (t target) Crash(name string, _ fault.UnsyncedWrites) error {
	if r := t.processes[name]; r != nil {
		t.cluster.Net().Crash(r.host)
		t.halt(name)
		return nil
	}
	t.cluster.Crash(name)
	return nil
}

func (t target) StartNode(node string) error {
	t.cluster.StartNode(node)
	return nil
}

func (t target) Stop(name string) error {
	if t.processes[name] != nil {
		t.halt(name)
		return nil
	}
	t.cluster.Shutdown(name)
	return nil
}

func (t target) StartClient(name string) error {
	t.start(name)
	return nil
}

func (t target) SendCommand(client string, o fault.ClientCommand) error {
	t.processes[client].orders <- o
	return nil
}

func (target) Pause(string, fault.PauseMode) error                     { return fault.ErrUnsupported }
func (target) Resume(string) error                                     { return fault.ErrUnsupported }
func (target) SetDiskQuality(string, fault.DiskQuality) error          { return fault.ErrUnsupported }
func (target) CorruptDisk(string) error                                { return fault.ErrUnsupported }
func (target) CopyDisk(string) error                                   { return fault.ErrUnsupported }
func (target) SwapDisk(string, fault.DiskContents) error               { return fault.ErrUnsupported }
func (target) AcceptNewDisk(context.Context, string) error             { return fault.ErrUnsupported }
func (target) StartIntruder(fault.Intruder) error                      { return fault.ErrUnsupported }
func (target) RemoveIntruder(string) error                             { return fault.ErrUnsupported }
func (target) AddToRivalCluster(context.Context, string, string) error { return fault.ErrUnsupported }
func (target) SetClockRate(string, fault.ClockRate) error              { return fault.ErrUnsupported }
func (target) SetPreemption(string, fault.Preemption) error            { return fault.ErrUnsupported }
func (target) JumpWallClock(string, time.Duration) error               { return fault.ErrUnsupported }
func (target) AddNonvoter(context.Context, string) error               { return fault.ErrUnsupported }
func (target) AddVoter(context.Context, string) error                  { return fault.ErrUnsupported }
func (target) Demote(context.Context, string) error                    { return fault.ErrUnsupported }
func (target) TransferViaAdminAPI(context.Context, string) error       { return fault.ErrUnsupported }
func (target) ReplaceMember(context.Context, string, string) error     { return fault.ErrUnsupported }
func (target) SetAddress(context.Context, string) error                { return fault.ErrUnsupported }
func (target) Promote(context.Context, string) error                   { return fault.ErrUnsupported }
func (target) RemoveMember(context.Context, string) error              { return fault.ErrUnsupported }
func (target) SetACL(context.Context, fault.AccessList) error          { return fault.ErrUnsupported }
func (target) TransferLeadership(context.Context, string) error        { return fault.ErrUnsupported }
func (target) Backup(context.Context) error                            { return fault.ErrUnsupported }
func (target) Snapshot(context.Context, string) error                  { return fault.ErrUnsupported }
func (target) Restore(fault.RestoreSpec) error                         { return fault.ErrUnsupported }
func (target) RunRangeMove(context.Context, fault.RangeMove) error     { return fault.ErrUnsupported }
func (target) IsSafeToRestore(fault.RestoreSpec) bool                  { return false }

// TestRandomPlans runs generated plans and checks that the core clients finish after healing.
// CHAOS_SEEDS sets the number of runs, and CHAOS_FIRST sets the first seed.
func TestRandomPlans(t *testing.T) {
	seeds, err := strconv.ParseUint(os.Getenv("CHAOS_SEEDS"), 10, 64)
	if err != nil {
		seeds = 8
	}
	first, _ := strconv.ParseUint(os.Getenv("CHAOS_FIRST"), 10, 64)
	for seed := first; seed < first+seeds; seed++ {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			p := plan.Generate(seed, plan.GenerateOptions{Capabilities: can, MaxOpsPerSecond: 60, Duration: 15 * time.Second})
			playWorld(t, p, func(w *world) { playPlan(w, target{w}) })
		})
	}
}

func playPlan(w *world, target target) {
	t, ctx := w.t, context.Background()
	for _, name := range w.plan.Clients() {
		w.start(name)
	}
	n := nemesis.New(w.plan, target, w.record)
	assert.NoError(t, n.InjectFaults(ctx))
	core, err := n.Heal(ctx)
	assert.NoError(t, err)
	close(w.healed)
	within, cancel := context.WithTimeout(ctx, w.plan.Settings.LivenessTimeout)
	defer cancel()
	kept := make(chan error, 1)
	go func() { kept <- n.SuperviseHealed(within, core) }()
	for within.Err() == nil && slices.ContainsFunc(target.Clients(), func(c fault.ClientState) bool {
		return slices.Contains(core.Clients, c.Name) && !c.Done
	}) {
		w.pass(100 * time.Millisecond)
	}
	assert.NoError(t, within.Err(), "the core's clients are not through")
	cancel()
	assert.NoError(t, <-kept)
	w.haltAll() // clients outside the core are still running
	w.exclusive()
	faults := of[history.Fault](w)
	t.Logf("%d events, %d operations, %d grants, %d edges of faults, core %v, %v",
		len(w.lines()), len(of[history.Call](w)), w.outcomes(history.OpAcquire)[history.OutcomeOK], len(faults), core, n.Tallies())
}
