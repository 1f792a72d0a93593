package swarm

import (
	"bytes"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/chaos/plan"
	"lockstep/sim/checker"
	"lockstep/sim/host"
	"lockstep/sim/runner"
	"lockstep/sim/simtest"
)

// Digests depend on the seed alone, not on the other runs, their order, concurrency or the host.
func TestSeedIsDeterministic(t *testing.T) {
	planConfig := PlanConfig{Limits: plan.GenerateOptions{Duration: 2 * time.Second, MaxClients: 2, MaxOpsPerSecond: 20}}
	digests := func(seeds []uint64) map[uint64]Digest {
		r, err := RunAll(t.Context(), Config{PlanConfig: planConfig, Seeds: seeds, Workers: 2, RerunEveryNthSeed: 3},
			Deps{Simulate: simtest.NewSimulateFunc(t), Now: clockwork.NewRealClock().Now})
		require.NoError(t, err)
		all := map[uint64]Digest{}
		for _, run := range r.Runs {
			assert.NotEqual(t, "nondeterminism", run.Verdict.String(), "%v", run.Findings)
			assert.Positive(t, run.Counts.Operations)
			all[run.Seed] = run.Digest
		}
		return all
	}
	seeds := ConsecutiveSeeds(1, 2)
	forward := digests(seeds)
	slices.Reverse(seeds)
	assert.Equal(t, forward, digests(seeds))
	assert.NotEqual(t, forward[1], forward[2])
}

// At the maximum supported clock drift, conflicting grants never overlap. At twice that drift they do,
// and fencing must reject the stale writes.
func TestGrantsOverlapOnlyBeyondMaxClockDrift(t *testing.T) {
	count := func(scene plan.Scene, seed uint64) checker.Counts {
		planConfig := PlanConfig{Limits: plan.GenerateOptions{Scene: scene, Duration: 22 * time.Second}}
		res, _, err := RunOne(t.Context(), simtest.NewSimulateFunc(t), seed, planConfig.GeneratePlan(seed), checker.Options{}, false)
		require.NoError(t, err)
		require.Equal(t, checker.OK, res.Verdict, "%v", res.Findings)
		require.Greater(t, res.Counts.Grants, 200)
		return res.Counts
	}
	atLimit := count(plan.SceneMaxDrift, 1)
	assert.Zero(t, atLimit.OverlappingGrants)
	assert.Zero(t, atLimit.RejectedWrites)
	var beyond checker.Counts
	for seed := uint64(1); seed <= 16 && (beyond.OverlappingGrants == 0 || beyond.RejectedWrites == 0); seed++ {
		beyond.Add(count(plan.SceneExcessDrift, seed))
	}
	assert.Positive(t, beyond.OverlappingGrants)
	assert.Positive(t, beyond.RejectedWrites)
}

// A run that never finishes must time out and report the reason.
func TestEndlessRunTimesOut(t *testing.T) {
	p := PlanConfig{Limits: plan.GenerateOptions{Duration: time.Minute, MaxClients: 1, MaxOpsPerSecond: 1}}.GeneratePlan(1)
	var printed bytes.Buffer
	o, err := simtest.SharedHost(t).Run(t.Context(), host.RunParams{
		Seed: 1, Args: []string{"-latest=5s"}, Stdin: strings.NewReader(p.String()), Stdout: &printed, Stderr: io.Discard,
	})
	require.NoError(t, err)
	assert.InDelta(t, 5, o.VirtualTime.Seconds(), 1)
	_, message, found := strings.Cut(printed.String(), "\n"+runner.ResultLinePrefix+" ")
	require.True(t, found)
	assert.Contains(t, message, "the run did not finish: still running after 5s of virtual time")
}
