package nemesis

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"lockstep/chaos/fault"
	"lockstep/chaos/plan"
	"lockstep/chaos/random"
	"lockstep/linearizability/history"
)

// runPlanText runs a plan against a fake target. The callbacks configure the target and inspect the result.
func runPlanText(t *testing.T, text string, configure func(*fakeTarget), inspect func(*fakeTarget, *Nemesis)) (*fakeTarget,
	[]history.Fault,
) {
	t.Helper()
	p, err := plan.Parse(text)
	require.NoError(t, err)
	var target *fakeTarget
	var n *Nemesis
	var records []history.Fault
	inVirtualTime(t, func() {
		target = newFakeTarget(p.Settings, 2)
		if configure != nil {
			configure(target)
		}
		n = New(p, target, recorderFunc(func(e history.Event) { records = append(records, e.(history.Fault)) }))
		err = n.InjectFaults(context.Background())
		if err == nil && inspect != nil {
			inspect(target, n)
		}
		n.cancelActions()
	})
	require.NoError(t, err)
	target.assertCallsValid(t)
	return target, records
}

// An effect shared by two faults lasts until both have healed.
func TestOverlappingFaultsHealTogether(t *testing.T) {
	target, records := runPlanText(t, `
		plan 2
		set duration=20s
		fault 1 at=1s for=5s partition shape=isolate who=n2
		fault 2 at=2s for=10s partition shape=isolate who=n2
		fault 3 at=3s for=2s crash who=n3
		fault 4 at=4s for=4s slow-disk who=n1 by=1s
		fault 5 at=5s for=5s slow-disk who=n1 by=2s
	`, nil, nil)
	assert.Empty(t, target.activeEffects())
	joins := 0
	for _, line := range target.callLog {
		if strings.Contains(line, "join") {
			joins++
			assert.True(t, strings.HasPrefix(line, "12s "), line)
		}
	}
	assert.Equal(t, 4, joins)
	assert.Contains(t, target.callLog, "8s disk n1 {SyncDelay:2s StallIO:false FailSyncs:false NoSpace:false}", "the worse of the two stays")
	assert.Len(t, records, 10)
}

// A process that crashes while paused must be restarted rather than resumed.
func TestCrashEndsAPause(t *testing.T) {
	target, _ := runPlanText(t, `
		plan 2
		set duration=20s
		fault 1 at=1s for=10s pause who=n2
		fault 2 at=2s for=2s crash-all
		fault 3 at=2500ms for=1s pause who=n2
	`, nil, nil)
	assert.Empty(t, target.activeEffects())
	assert.NotContains(t, strings.Join(target.callLog, "\n"), "resume")
}

// Selectors are resolved at injection time, and the chosen processes are recorded.
func TestSelectorsResolveAtInjection(t *testing.T) {
	_, records := runPlanText(t, `
		plan 2
		set duration=20s
		fault 1 at=1s for=1s partition shape=isolate-leader clients=yes
		fault 2 at=3s transfer who=n3
		fault 3 at=5s for=1s partition shape=isolate-leader
		fault 4 at=7s for=1s crash who=follower
	`, nil, nil)
	injected := map[uint64][]string{}
	for _, f := range records {
		injected[f.ID] = f.Targets
	}
	assert.Equal(t, []string{"n1"}, injected[1])
	assert.NotContains(t, injected[4], "n3")
	assert.Equal(t, "clients=yes", records[0].Parameters)
}

func TestFastFollowerHasNoDiskFault(t *testing.T) {
	for _, c := range []struct{ slow, fast string }{{"n2", "n3"}, {"n3", "n2"}} {
		_, records := runPlanText(t, `
			plan 2
			set duration=20s
			fault 1 at=1s for=9s slow-disk who=`+c.slow+`
			fault 2 at=3s for=1s crash who=fast-follower
		`, nil, nil)
		assert.Equal(t, []string{c.fast}, records[1].Targets)
	}
}

func TestExitedProcessesAreRestarted(t *testing.T) {
	target, _ := runPlanText(t, `
		plan 2
		set duration=20s
		set restart-after=2s
		fault 1 at=1s for=3s failing-disk who=n2
	`, func(f *fakeTarget) { f.clients["c2"].Running = false }, nil)
	assert.Empty(t, target.activeEffects())
	assert.Contains(t, target.callLog, "4s start c2")
	halts := 0
	for _, line := range target.callLog {
		if strings.Contains(line, "start n2") {
			halts++
		}
	}
	assert.NotZero(t, halts)
}

