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

// played runs a plan against a fake target. The callbacks configure the target and inspect the result.
func played(t *testing.T, text string, change func(*fake), then func(*fake, *Nemesis)) (*fake, []history.Fault) {
	t.Helper()
	p, err := plan.Parse(text)
	require.NoError(t, err)
	var target *fake
	var n *Nemesis
	var news []history.Fault
	bubble(t, func() {
		target = newFake(p.Settings, 2)
		if change != nil {
			change(target)
		}
		n = New(p, target, recorder(func(e history.Event) { news = append(news, e.(history.Fault)) }))
		err = n.Orchestrate(context.Background())
		if err == nil && then != nil {
			then(target, n)
		}
		n.stop()
	})
	require.NoError(t, err)
	target.check(t)
	return target, news
}

// An effect shared by two faults lasts until both have healed.
func TestOverlappingFaultsHealTogether(t *testing.T) {
	target, news := played(t, `
		plan 2
		set duration=20s
		fault 1 at=1s for=5s partition shape=isolate who=n2
		fault 2 at=2s for=10s partition shape=isolate who=n2
		fault 3 at=3s for=2s crash who=n3
		fault 4 at=4s for=4s slow-disk who=n1 by=1s
		fault 5 at=5s for=5s slow-disk who=n1 by=2s
	`, nil, nil)
	assert.Empty(t, target.damage())
	joins := 0
	for _, line := range target.log {
		if strings.Contains(line, "join") {
			joins++
			assert.True(t, strings.HasPrefix(line, "12s "), line)
		}
	}
	assert.Equal(t, 4, joins)
	assert.Contains(t, target.log, "8s disk n1 {SyncDelay:2s Stall:false FailSyncs:false Full:false}", "the worse of the two stays")
	assert.Len(t, news, 10)
}

// A process that crashes while paused must be restarted rather than resumed.
func TestCrashEndsAPause(t *testing.T) {
	target, _ := played(t, `
		plan 2
		set duration=20s
		fault 1 at=1s for=10s pause who=n2
		fault 2 at=2s for=2s crash-all
		fault 3 at=2500ms for=1s pause who=n2
	`, nil, nil)
	assert.Empty(t, target.damage())
	assert.NotContains(t, strings.Join(target.log, "\n"), "resume")
}

// Selectors are resolved at injection time, and the chosen processes are recorded.
func TestAimsAreResolvedWhenTheFaultBegins(t *testing.T) {
	_, news := played(t, `
		plan 2
		set duration=20s
		fault 1 at=1s for=1s partition shape=isolate-leader clients=yes
		fault 2 at=3s transfer who=n3
		fault 3 at=5s for=1s partition shape=isolate-leader
		fault 4 at=7s for=1s crash who=follower
	`, nil, nil)
	injected := map[uint64][]string{}
	for _, f := range news {
		injected[f.ID] = f.Targets
	}
	assert.Equal(t, []string{"n1"}, injected[1])
	assert.NotContains(t, injected[4], "n3")
	assert.Equal(t, "clients=yes", news[0].Parameters)
}

func TestFastFollowerHasNoDiskFault(t *testing.T) {
	for _, c := range []struct{ slow, fast string }{{"n2", "n3"}, {"n3", "n2"}} {
		_, news := played(t, `
			plan 2
			set duration=20s
			fault 1 at=1s for=9s slow-disk who=`+c.slow+`
			fault 2 at=3s for=1s crash who=fast-follower
		`, nil, nil)
		assert.Equal(t, []string{c.fast}, news[1].Targets)
	}
}

func TestExitedProcessesAreRestarted(t *testing.T) {
	target, _ := played(t, `
		plan 2
		set duration=20s
		set restart-after=2s
		fault 1 at=1s for=3s failing-disk who=n2
	`, func(f *fake) { f.clients["c2"].Running = false }, nil)
	assert.Empty(t, target.damage())
	assert.Contains(t, target.log, "4s start c2")
	halts := 0
	for _, line := range target.log {
		if strings.Contains(line, "start n2") {
			halts++
		}
	}
	assert.NotZero(t, halts)
}

// Healing must restore every client's link speed, because a slow client holds each lock for seconds
// and would delay the healed clients.
func TestNoClientStaysSlow(t *testing.T) {
	var core Core
	target, _ := played(t, `
		plan 2
		set duration=20s
		set core-clients=1
		fault 1 at=10s for=1h jitter by=900ms
	`, nil, func(target *fake, n *Nemesis) {
		assert.NotZero(t, target.links[link{"c1", "n1"}])
		var err error
		core, err = n.Heal(context.Background())
		assert.NoError(t, err)
	})
	for _, client := range []string{"c1", "c2"} {
		for _, node := range core.Nodes {
			assert.Zero(t, target.links[link{client, node}], "%s to %s", client, node)
			assert.Zero(t, target.links[link{node, client}], "%s to %s", node, client)
		}
	}
}

