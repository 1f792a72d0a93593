package mutants

import (
	"context"
	"fmt"
	"slices"

	"lockstep/sim/judge"
	"lockstep/sim/mutants/catalog"
	"lockstep/sim/swarm"
)

// Need is the evidence that an oracle is needed: a mutant that survives without it.
type Need struct {
	Oracle string `json:"oracle"`
	// Lives is set if the oracle catches the Reproducer, and no other oracle does once it is
	// switched off.
	Lives bool `json:"lives"`
	Reproducer
	// Says is the oracle's finding.
	Says string `json:"says,omitempty"`
	// Tried is the number of runs examined.
	Tried int `json:"tried"`
}

// Needs looks, for each oracle, for a mutant that survives when the oracle is switched off. results
// come from a hunt. Needs first tries the known reproducers, then the mutants that only this oracle
// caught. It calls tell as Hunt does.
func Needs(ctx context.Context, cfg Config, results []Trial, play swarm.Play, tell func(Need)) ([]Need, error) {
	return swarm.Each(ctx, cfg.Workers, catalog.Oracles(), tell, func(ctx context.Context, oracle string) (Need, error) {
		return need(ctx, cfg, oracle, candidates(cfg, oracle, results), play)
	})
}

// candidates returns runs in which the oracle may be the only one with a finding, the most likely
// first.
func candidates(cfg Config, oracle string, results []Trial) []Reproducer {
	var all []Reproducer
	add := func(w Reproducer) {
		if !slices.Contains(all, w) {
			all = append(all, w)
		}
	}
	if w, known := cfg.Known.Needs[oracle]; known {
		add(w)
	}
	for _, r := range results {
		if slices.Equal(r.By, []string{oracle}) {
			add(r.Reproducer)
		}
	}
	bugs := slices.Clone(cfg.Bugs)
	slices.SortStableFunc(bugs, func(a, b catalog.Mutant) int { return len(a.Caught) - len(b.Caught) })
	for _, seed := range cfg.Fresh {
		for _, d := range bugs {
			if slices.Contains(d.Caught, oracle) {
				add(Reproducer{Mutant: d.Name, Seed: seed})
			}
		}
	}
	return all
}

// need plays the candidates without the oracle, and the survivors with it.
func need(ctx context.Context, cfg Config, oracle string, candidates []Reproducer, play swarm.Play) (Need, error) {
	n := Need{Oracle: oracle}
	spent := cfg.Within
	for _, w := range candidates {
		if cfg.Within > 0 && spent <= 0 {
			break
		}
		n.Tried++
		recipe := w.recipe(cfg)
		opts := judge.Options{Mutants: recipe.Mutants, SmallIsFine: true, Patience: cfg.Patience, Silent: []string{oracle}}
		without, err := play(ctx, recipe.Draw(w.Seed), opts)
		if err != nil {
			return n, fmt.Errorf("mutants: %s without %s, seed %d: %w", w.Mutant, oracle, w.Seed, err)
		}
		spent -= without.Wall
		if without.Verdict != judge.OK {
			continue
		}
		opts.Silent = nil
		with, err := play(ctx, recipe.Draw(w.Seed), opts)
		if err != nil {
			return n, fmt.Errorf("mutants: %s with %s, seed %d: %w", w.Mutant, oracle, w.Seed, err)
		}
		spent -= with.Wall
		if Caught(with) && slices.Contains(swarm.Oracles(with.Findings), oracle) {
			n.Lives, n.Reproducer, n.Says = true, w, with.Findings[0].String()
			return n, nil
		}
	}
	return n, nil
}
