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

const testCapabilities = fault.CanCutLinks | fault.CanResetConns | fault.CanCrash | fault.CanCrashClients | fault.CanCommandClients

type testTarget struct{ *testEnv }

var _ fault.Target = testTarget{}

func (t testTarget) Capabilities() fault.Capabilities { return testCapabilities }

func (t testTarget) Now() time.Duration { return t.now() }

func (t testTarget) WaitUntil(ctx context.Context, deadline time.Duration) error {
	select {
	case <-t.cluster.Clocks().Mono.After(deadline - t.now()):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (t testTarget) Leader() string { return t.cluster.CurrentLeader() }

func (t testTarget) Nodes() []fault.NodeState {
	var all []fault.NodeState
	for _, name := range t.cluster.Names() {
		all = append(all, fault.NodeState{Name: name, Running: t.cluster.Node(name) != nil, IsMember: true, IsVoter: true})
	}
	return all
}

func (t testTarget) Clients() []fault.ClientState {
	var all []fault.ClientState
	for _, name := range t.plan.Clients() {
		s := fault.ClientState{Name: name}
		proc := t.processesByName[name]
		select {
		case err := <-proc.exitErrCh:
			proc.exitErrCh <- err
			s.Done = err == nil
		default:
			s.Running = true
		}
		all = append(all, s)
	}
	return all
}

func (t testTarget) networkHost(name string) string {
	if strings.HasPrefix(name, "c") {
		return t.processesByName[name].host
	}
	return name
}

func (t testTarget) CutLink(from, to string) error {
	t.cluster.Net().CutLink(t.networkHost(from), t.networkHost(to))
	return nil
}

func (t testTarget) RestoreLink(from, to string) error {
	t.cluster.Net().RestoreLink(t.networkHost(from), t.networkHost(to))
	return nil
}

func (t testTarget) SetLinkQuality(from, to string, q fault.LinkQuality) error {
	t.cluster.Net().SetLink(t.networkHost(from), t.networkHost(to), simnet.LinkQuality{
		Latency: t.plan.Settings.Latency + q.Latency, Bandwidth: int64(q.Bandwidth),
	})
	return nil
}

func (t testTarget) ResetConnections(a, b string) error {
	t.cluster.Net().ResetConnections(t.networkHost(a), t.networkHost(b))
	return nil
}

func (t testTarget) Crash(name string, _ fault.UnsyncedWrites) error {
	if proc := t.processesByName[name]; proc != nil {
		t.cluster.Net().Crash(proc.host)
		t.stopClient(name)
		return nil
	}
	t.cluster.Crash(name)
	return nil
}

func (t testTarget) StartNode(node string) error {
	t.cluster.StartNode(node)
	return nil
}

func (t testTarget) Stop(name string) error {
	if t.processesByName[name] != nil {
		t.stopClient(name)
		return nil
	}
	t.cluster.Shutdown(name)
	return nil
}

func (t testTarget) StartClient(name string) error {
	t.startClient(name)
	return nil
}

func (t testTarget) SendCommand(client string, cmd fault.ClientCommand) error {
	t.processesByName[client].commandCh <- cmd
	return nil
}

func (testTarget) Pause(string, fault.PauseMode) error            { return fault.ErrUnsupported }
func (testTarget) Resume(string) error                            { return fault.ErrUnsupported }
func (testTarget) SetDiskQuality(string, fault.DiskQuality) error { return fault.ErrUnsupported }
func (testTarget) CorruptDisk(string, fault.DiskCorruption) error { return fault.ErrUnsupported }
func (testTarget) CopyDisk(string) error                          { return fault.ErrUnsupported }
func (testTarget) SwapDisk(string, fault.DiskContents) error      { return fault.ErrUnsupported }
func (testTarget) AcceptNewDisk(context.Context, string) error    { return fault.ErrUnsupported }
func (testTarget) StartIntruder(fault.Intruder) error             { return fault.ErrUnsupported }
func (testTarget) RemoveIntruder(string) error                    { return fault.ErrUnsupported }
func (testTarget) AddToRivalCluster(context.Context, string, string) error {
	return fault.ErrUnsupported
}

func (testTarget) SetClockRate(string, fault.ClockRate) error { return fault.ErrUnsupported }

func (testTarget) SetPreemption(string, fault.Preemption) error { return fault.ErrUnsupported }

func (testTarget) JumpWallClock(string, time.Duration) error { return fault.ErrUnsupported }

func (testTarget) AddNonvoter(context.Context, string) error { return fault.ErrUnsupported }

func (testTarget) AddVoter(context.Context, string) error { return fault.ErrUnsupported }

func (testTarget) Demote(context.Context, string) error { return fault.ErrUnsupported }

func (testTarget) TransferViaAdminAPI(context.Context, string) error { return fault.ErrUnsupported }

func (testTarget) ReplaceMember(context.Context, string, string) error { return fault.ErrUnsupported }

func (testTarget) SetAddress(context.Context, string) error { return fault.ErrUnsupported }

func (testTarget) Promote(context.Context, string) error { return fault.ErrUnsupported }

func (testTarget) RemoveMember(context.Context, string) error { return fault.ErrUnsupported }

func (testTarget) RevokeCertificate(context.Context, string) error { return fault.ErrUnsupported }

func (testTarget) ReplaceCertificate(string) error { return fault.ErrUnsupported }

func (testTarget) SetACL(context.Context, fault.AccessList) error { return fault.ErrUnsupported }

func (testTarget) TransferLeadership(context.Context, string) error { return fault.ErrUnsupported }

func (testTarget) Backup(context.Context) error { return fault.ErrUnsupported }

func (testTarget) Snapshot(context.Context, string) error { return fault.ErrUnsupported }

func (testTarget) Restore(fault.RestoreSpec) error { return fault.ErrUnsupported }

func (testTarget) RunRangeMove(context.Context, fault.RangeMove) error { return fault.ErrUnsupported }
func (testTarget) IsSafeToRestore(fault.RestoreSpec) bool              { return false }

// TestRandomPlansFinishAfterHealing runs generated plans and checks that the core clients finish after healing.
// CHAOS_SEEDS sets the number of runs, and CHAOS_FIRST sets the first seed.
func TestRandomPlansFinishAfterHealing(t *testing.T) {
	seeds, err := strconv.ParseUint(os.Getenv("CHAOS_SEEDS"), 10, 64)
	if err != nil {
		seeds = 8
	}
	first, _ := strconv.ParseUint(os.Getenv("CHAOS_FIRST"), 10, 64)
	for seed := first; seed < first+seeds; seed++ {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			p := plan.Generate(seed, plan.GenerateOptions{Capabilities: testCapabilities, MaxOpsPerSecond: 60, Duration: 15 * time.Second})
			withPlan(t, p, func(env *testEnv) { runPlanWithNemesis(env, testTarget{env}) })
		})
	}
}

