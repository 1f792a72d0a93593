package careless

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

var (
	firstSeed = flag.Int("seed", 1, "seed of the first run")
	runCount  = flag.Int("runs", 0, "perform exactly this many runs, and do not require coverage")
)

const (
	stepsPerRun       = 60
	shortModeRunCount = 6
	defaultRunCount   = 100
	// maxSeedsToTry is the maximum number of seeds to try when looking for a scenario or trying to catch a
	// mutant. Tests cannot rely on a particular seed, because goroutine scheduling is not deterministic.
	maxSeedsToTry = 500
)

var requiredScenarios = []string{
	"routes init", "routes add", "routes move", "routes spread", "routes balance", "routes remove", "routes sync", "routes activate",
	"members add", "acl load", "acl revoke", "passwords issue", "passwords revoke", "passwords limit",
	"killed", "canceled", "stalled", "wiped activated", "restored activated", "recovered activated", "used activated",
	"activation without an active cluster", "pending handoff", "nested lock during a drain", "waiter followed a move",
	"old cluster returned", "attack on a removed cluster",
}

func TestRandomOperatorCommandsKeepGuarantees(t *testing.T) {
	runs, missing := defaultRunCount, slices.Clone(requiredScenarios)
	switch {
	case *runCount > 0:
		runs, missing = *runCount, nil
	case testing.Short():
		runs = shortModeRunCount
	}
	for i := 0; i < runs || len(missing) > 0 && !t.Failed(); i++ {
		require.Less(t, i, maxSeedsToTry, "never reached: %q", missing)
		seed := *firstSeed + i
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			result := runSeed(t, seed)
			missing = slices.DeleteFunc(missing, func(scenario string) bool { return result.reachedScenarios[scenario] })
			if len(missing) > 0 {
				t.Logf("not yet reached: %q", missing)
			}
			if result.violatedCheck != "" {
				t.Errorf("check %q failed; to rerun: go test ./cmd/lockstep/internal/careless -seed %d -runs 1 -count 10", result.violatedCheck, seed)
			}
		})
	}
}

// runSeed sets up a federation, performs random steps until a check fails, and repairs the damage.
func runSeed(t *testing.T, seed int) *runReport {
	return runInWorld(t, seed, func(w *testWorld) {
		w.setUpFederation()
		for range stepsPerRun {
			w.runRandomAction(commandActions, machineActions, procedureActions)
		}
		if !w.hasViolation() {
			w.repairFederation()
			w.reviveOldCluster()
		}
	})
}

// runInWorld runs a script on virtual time, and logs its transcript if the test fails.
func runInWorld(t *testing.T, seed int, script func(*testWorld)) *runReport {
	result := &runReport{reachedScenarios: map[string]bool{}}
	t.Cleanup(func() {
		if t.Failed() || *runCount == 1 {
			t.Log("\n" + strings.Join(result.transcript, "\n"))
		}
	})
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // let all goroutines exit
		w := newWorld(t, seed, result)
		defer w.close()
		script(w)
	})
	return result
}
