package regression

import (
	"context"
	"fmt"
	"strings"

	"lockstep/sim/checker"
	"lockstep/sim/swarm"
)

// Budget specifies how reliably a plan must reach its coverage marks. Each mark must be reached in at
// least Successes runs, using schedule seeds 1 through Attempts.
type Budget struct{ Successes, Attempts int }

// DefaultBudget returns the budget for stored plans. If half of all schedules reach a mark, the chance
// of missing it is 1 in 65,536.
func DefaultBudget() Budget { return Budget{Successes: 1, Attempts: 16} }

// AdmissionBudget returns the stricter budget for new plans, which keeps them from becoming flaky
// under DefaultBudget.
func AdmissionBudget() Budget { return Budget{Successes: 10, Attempts: 20} }

// Result is the outcome of checking a plan.
type Result struct {
	// Attempts is the number of schedules that were tried.
	Attempts int
	// Problems is empty if the plan passed.
	Problems []string
}

// HasClaims reports whether the plan claims to reach a coverage mark.
func (p Plan) HasClaims() bool { return len(p.Marks) > 0 }

// Check runs the plan once and reports a problem unless the verdict is OK.
func (p Plan) Check(ctx context.Context, play swarm.Simulate, opts checker.Options) (Result, error) {
	opts.AllowPartialWorkload = true
	j, err := play(ctx, p.Plan, opts)
	if err != nil || j.Verdict == checker.OK {
		return Result{Attempts: 1}, err
	}
	return Result{Attempts: 1, Problems: []string{p.failure(j)}}, nil
}

func (p Plan) failure(j *checker.Result) string {
	run := strings.TrimSpace(swarm.Describe(swarm.RunOf(p.Plan.Seed, j), ""))
	return fmt.Sprintf("the verdict is %v instead of ok with --schedule %d\n%s", j.Verdict, p.Plan.Seed, run)
}

// CheckClaims runs the plan with successive schedule seeds until every claim is met or the budget is
// exhausted. It stops at the first failing run.
func (p Plan) CheckClaims(ctx context.Context, play swarm.Simulate, opts checker.Options, budget Budget) (Result, error) {
	opts.AllowPartialWorkload = true
	var r Result
	reached := map[string]int{} // runs by coverage mark
	for r.Attempts < budget.Attempts {
		r.Attempts++
		p.Plan.Seed = uint64(r.Attempts)
		j, err := play(ctx, p.Plan, opts)
		if err != nil {
			return r, err
		}
		if j.Verdict != checker.OK {
			r.Problems = []string{p.failure(j)}
			return r, nil
		}
		for _, m := range j.RunnerResult.Marks {
			if m.Hits > 0 {
				reached[m.Mark]++
			}
		}
		r.Problems = p.unmet(reached, budget)
		if len(r.Problems) == 0 {
			break
		}
	}
	return r, nil
}

// unmet describes the marks that have not been reached often enough.
func (p Plan) unmet(reached map[string]int, b Budget) (problems []string) {
	for _, m := range p.Marks {
		if reached[m] < b.Successes {
			problems = append(problems, fmt.Sprintf("%q was reached in %d of %d schedules, expected %d", m, reached[m], b.Attempts, b.Successes))
		}
	}
	return problems
}