// Healing must restore every client's link speed, because a slow client holds each lock for seconds
// and would delay the healed clients.
func TestHealRestoresAllClientLinks(t *testing.T) {
	var healed HealedSet
	target, _ := runPlanText(t, `
		plan 2
		set duration=20s
		set core-clients=1
		fault 1 at=10s for=1h jitter by=900ms
	`, nil, func(target *fakeTarget, n *Nemesis) {
		assert.NotZero(t, target.linkQuality[directedLink{"c1", "n1"}])
		var err error
		healed, err = n.Heal(context.Background())
		assert.NoError(t, err)
	})
	for _, client := range []string{"c1", "c2"} {
		for _, node := range healed.Nodes {
			assert.Zero(t, target.linkQuality[directedLink{client, node}], "%s to %s", client, node)
			assert.Zero(t, target.linkQuality[directedLink{node, client}], "%s to %s", node, client)
		}
	}
}

// A replaced node may become a voter after the operator's request has timed out. It must still be
// healed, because the quorum may depend on it.
func TestNodeThatReturnsLateIsHealed(t *testing.T) {
	late := func(target *fakeTarget) { target.catchUpTimes = map[string]time.Duration{"n3": 25 * time.Second} }
	runPlanText(t, `
		plan 2
		set duration=30s
		fault 1 at=1s for=40s replaced-disk who=n3
	`, late, func(_ *fakeTarget, n *Nemesis) {
		healed, err := n.Heal(context.Background())
		assert.NoError(t, err)
		assert.Equal(t, []string{"n1", "n2", "n3"}, healed.Nodes)
	})
}

// After healing, only core processes are restarted.
func TestHealLeavesOtherProcessesFaulty(t *testing.T) {
	var healed HealedSet
	target, _ := runPlanText(t, `
		plan 2
		set duration=20s
		set voters=5
		set core-clients=1
		fault 1 at=10s for=1h partition shape=blackout
		fault 2 at=11s for=1h crash-all
		fault 3 at=12s for=1h client-pause client=c1
		fault 4 at=13s for=1h node-clock-rate who=n1 rate=+1%
	`, nil, func(target *fakeTarget, n *Nemesis) {
		var err error
		healed, err = n.Heal(context.Background())
		assert.NoError(t, err)
		target.nodes[healed.Nodes[0]].Running = false
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		assert.NoError(t, n.SuperviseHealedSet(ctx, healed))
	})
	assert.Len(t, healed.Nodes, 3)
	assert.Len(t, healed.Clients, 1)
	processes := []string{"n1", "n2", "n3", "n4", "n5", "c1", "c2"}
	for _, a := range processes {
		for _, b := range processes {
			bothHealed := healed.contains(a) && healed.contains(b)
			assert.Equal(t, a != b && !bothHealed, target.cutLinks[directedLink{a, b}], "%s to %s", a, b)
		}
	}
	for name, s := range target.nodes {
		assert.Equal(t, slices.Contains(healed.Nodes, name), s.Running, name)
	}
	assert.Equal(t, !slices.Contains(healed.Clients, "c1"), target.clients["c1"].Paused)
}

func TestTargetFailureAbortsRun(t *testing.T) {
	p, err := plan.Parse("plan 2\nfault 1 at=1s crash")
	require.NoError(t, err)
	stopped, cancel := context.WithCancelCause(t.Context())
	cancel(errFake)
	for name, c := range map[string]struct {
		ctx  context.Context
		fail error
		want error
	}{
		"an error":           {context.Background(), errFake, errFake},
		"a missing ability":  {context.Background(), fmt.Errorf("not here: %w", fault.ErrUnsupported), nil},
		"an unknown name":    {context.Background(), fmt.Errorf("who: %w", fault.ErrUnknownName), nil},
		"a context that end": {stopped, nil, errFake},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func() {
				target := newFakeTarget(p.Settings, 0)
				target.injectedErr = c.fail
				n := New(p, target, recorderFunc(func(history.Event) {}))
				assert.ErrorIs(t, n.InjectFaults(c.ctx), c.want)
			})
		})
	}
}

