package workload_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
	"lockstep/sim/clock"
	"lockstep/sim/sandbox"
)

// assertMutualExclusion checks that conflicting grants were never valid at the same time, and that no client
// relied on a grant it had lost.
func (te *testEnv) assertMutualExclusion() {
	te.t.Helper()
	verdict := oracle.Exclusion.Check(te.history())
	assert.True(te.t, verdict.OK(), "%+v", verdict)
}

// heldInterval returns the first and last times that a client reported holding path in the given mode.
func (te *testEnv) heldInterval(client, path string, mode history.Mode) (first, last time.Duration) {
	for _, l := range te.historyLines() {
		if v, ok := l.Event.(history.ValidityCheck); ok && v.Held && v.Client == client && v.Path == path && v.Mode == mode {
			if first == 0 {
				first = l.At
			}
			last = l.At
		}
	}
	return first, last
}

// TestDowngradeSurvivesLostResponse drops the response to a downgrade. The client must hold the lock in
// shared mode alongside another client.
func TestDowngradeSurvivesLostResponse(t *testing.T) {
	withPlanText(t, `
		plan 2
		set ttl=3s
		step c1/w1 acquire path=/a keep=1s become=shared
		step c2/w1 think=100ms acquire path=/a mode=shared keep=100ms
	`, func(env *testEnv) {
		c1 := env.startClient("c1")
		env.startClient("c2")
		env.sleep(200 * time.Millisecond)
		for _, n := range env.cluster.Names() {
			env.cluster.Net().PartitionOneWay(n, c1.host)
		}
		env.sleep(5 * time.Second)
		env.cluster.Net().HealAll()
		env.sleep(5 * time.Second)
		env.healAndWait()
		env.assertHistoryInvariants()
		first, _ := env.heldInterval("c2", "/a", history.Shared)
		_, last := env.heldInterval("c1", "/a", history.Shared)
		assert.Greater(t, last, first, "both hold it")
	})
}

// TestSlowClockBreaksExclusion verifies that the exclusion check can fail, by running a client's clock
// at half speed.
func TestSlowClockBreaksExclusion(t *testing.T) {
	withPlanText(t, `
		plan 2
		set ttl=3s
		step c1/w1 acquire path=/a keep=20s
		step c2/w1 think=1s acquire path=/a keep=1s
	`, func(env *testEnv) {
		env.clockOverrides["c1"] = clock.NewHost(clock.NewTrueClock(), clock.NominalRatePPM/2, 0).Clocks(sandbox.New())
		c1 := env.startClient("c1")
		env.startClient("c2")
		env.sleep(2 * time.Second)
		for _, n := range env.cluster.Names() {
			env.cluster.Net().Partition(c1.host, n)
		}
		env.sleep(8 * time.Second)
		env.cluster.Net().HealAll()
		env.sleep(5 * time.Second)
		env.healAndWait()
		verdict := oracle.Exclusion.Check(env.history())
		assert.NotZero(t, oracle.CountOverlaps(env.history()), "%+v", verdict)
		assert.False(t, verdict.OK())
	})
}
