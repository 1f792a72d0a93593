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

// exclusive checks that conflicting grants were never valid at the same time, and that no client
// relied on a grant it had lost.
func (w *world) exclusive() {
	w.t.Helper()
	verdict := oracle.Exclusion.Check(w.history())
	assert.True(w.t, verdict.OK(), "%+v", verdict)
}

// held returns the first and last times that a client reported holding path in the given mode.
func (w *world) held(client, path string, mode history.Mode) (first, last time.Duration) {
	for _, l := range w.lines() {
		if v, is := l.Event.(history.ValidityCheck); is && v.Held && v.Client == client && v.Path == path && v.Mode == mode {
			if first == 0 {
				first = l.At
			}
			last = l.At
		}
	}
	return first, last
}

// TestConversionWithoutResponse drops the response to a downgrade. The client must hold the lock in
// shared mode alongside another client.
func TestConversionWithoutResponse(t *testing.T) {
	inWorld(t, `
		plan 2
		set ttl=3s
		step c1/w1 acquire path=/a keep=1s become=shared
		step c2/w1 think=100ms acquire path=/a mode=shared keep=100ms
	`, func(w *world) {
		c1 := w.start("c1")
		w.start("c2")
		w.pass(200 * time.Millisecond)
		for _, n := range w.cluster.Names() {
			w.cluster.Net().PartitionOneWay(n, c1.host)
		}
		w.pass(5 * time.Second)
		w.cluster.Net().HealAll()
		w.pass(5 * time.Second)
		w.finish()
		w.whole()
		first, _ := w.held("c2", "/a", history.Shared)
		_, last := w.held("c1", "/a", history.Shared)
		assert.Greater(t, last, first, "both hold it")
	})
}

// TestSlowClockBreaksExclusion verifies that the exclusion check can fail, by running a client's clock
// at half speed.
func TestSlowClockBreaksExclusion(t *testing.T) {
	inWorld(t, `
		plan 2
		set ttl=3s
		step c1/w1 acquire path=/a keep=20s
		step c2/w1 think=1s acquire path=/a keep=1s
	`, func(w *world) {
		w.clocks["c1"] = clock.NewHost(clock.NewReference(), clock.NominalRatePPM/2, 0).Clocks(sandbox.New())
		c1 := w.start("c1")
		w.start("c2")
		w.pass(2 * time.Second)
		for _, n := range w.cluster.Names() {
			w.cluster.Net().Partition(c1.host, n)
		}
		w.pass(8 * time.Second)
		w.cluster.Net().HealAll()
		w.pass(5 * time.Second)
		w.finish()
		verdict := oracle.Exclusion.Check(w.history())
		assert.NotZero(t, oracle.CountOverlaps(w.history()), "%+v", verdict)
		assert.False(t, verdict.OK())
	})
}