// No sequence of disk corruption and node removal may destroy the data on a majority of voters.
func TestNoMajorityIsEverLost(t *testing.T) {
	var b strings.Builder
	b.WriteString("plan 2\nset duration=1m\nset voters=5\nset spares=1\n")
	for i := range 20 {
		fmt.Fprintf(&b, "fault %d at=%ds for=2s %s\n", i+1, 2*i+1, []string{"rot", "remove", "rot who=leader", "replace"}[i%4])
	}
	runPlanText(t, b.String(), nil, func(_ *fakeTarget, n *Nemesis) {
		healed, err := n.Heal(context.Background())
		assert.NoError(t, err)
		assert.NotEmpty(t, healed.Nodes)
	})
}

// Three voters can lose a disk once every voter knows the result of a membership change.
func TestCorruptionWaitsForSettledMembership(t *testing.T) {
	for name, c := range map[string]struct{ otherFault, want string }{
		"change is running": {"", "5s rot n1"},
		"voter is paused":   {"fault 4 at=4s for=2900ms pause who=n2", "7s rot n1"},
	} {
		t.Run(name, func(t *testing.T) {
			target, records := runPlanText(t, `
				plan 2
				set duration=20s
				set spares=1
				fault 1 at=1900ms add-nonvoter
				fault 2 at=3s for=1m rot who=n1
				fault 3 at=3100ms for=1m rot who=n3
			`+c.otherFault, func(f *fakeTarget) { f.membershipDelay = 3050 * time.Millisecond }, nil)
			assert.Contains(t, target.callLog, c.want)
			assert.Len(t, slices.DeleteFunc(records, func(f history.Fault) bool { return f.Name != "rot" }), 1)
		})
	}
}

// Membership changes run in request order, even if the first is slow.
func TestMembershipChangesAreSerialized(t *testing.T) {
	target, _ := runPlanText(t, `
		plan 2
		set duration=20s
		set voters=5
		fault 1 at=1s for=2s remove who=n2
		fault 2 at=2s for=1s remove who=n3
	`, func(f *fakeTarget) { f.membershipDelay = 3 * time.Second }, nil)
	assert.Empty(t, target.activeEffects())
	var changes []string
	for _, line := range target.callLog {
		_, call, _ := strings.Cut(line, " ")
		changes = append(changes, call)
	}
	assert.Equal(t, []string{"remove n2", "remove n3", "add n2", "promote n2", "add n3", "promote n3"}, changes)
}

type planResult struct {
	target   *fakeTarget
	healed   HealedSet
	problems []string
}

func runGeneratedPlan(t *testing.T, p plan.Plan) (o planResult) {
	t.Helper()
	addProblem := func(format string, args ...any) { o.problems = append(o.problems, fmt.Sprintf(format, args...)) }
	inVirtualTime(t, func() {
		o.target = newFakeTarget(p.Settings, len(p.Clients()))
		open := map[uint64]string{}
		n := New(p, o.target, recorderFunc(func(e history.Event) {
			f := e.(history.Fault)
			name, begun := open[f.ID]
			switch {
			case f.Edge == history.FaultBegins && !begun:
				open[f.ID] = f.Name
			case f.Edge == history.FaultHeals && name == f.Name:
				delete(open, f.ID)
			default:
				addProblem("%+v", f)
			}
		}))
		var events []fault.Event
		for i := range uint64(p.Settings.Duration / time.Second) {
			events = append(events, fault.Event(1+random.SplitMix64(p.Seed+i)%uint64(fault.EventRemovingMember)))
		}
		scheduleEvents(n, events...)
		if err := n.InjectFaults(context.Background()); err != nil {
			addProblem("play: %v", err)
		}
		for _, tally := range n.FaultTallies() {
			if tally.PlannedCount != tally.InjectedCount+tally.SkippedCount+tally.UnsupportedCount {
				addProblem("%+v", tally)
			}
		}
		var err error
		o.healed, err = n.Heal(context.Background())
		if err != nil {
			addProblem("heal: %v", err)
		}
	})
	o.problems = append(o.problems, o.target.invalidCalls...)
	return o
}

// A disk may begin to fail while its node is paused. The node notices when it resumes.
func TestNodeIsPausedWhileItsDiskFails(t *testing.T) {
	require.Empty(t, runGeneratedPlan(t, plan.Generate(0xae26, plan.GenerateOptions{Transport: plan.TransportAuto})).problems)
}

