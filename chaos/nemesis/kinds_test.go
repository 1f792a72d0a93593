package nemesis

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/chaos/fault"
	"lockstep/chaos/plan"
	"lockstep/internal/testenv"
	"lockstep/linearizability/history"
)

// largeClusterSettings returns settings that allow every fault kind.
func largeClusterSettings() plan.Settings {
	s := plan.DefaultSettings()
	s.Voters, s.Nonvoters, s.Spares = 5, 1, 2
	s.Duration = time.Minute
	return s
}

// Each fault kind must have an effect, record its start and end, and be fully reverted.
func TestEveryKindBeginsHealsAndRecords(t *testing.T) {
	testenv.SkipIfShort(t, "injects every kind of fault")
	for _, kind := range fault.Kinds() {
		t.Run(kind.Name, func(t *testing.T) {
			for seed := range uint64(20) {
				synctest.Test(t, func(t *testing.T) { checkKindLifecycle(t, kind, seed) })
			}
		})
	}
}

func checkKindLifecycle(t *testing.T, kind fault.Kind, seed uint64) {
	t.Helper()
	settings := largeClusterSettings()
	target := newFakeTarget(settings, 3)
	if kind.RequiredCaps.Has(fault.CanFederate) {
		settings.Clusters = 2
	}
	planned := plan.Fault{
		ID: 7, StartAt: 5 * time.Second, Trigger: kind.Trigger, Duration: max(kind.MinDuration, 10*time.Second),
		Effect: fault.NewEffect(kind.Name),
	}
	cluster := plan.Plan{Settings: settings}.FirstClusterSpec()
	cluster.Clients = []string{"c1", "c2", "c3"}
	require.True(t, kind.AppliesTo(cluster))
	var records []history.Fault
	var effects []string
	n := New(plan.Plan{Seed: seed, Settings: settings, Faults: []plan.Fault{planned}}, target, recorderFunc(func(e history.Event) {
		records = append(records, e.(history.Fault))
		effects = append(effects, strings.Join(target.activeEffects(), "; "))
	}))
	scheduleEvents(n, 0, 0, 0, 0, 0, kind.Trigger)
	require.NoError(t, n.InjectFaults(context.Background()))
	healed, err := n.Heal(context.Background())
	require.NoError(t, err)
	require.NotEmpty(t, healed.Nodes)
	target.assertCallsValid(t)

	require.Len(t, records, 2, "it begins and heals")
	assert.Equal(t, history.FaultBegins, records[0].Edge)
	assert.Equal(t, history.FaultHeals, records[1].Edge)
	for _, f := range records {
		assert.EqualValues(t, 7, f.ID)
		assert.Equal(t, kind.Name, f.Name)
	}
	assert.Equal(t, []FaultTally{{Kind: kind.Name, PlannedCount: 1, InjectedCount: 1}}, n.FaultTallies())
	assert.True(t, target.wasCalled(), "it does something")
	if kind.Name == "rot" || kind.Name == "replace" {
		return // these faults are permanent
	}
	assert.Empty(t, target.activeEffects(), "it heals: %v", target.callLog)
	if kind.Name == "half-initialized-disk" { // it first waits for the node to follow a leader
		assert.Contains(t, strings.Join(target.callLog, "\n"), "exchange ")
		return
	}
	if kind.MinDuration > 0 && kind.Family != "membership" &&
		!kind.MatchesAnyName([]string{"drop-connections", "shape=swizzle", "permissions", "revoked-certificate"}) {
		assert.NotEmpty(t, effects[0], "there is something to see while it lasts")
	}
}

// When a capability is removed, the kinds that need it must be skipped, and no other kind may call an
// unsupported method.
func TestUnsupportedKindsAreSkipped(t *testing.T) {
	for _, kind := range fault.Kinds() {
		synctest.Test(t, func(t *testing.T) {
			target := newFakeTarget(largeClusterSettings(), 3)
			target.capabilities = 0
			n := New(plan.Plan{Settings: largeClusterSettings(), Faults: []plan.Fault{
				{ID: 1, Trigger: kind.Trigger, Duration: max(kind.MinDuration, time.Second), Effect: fault.NewEffect(kind.Name)},
			}}, target, recorderFunc(func(history.Event) { t.Error("it fired") }))
			require.NoError(t, n.InjectFaults(context.Background()))
			assert.False(t, target.wasCalled())
			assert.Equal(t, []FaultTally{{Kind: kind.Name, PlannedCount: 1, UnsupportedCount: 1}}, n.FaultTallies())
		})
	}
}

// A fault that finds no eligible process must have no lasting effect.
func TestFaultWithoutVictimHasNoEffect(t *testing.T) {
	for _, kind := range fault.Kinds() {
		synctest.Test(t, func(t *testing.T) {
			settings := plan.DefaultSettings()
			settings.Voters, settings.RestartDelay = 1, time.Minute
			target := newFakeTarget(settings, 0)
			target.nodes["n1"].Running = false
			n := New(plan.Plan{Settings: settings, Faults: []plan.Fault{
				{ID: 1, Trigger: kind.Trigger, Duration: max(kind.MinDuration, time.Second), Effect: fault.NewEffect(kind.Name)},
			}}, target, recorderFunc(func(history.Event) {}))
			require.NoError(t, n.InjectFaults(context.Background()))
			tally := n.FaultTallies()[0]
			assert.Equal(t, 1, tally.InjectedCount+tally.SkippedCount)
			if tally.SkippedCount > 0 {
				target.nodes["n1"].Running = true
				assert.Empty(t, target.activeEffects())
			}
			target.assertCallsValid(t)
		})
	}
}
