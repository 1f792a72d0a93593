package swarm

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"lockstep/internal/testenv"
	"lockstep/sim/checker"
	"lockstep/sim/monitors"
)

func TestBalancedSwarmCoversMorePairs(t *testing.T) {
	testenv.SkipIfShort(t, "generates many plans")
	cfg := Config{Seeds: DeriveSeeds("pairs", 60)}
	plain, _ := runSwarm(t, cfg, newFakeSimulator(nil))
	cfg.BalanceCoverage = true
	balanced, _ := runSwarm(t, cfg, newFakeSimulator(nil))
	t.Logf("%d pairs instead of %d", balanced.FeatureFaultCounts.coveredPairCount(), plain.FeatureFaultCounts.coveredPairCount())
	assert.Greater(t, balanced.FeatureFaultCounts.coveredPairCount(), plain.FeatureFaultCounts.coveredPairCount())

	again := NewSeedBalancer(cfg.PlanConfig)
	for i, run := range balanced.Runs {
		assert.Equal(t, again.ChooseSeed(cfg.Seeds[i]), run.Seed, "the choice does not depend on the order in which runs end")
		assert.Equal(t, transportForSeed(cfg.Seeds[i]), transportForSeed(run.Seed))
	}
}

func TestUnfiredFaultCoversNoPairs(t *testing.T) {
	r, _ := runSwarm(t, Config{Seeds: ConsecutiveSeeds(1, 5)}, newFakeSimulator(func(res *checker.Result, _ int) {
		for i := range res.RunnerResult.NemesisOutcome.Faults {
			res.RunnerResult.NemesisOutcome.Faults[i].InjectedCount = 0
		}
	}))
	assert.Contains(t, r.FeatureFaultCounts, "acquire")
	assert.Zero(t, r.FeatureFaultCounts.coveredPairCount())
}

func TestRuleThatNeverAppliedFailsTheSwarm(t *testing.T) {
	idle := monitors.RuleNames()[0]
	r, _ := runSwarm(t, Config{Seeds: ConsecutiveSeeds(1, 2), RequireFullCoverage: true}, newFakeSimulator(func(res *checker.Result, _ int) {
		delete(res.RunnerResult.MonitorReport.CheckCountByRule, idle)
	}))
	assert.Contains(t, r.CoverageGaps, "these rules never applied in 2 runs: "+idle)
}
