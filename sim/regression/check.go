package regression

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"lockstep/internal/probe"
	"lockstep/linearizability/history"
	"lockstep/sim/judge"
	"lockstep/sim/swarm"
)

// Budget says that each claim of a plan must hold in Successes runs, with the schedule seeds 1 to Attempts.
type Budget struct{ Successes, Attempts int }

// DefaultBudget is what a claim gets in CI. A claim that holds in half of all schedules misses it once in 65,536 builds.
func DefaultBudget() Budget { return Budget{Successes: 1, Attempts: 16} }

// AdmissionBudget is what a new plan must meet, so that DefaultBudget is enough for it after any unrelated change.
func AdmissionBudget() Budget { return Budget{Successes: 10, Attempts: 20} }

// Result is the outcome of checking a plan.
type Result struct {
	// Attempts is the number of schedules that were tried.
	Attempts int
	// Problems is empty if the plan passed.
	Problems []string
}

// HasClaims reports whether the plan claims to catch a mutant or to reach a coverage mark.
func (p Plan) HasClaims() bool { return len(p.Mutants)+len(p.Marks) > 0 }

// Check runs the plan once, without its mutants. The verdict must be OK.
func (p Plan) Check(ctx context.Context, play swarm.Play, opts judge.Options) (Result, error) {
	opts.AllowSmall = true
	j, err := play(ctx, p.Plan, opts)
	if err != nil || j.Verdict == judge.OK {
		return Result{Attempts: 1}, err
	}
	return Result{Attempts: 1, Problems: []string{p.failure(j)}}, nil
}

func (p Plan) failure(j *judge.Judged) string {
	run := strings.TrimSpace(swarm.Describe(swarm.RunOf(p.Plan.Seed, j), ""))
	return fmt.Sprintf("the verdict is %v instead of ok with --schedule %d\n%s", j.Verdict, p.Plan.Seed, run)
}

// CheckClaims runs the plan with one schedule seed after the other, until each claim has held often enough or the budget is spent.
// A run that fails without a mutant has found a bug, and ends the check.
func (p Plan) CheckClaims(ctx context.Context, play swarm.Play, opts judge.Options, budget Budget) (Result, error) {
	opts.Mutants, opts.AllowSmall = p.Mutants, true
	var r Result
	t := tally{reached: map[string]int{}}
	for r.Attempts < budget.Attempts {
		r.Attempts++
		p.Plan.Seed = uint64(r.Attempts)
		j, err := play(ctx, p.Plan, opts)
		if err != nil {
			return r, err
		}
		miss := p.mismatch(j)
		if miss != "" && len(p.Mutants) == 0 {
			r.Problems = []string{p.failure(j)}
			return r, nil
		}
		if miss == "" && p.Only {
			miss, err = p.noticedByOthers(ctx, play, opts)
			if err != nil {
				return r, err
			}
		}
		t.add(miss, j.Result.Marks)
		r.Problems = t.unmet(p, budget)
		if len(r.Problems) == 0 {
			break
		}
	}
	return r, nil
}

// mismatch describes how a run differs from the expected verdict and findings, or returns "".
func (p Plan) mismatch(j *judge.Judged) string {
	found := swarm.Oracles(j.Findings)
	switch {
	case p.Verdict != 0 && j.Verdict != p.Verdict:
		return fmt.Sprintf("the verdict is %v instead of %v", j.Verdict, p.Verdict)
	case p.Verdict == 0 && !j.Verdict.Proven():
		return fmt.Sprintf("nothing was found: the verdict is %v", j.Verdict)
	}
	for _, o := range p.Oracles {
		if !slices.Contains(found, o) {
			return fmt.Sprintf("%s found nothing, but %s did", o, strings.Join(found, " "))
		}
	}
	return ""
}

// noticedByOthers runs the plan with the expected oracles disabled. It returns "" if the mutant
// then survives. The protocol-rules oracle never counts among the others: it sees the cause of most
// harm, but only in the simulator, and only if somebody has thought of the rule.
func (p Plan) noticedByOthers(ctx context.Context, play swarm.Play, opts judge.Options) (string, error) {
	opts.Silent = append([]string{history.OracleProtocolRules}, p.Oracles...)
	j, err := play(ctx, p.Plan, opts)
	if err != nil || j.Verdict == judge.OK {
		return "", err
	}
	return fmt.Sprintf("%s is not needed: %s noticed it too", strings.Join(p.Oracles, " "), strings.Join(swarm.Oracles(j.Findings), " ")), nil
}

// tally counts the runs in which each claim held.
type tally struct {
	matched  int            // runs with the expected verdict and findings
	lastMiss string         // how the latest of the other runs differed
	reached  map[string]int // runs by coverage mark
}

func (t *tally) add(miss string, marks []probe.Count) {
	if miss == "" {
		t.matched++
	} else {
		t.lastMiss = miss
	}
	for _, m := range marks {
		if m.Times > 0 {
			t.reached[m.Mark]++
		}
	}
}

// unmet describes the claims that have not held often enough.
func (t *tally) unmet(p Plan, b Budget) (problems []string) {
	if t.matched < b.Successes {
		problems = append(problems, fmt.Sprintf("%s was caught in %d of %d schedules, want %d; last miss: %s",
			strings.Join(p.Mutants, " "), t.matched, b.Attempts, b.Successes, t.lastMiss))
	}
	for _, m := range p.Marks {
		if t.reached[m] < b.Successes {
			problems = append(problems, fmt.Sprintf("%q was reached in %d of %d schedules, want %d", m, t.reached[m], b.Attempts, b.Successes))
		}
	}
	return problems
}