func runPlanWithNemesis(env *testEnv, target testTarget) {
	t, ctx := env.t, context.Background()
	for _, name := range env.plan.Clients() {
		env.startClient(name)
	}
	n := nemesis.New(env.plan, target, env.recorder)
	assert.NoError(t, n.InjectFaults(ctx))
	healed, err := n.Heal(ctx)
	assert.NoError(t, err)
	close(env.healedCh)
	liveCtx, cancel := context.WithTimeout(ctx, env.plan.Settings.LivenessTimeout)
	defer cancel()
	superviseErr := make(chan error, 1)
	go func() { superviseErr <- n.SuperviseHealedSet(liveCtx, healed) }()
	for liveCtx.Err() == nil && slices.ContainsFunc(target.Clients(), func(c fault.ClientState) bool {
		return slices.Contains(healed.Clients, c.Name) && !c.Done
	}) {
		env.sleep(100 * time.Millisecond)
	}
	assert.NoError(t, liveCtx.Err(), "the core's clients are not through")
	cancel()
	assert.NoError(t, <-superviseErr)
	env.stopAllClients() // clients outside the core are still running
	env.assertMutualExclusion()
	faults := eventsOfType[history.Fault](env)
	t.Logf("%d events, %d operations, %d grants, %d edges of faults, core %v, %v",
		len(env.historyLines()), len(eventsOfType[history.Call](env)), env.countOutcomes(history.OpAcquire)[history.OutcomeOK],
		len(faults), healed, n.FaultTallies())
}