// A replaced node may become a voter after the operator's request has timed out. It must still be
// healed, because the quorum may depend on it.
func TestNodeThatReturnsLateIsHealed(t *testing.T) {
	late := func(target *fake) { target.catchesUp = map[string]time.Duration{"n3": 25 * time.Second} }
	played(t, `
		plan 2
		set duration=30s
		fault 1 at=1s for=40s replaced-disk who=n3
	`, late, func(_ *fake, n *Nemesis) {
		core, err := n.Heal(context.Background())
		assert.NoError(t, err)
		assert.Equal(t, []string{"n1", "n2", "n3"}, core.Nodes)
	})
}

// After healing, only core processes are restarted.
func TestOnlyCoreIsHealed(t *testing.T) {
	var core Core
	target, _ := played(t, `
		plan 2
		set duration=20s
		set voters=5
		set core-clients=1
		fault 1 at=10s for=1h partition shape=blackout
		fault 2 at=11s for=1h crash-all
		fault 3 at=12s for=1h client-pause client=c1
		fault 4 at=13s for=1h node-clock-rate who=n1 rate=+1%
	`, nil, func(target *fake, n *Nemesis) {
		var err error
		core, err = n.Heal(context.Background())
		assert.NoError(t, err)
		target.nodes[core.Nodes[0]].Running = false
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		assert.NoError(t, n.Keep(ctx, core))
	})
	assert.Len(t, core.Nodes, 3)
	assert.Len(t, core.Clients, 1)
	everybody := []string{"n1", "n2", "n3", "n4", "n5", "c1", "c2"}
	for _, a := range everybody {
		for _, b := range everybody {
			inside := core.has(a) && core.has(b)
			assert.Equal(t, a != b && !inside, target.cuts[link{a, b}], "%s to %s", a, b)
		}
	}
	for name, s := range target.nodes {
		assert.Equal(t, slices.Contains(core.Nodes, name), s.Running, name)
	}
	assert.Equal(t, !slices.Contains(core.Clients, "c1"), target.clients["c1"].Paused)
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
			bubble(t, func() {
				target := newFake(p.Settings, 0)
				target.fail = c.fail
				n := New(p, target, recorder(func(history.Event) {}))
				assert.ErrorIs(t, n.Orchestrate(c.ctx), c.want)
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
	played(t, b.String(), nil, func(_ *fake, n *Nemesis) {
		core, err := n.Heal(context.Background())
		assert.NoError(t, err)
		assert.NotEmpty(t, core.Nodes)
	})
}

// Membership changes run in request order, even if the first is slow.
func TestMembershipChangesAreSerialized(t *testing.T) {
	target, _ := played(t, `
		plan 2
		set duration=20s
		set voters=5
		fault 1 at=1s for=2s remove who=n2
		fault 2 at=2s for=1s remove who=n3
	`, func(f *fake) { f.slow = 3 * time.Second }, nil)
	assert.Empty(t, target.damage())
	var changes []string
	for _, line := range target.log {
		_, what, _ := strings.Cut(line, " ")
		changes = append(changes, what)
	}
	assert.Equal(t, []string{"remove n2", "remove n3", "add n2", "promote n2", "add n3", "promote n3"}, changes)
}

// outcome is the result of running a generated plan.
type outcome struct {
	target *fake
	core   Core
	wrong  []string
}

// playDrawn runs a plan to completion and reports any problems.
func playDrawn(t *testing.T, p plan.Plan) (o outcome) {
	t.Helper()
	wrong := func(format string, args ...any) { o.wrong = append(o.wrong, fmt.Sprintf(format, args...)) }
	bubble(t, func() {
		o.target = newFake(p.Settings, len(p.Clients()))
		open := map[uint64]string{}
		n := New(p, o.target, recorder(func(e history.Event) {
			f := e.(history.Fault)
			name, begun := open[f.ID]
			switch {
			case f.Edge == history.FaultBegins && !begun:
				open[f.ID] = f.Name
			case f.Edge == history.FaultHeals && name == f.Name:
				delete(open, f.ID)
			default:
				wrong("%+v", f)
			}
		}))
		var events []fault.Event
		for i := range uint64(p.Settings.Duration / time.Second) {
			events = append(events, fault.Event(1+random.Mix(p.Seed+i)%uint64(fault.EventRemoval)))
		}
		report(n, events...)
		if err := n.Orchestrate(context.Background()); err != nil {
			wrong("play: %v", err)
		}
		for _, y := range n.Tallies() {
			if y.Planned != y.Fired+y.Missed+y.Unable {
				wrong("%+v", y)
			}
		}
		var err error
		o.core, err = n.Heal(context.Background())
		if err != nil {
			wrong("heal: %v", err)
		}
	})
	o.wrong = append(o.wrong, o.target.wrong...)
	return o
}

// A disk may begin to fail while its node is paused. The node notices when it resumes.
func TestNodeIsPausedWhileItsDiskFails(t *testing.T) {
	require.Empty(t, playDrawn(t, plan.Generate(0xae26, plan.Limits{Transport: plan.Auto})).wrong)
}

// The cluster can only detect a stale disk copy after contact with a process that started after the
// copy was made.
func TestOldCopyWaitsForPreviousProcess(t *testing.T) {
	target, _ := played(t, `
		plan 2
		set duration=10s
		fault 1 at=1s for=2s rolled-back-disk who=n2
	`, nil, nil)
	assert.Empty(t, target.damage())
	assert.Contains(t, strings.Join(target.log, "\n"), "exchange n2 old")
}

// A process running on a cloned disk must stop before the next node fault, even if its machine was
// previously used by another fault that has not healed yet.
func TestDiskCopyStopsBeforeNodeFault(t *testing.T) {
	target, _ := played(t, `
		plan 2
		set duration=20s
		fault 1 at=1s for=8s rival-cluster nodes=1
		fault 2 at=2s for=1s pause who=n3
		fault 3 at=4s for=10s cloned-disk who=n2
		fault 4 at=12s for=1s crash who=n2
	`, nil, nil)
	assert.Empty(t, target.damage())
	assert.Contains(t, target.log, "2s expel x1")
	assert.Contains(t, target.log, "12s expel x1")
}

// Healing the restore must not give a new disk to a node that is considered lost.
func TestCorruptionSkipsReplacedDisk(t *testing.T) {
	target, _ := played(t, `
		plan 2
		set duration=10s
		set voters=5
		fault 1 at=1s for=4s restore who=n1 forgotten=yes
		fault 2 at=2s for=1s rot who=n2
	`, nil, nil)
	assert.Contains(t, target.log, "5s exchange n2 own")
	assert.NotContains(t, target.log, "2s rot n2")
}

// TestProp_RandomFaultsPairUp runs generated plans. Every target call must be valid, every injected
// fault must be accounted for, and the core must end up healthy.
func TestProp_RandomFaultsPairUp(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		p := plan.Generate(rapid.Uint64().Draw(r, "seed"), plan.Limits{Transport: plan.Auto})
		o := playDrawn(t, p)
		require.Empty(r, o.wrong)
		for _, d := range o.target.damage() {
			inside := 0
			for _, w := range strings.FieldsFunc(d, func(c rune) bool { return !strings.ContainsRune("cn0123456789", c) }) {
				if o.core.has(w) {
					inside++
				}
			}
			switch what, rest, _ := strings.Cut(d, " "); what {
			case "cut", "link":
				require.Less(r, inside, 2, "%s in %v", d, o.core)
			case "rate":
				name, _, _ := strings.Cut(rest, " ")
				require.True(r, inside == 0 || o.target.rates[name] == p.Clock(name).Rate, d)
			case "wall", "intruder": // not reverted by healing
			default:
				require.Zero(r, inside, "%s in %v", d, o.core)
			}
		}
	})
}

// halting is a target whose only node halts on the first attempt to remove the ACL.
type halting struct {
	*fake
	halted bool
}

func (h *halting) Govern(ctx context.Context, list fault.AccessList) error {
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
	return h.fake.Govern(ctx, list)
}

func TestPermissionsRestoredDespiteNodeHalt(t *testing.T) {
	p, err := plan.Parse("plan 2\nset duration=5s\nset voters=1\nfault 1 at=1s for=1h permissions who=client may=acquire at=/a all=nothing")
	require.NoError(t, err)
	bubble(t, func() {
		target := &halting{fake: newFake(p.Settings, 0)}
		_, err := New(p, target, recorder(func(history.Event) {})).Run(context.Background(), func(context.Context, *Outcome) error {
			assert.True(t, target.halted)
			assert.False(t, target.governed)
			return nil
		})
		assert.NoError(t, err)
	})
}
