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
			for seed := *firstSeed; seed < *firstSeed+maxRuns; seed++ {
				if violatedCheck(t, seed, m.Name) == m.CaughtBy {
					require.Empty(t, violatedCheck(t, seed), "seed %d also fails without the mutant", seed)
					t.Logf("caught by %s with seed %d", m.CaughtBy, seed)
					return
				}
			}
			t.Errorf("survived %d runs; it needs %s", maxRuns, m.Conditions)
		})
	}
}

func violatedCheck(t *testing.T, seed int, mutants ...string) (check string) {
	require.NoError(t, testprobe.ActivateMutants(mutants...))
	t.Run("run", func(t *testing.T) { check = run(t, seed).violated })
	return check
}
