//go:build probes

package careless

import (
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/internal/testprobe"
	"lockstep/sim/mutants/catalog"
)

// Run this test with `make mutants-operator`.
func TestMutants(t *testing.T) {
	for _, m := range catalog.OperatorMutants() {
		t.Run(m.Name, func(t *testing.T) {
			for seed := *firstSeed; seed < *firstSeed+maxSeedsToTry; seed++ {
				if runForViolatedCheck(t, seed, m.Name) == m.CaughtBy {
					require.Empty(t, runForViolatedCheck(t, seed), "seed %d also fails without the mutant", seed)
					t.Logf("caught by %s with seed %d", m.CaughtBy, seed)
					return
				}
			}
			t.Errorf("survived %d runs; it needs %s", maxSeedsToTry, m.TriggerConditions)
		})
	}
}

func runForViolatedCheck(t *testing.T, seed int, mutants ...string) (check string) {
	require.NoError(t, testprobe.ActivateMutants(mutants...))
	t.Run("run", func(t *testing.T) { check = runSeed(t, seed).violatedCheck })
	return check
}
