package swarm

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"lockstep/internal/testenv"
	"lockstep/sim/checker"
	"lockstep/sim/monitors"
)

func TestBalancedSwarmCoversMorePairs(t *testing.T) {
	testenv.Slow(t, "generates many plans")
	cfg := Config{Seeds: SeedsOf("pairs", 60)}
	plain, _ := runSwarm(t, cfg, newWorld(nil))
	cfg.Balance = true
	balanced, _ := runSwarm(t, cfg, newWorld(nil))
	t.Logf("%d pairs instead of %d", balanced.Pairs.met(), plain.Pairs.met())
	assert.Greater(t, balanced.Pairs.met(), plain.Pairs.met())

	again := NewBalancer(cfg.Recipe)
	for i, run := range balanced.Runs {
		assert.Equal(t, again.Choose(cfg.Seeds[i]), run.Seed, "the choice does not depend on the order in which runs end")
		assert.Equal(t, transportOf(cfg.Seeds[i]), transportOf(run.Seed))
	}
}

func TestUnfiredFaultCoversNoPairs(t *testing.T) {
	r, _ := runSwarm(t, Config{Seeds: SeedsFrom(1, 5)}, newWorld(func(j *checker.Result, _ int) {
		for i := range j.RunnerResult.World.Faults {
			j.RunnerResult.World.Faults[i].Fired = 0
		}
	}))
	assert.Contains(t, r.Pairs, "acquire")
	assert.Zero(t, r.Pairs.met())
}

func TestRuleThatNeverAppliedFailsTheSwarm(t *testing.T) {
	idle := monitors.Rules()[0]
	r, _ := runSwarm(t, Config{Seeds: SeedsFrom(1, 2), Coverage: true}, newWorld(func(j *checker.Result, _ int) {
		delete(j.RunnerResult.Monitors.Rules, idle)
	}))
	assert.Contains(t, r.CoverageGaps, "these rules never applied in 2 runs: "+idle)
}