// The cluster can only detect a stale disk copy after contact with a process that started after the
// copy was made.
func TestRollbackWaitsUntilCopyIsStale(t *testing.T) {
	target, _ := runPlanText(t, `
		plan 2
		set duration=10s
		fault 1 at=1s for=2s rolled-back-disk who=n2
	`, nil, nil)
	assert.Empty(t, target.activeEffects())
	assert.Contains(t, strings.Join(target.callLog, "\n"), "exchange n2 old")
}

// A process running on a cloned disk must stop before the next node fault, even if its machine was
// previously used by another fault that has not healed yet.
func TestCloneStopsBeforeNextNodeFault(t *testing.T) {
	target, _ := runPlanText(t, `
		plan 2
		set duration=20s
		fault 1 at=1s for=8s rival-cluster nodes=1
		fault 2 at=2s for=1s pause who=n3
		fault 3 at=4s for=10s cloned-disk who=n2
		fault 4 at=12s for=1s crash who=n2
	`, nil, nil)
	assert.Empty(t, target.activeEffects())
	assert.Contains(t, target.callLog, "2s expel x1")
	assert.Contains(t, target.callLog, "12s expel x1")
}

// Healing the restore must not give a new disk to a node that is considered lost.
func TestCorruptionSkipsReplacedDisk(t *testing.T) {
	target, _ := runPlanText(t, `
		plan 2
		set duration=10s
		set voters=5
		fault 1 at=1s for=4s restore who=n1 forgotten=yes
		fault 2 at=2s for=1s rot who=n2
	`, nil, nil)
	assert.Contains(t, target.callLog, "5s exchange n2 own")
	assert.NotContains(t, target.callLog, "2s rot n2")
}

// TestProp_GeneratedFaultsHealCleanly runs generated plans. Every target call must be valid, every injected
// fault must be accounted for, and the core must end up healthy.
func TestProp_GeneratedFaultsHealCleanly(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		p := plan.Generate(rapid.Uint64().Draw(r, "seed"), plan.GenerateOptions{Transport: plan.TransportAuto})
		o := runGeneratedPlan(t, p)
		require.Empty(r, o.problems)
		for _, effect := range o.target.activeEffects() {
			healedCount := 0
			for _, w := range strings.FieldsFunc(effect, func(c rune) bool { return !strings.ContainsRune("cn0123456789", c) }) {
				if o.healed.contains(w) {
					healedCount++
				}
			}
			switch kind, rest, _ := strings.Cut(effect, " "); kind {
			case "cut", "link":
				require.Less(r, healedCount, 2, "%s in %v", effect, o.healed)
			case "rate":
				name, _, _ := strings.Cut(rest, " ")
				require.True(r, healedCount == 0 || o.target.clockRates[name] == p.ClockSkewOf(name).Rate, effect)
			case "wall", "intruder": // not reverted by healing
			default:
				require.Zero(r, healedCount, "%s in %v", effect, o.healed)
			}
		}
	})
}

// haltingTarget is a target whose only node halts on the first attempt to remove the ACL.
type haltingTarget struct {
	*fakeTarget
	halted bool
}

func (h *haltingTarget) SetACL(ctx context.Context, list fault.AccessList) error {
	h.mu.Lock()
	n1 := h.nodes["n1"]
	if len(list.Rules) == 0 && !h.halted {
		h.halted, n1.Running = true, false
	}
	running := n1.Running
	h.mu.Unlock()
	if !running {
		return errFake
	}
	return h.fakeTarget.SetACL(ctx, list)
}

func TestPermissionsRestoredDespiteNodeHalt(t *testing.T) {
	p, err := plan.Parse("plan 2\nset duration=5s\nset voters=1\nfault 1 at=1s for=1h permissions who=client may=acquire at=/a all=nothing")
	require.NoError(t, err)
	inVirtualTime(t, func() {
		target := &haltingTarget{fakeTarget: newFakeTarget(p.Settings, 0)}
		_, err := New(p, target, recorderFunc(func(history.Event) {})).Run(context.Background(), func(context.Context, *Outcome) error {
			assert.True(t, target.halted)
			assert.False(t, target.hasACL)
			return nil
		})
		assert.NoError(t, err)
	})
}
