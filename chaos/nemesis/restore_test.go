package nemesis

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/chaos/fault"
	"lockstep/chaos/plan"
	"lockstep/linearizability/history"
)

// runRestoreAfterFault injects a fault followed by a restore, and returns the target calls starting
// with the restore.
func runRestoreAfterFault(t *testing.T, firstKind string, duration time.Duration) (*fakeTarget, []string, FaultTally) {
	t.Helper()
	settings := largeClusterSettings()
	target := newFakeTarget(settings, 1)
	n := New(plan.Plan{Settings: settings, Faults: []plan.Fault{
		{ID: 1, StartAt: time.Second, Duration: duration, Effect: fault.NewEffect(firstKind)},
		{ID: 2, StartAt: 10 * time.Second, Effect: fault.NewEffect("restore")},
	}}, target, recorderFunc(func(history.Event) {}))
	require.NoError(t, n.InjectFaults(context.Background()))
	target.assertCallsValid(t)
	i := slices.IndexFunc(target.callLog, func(call string) bool { return strings.Contains(call, " restore ") })
	tally := n.FaultTallies()[slices.IndexFunc(n.FaultTallies(), func(ft FaultTally) bool { return ft.Kind == "restore" })]
	if i < 0 {
		return target, nil, tally
	}
	return target, target.callLog[i:], tally
}

func TestRestoreDoesNotUseLostDisks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		target, calls, _ := runRestoreAfterFault(t, "rot", time.Minute)
		require.NotEmpty(t, calls)
		for lost := range target.corrupted {
			assert.NotContains(t, calls[0], lost)
			assert.NotContains(t, strings.Join(calls, "\n"), "start "+lost)
		}
		assert.NotContains(t, calls[0], "n7", "a spare is not a member")
	})
}

func TestRestoreNeedsAMajorityOfTheDisks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, calls, tally := runRestoreAfterFault(t, "wiped-majority", 20*time.Second)
		assert.Empty(t, calls, "the disks that are left may lack committed entries")
		assert.Equal(t, 1, tally.SkippedCount)
	})
}

func TestWipedNodesJoinRestoredCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		target, calls, _ := runRestoreAfterFault(t, "wiped-minority", 20*time.Second)
		require.NotEmpty(t, calls)
		assert.NotContains(t, strings.Join(calls, "\n"), "replace ", "the restored cluster has accepted the disk")
		assert.Empty(t, target.activeEffects())
	})
}

func TestRestoreDoesNotStartStoppedNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		target, calls, _ := runRestoreAfterFault(t, "crash", 20*time.Second)
		require.NotEmpty(t, calls)
		started := 0
		for _, call := range calls {
			if strings.Contains(call, " start ") {
				started++
			}
		}
		assert.Equal(t, 6, started, "five at once, and the last one when its fault heals")
		assert.Contains(t, calls[len(calls)-1], "start ")
		assert.Contains(t, calls[len(calls)-1], "21s")
		assert.Empty(t, target.activeEffects())
	})
}
