package mutants

import (
	"context"
	"slices"

	"lockstep/sim/judge"
	"lockstep/sim/mutants/catalog"
	"lockstep/sim/swarm"
)

// CanaryAttempts is a budget with which the canary escapes by chance twice in a billion times.
const CanaryAttempts = 2000

// Canary checks the whole path from a run to a report: a swarm must find the mutant that takes
// effect in one run of a hundred. Canary runs small swarms until one reports it.
func Canary(ctx context.Context, cfg Config, deps swarm.Deps) (Trial, error) {
	r := Trial{Reproducer: Reproducer{Mutant: catalog.Canary}, Does: "one run of a hundred fails: a swarm must report it"}
	canary, err := catalog.Find(catalog.Canary)
	if err != nil {
		return r, err
	}
	r.Expected = canary.Caught
	each := swarm.Config{Recipe: RecipeOf(catalog.Canary, 0, cfg.Transport), Workers: cfg.Workers, Timeout: cfg.Timeout}
	const batch = 20
	for seeds := range slices.Chunk(cfg.Seeds, batch) {
		each.Seeds = seeds
		report, err := swarm.PlayAll(ctx, each, deps)
		if err != nil {
			return r, err
		}
		r.Seeds += len(report.Runs)
		r.Took += report.Wall
		for _, run := range report.Failed() {
			j := &judge.Judged{Verdict: run.Verdict, Findings: run.Findings}
			if !Caught(j) || !r.isExpected(swarm.Oracles(j.Findings)) {
				continue // the canary did not cause this failure
			}
			r.caught(cfg, Reproducer{Mutant: catalog.Canary, Seed: run.Seed}, j)
			return r, nil
		}
	}
	return r, nil
}
