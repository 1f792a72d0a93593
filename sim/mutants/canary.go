package mutants

import (
	"context"
	"slices"
	"time"

	"lockstep/sim/judge"
	"lockstep/sim/mutants/catalog"
	"lockstep/sim/swarm"
)

// canaryNeighbours is the number of seeds on each side of the known one in the swarm that must
// report it.
const canaryNeighbours = 2

// canaryUntil is the length of the runs of that swarm: a lock is soon granted twice.
const canaryUntil = 6 * time.Second

// Canary checks the whole path from a run to a report: a swarm must find the mutant that takes
// effect in one run of a hundred. The swarm consists of the known seed and its neighbours. If there
// is no known seed, or the mutant no longer takes effect in it, Canary plays fresh seeds until one
// fails.
func Canary(ctx context.Context, cfg Config, deps swarm.Deps) (Trial, error) {
	r := Trial{Reproducer: Reproducer{Mutant: catalog.Canary}, Does: "one run of a hundred fails: a swarm must report it"}
	canary, err := catalog.Find(catalog.Canary)
	if err != nil {
		return r, err
	}
	r.Expected = canary.Caught
	each := swarm.Config{Recipe: RecipeOf(catalog.Canary, canaryUntil, cfg.Transport), Workers: cfg.Workers, Patience: cfg.Patience}
	batches := [][]uint64{}
	if known, is := cfg.Known.Seeds[catalog.Canary]; is {
		batches = append(batches, swarm.SeedsFrom(known.Seed-min(known.Seed, canaryNeighbours), 2*canaryNeighbours+1))
	}
	const batch = 20
	for i, seeds := range slices.AppendSeq(batches, slices.Chunk(cfg.Fresh, batch)) {
		each.Seeds = seeds
		report, err := swarm.PlayAll(ctx, each, deps)
		if err != nil {
			return r, err
		}
		r.Seeds += len(report.Runs)
		r.Took += report.Wall
		for _, run := range report.Failed() {
			j := &judge.Judged{Verdict: run.Verdict, Findings: run.Finds}
			if !Caught(j) || !r.isExpected(swarm.Oracles(j.Findings)) {
				continue // the canary did not cause this failure
			}
			r.Known = i == 0 && run.Seed == cfg.Known.Seeds[catalog.Canary].Seed
			r.caught(cfg, Reproducer{catalog.Canary, run.Seed, canaryUntil}, j)
			return r, nil
		}
	}
	return r, nil
}
