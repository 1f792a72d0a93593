package regression

import (
	"context"
	"fmt"
	"strings"

	"lockstep/sim/checker"
	"lockstep/sim/swarm"
)

// AttemptBudget specifies how reliably a plan must reach its coverage marks. Each mark must be reached
// in at least MinSuccesses runs, using schedule seeds 1 through MaxAttempts.
type AttemptBudget struct{ MinSuccesses, MaxAttempts int }

// DefaultBudget returns the budget for stored plans. If half of all schedules reach a mark, the chance
// of missing it is 1 in 65,536.
func DefaultBudget() AttemptBudget { return AttemptBudget{MinSuccesses: 1, MaxAttempts: 16} }

// BudgetForNewPlans returns the stricter budget for new plans, which keeps them from becoming flaky
// under DefaultBudget.
func BudgetForNewPlans() AttemptBudget { return AttemptBudget{MinSuccesses: 10, MaxAttempts: 20} }

// Result is the outcome of checking a plan.
type Result struct {
	// Attempts is the number of schedules that were tried.
	Attempts int
	// Problems is empty if the plan passed.
	Problems []string
}

// RequiresMarks reports whether the plan must reach a coverage mark.
func (p Plan) RequiresMarks() bool { return len(p.RequiredMarks) > 0 }

// Check runs the plan once and reports a problem unless the verdict is OK.
func (p Plan) Check(ctx context.Context, simulate swarm.SimulateFunc, opts checker.Options) (Result, error) {
	opts.AllowPartialWorkload = true
	res, err := simulate(ctx, p.Plan, opts)
	if err != nil || res.Verdict == checker.OK {
		return Result{Attempts: 1}, err
	}
	return Result{Attempts: 1, Problems: []string{p.formatFailure(res)}}, nil
}

func (p Plan) formatFailure(res *checker.Result) string {
	run := strings.TrimSpace(swarm.FormatRun(swarm.NewRunSummary(p.Plan.Seed, res), ""))
	return fmt.Sprintf("the verdict is %v instead of ok with --schedule %d\n%s", res.Verdict, p.Plan.Seed, run)
}

// CheckRequiredMarks runs the plan with successive schedule seeds until every mark is reached or the
// budget is exhausted. It stops at the first failing run.
func (p Plan) CheckRequiredMarks(ctx context.Context, simulate swarm.SimulateFunc, opts checker.Options, budget AttemptBudget) (Result,
	error,
) {
	opts.AllowPartialWorkload = true
	var r Result
	reached := map[string]int{} // runs by coverage mark
	for r.Attempts < budget.MaxAttempts {
		r.Attempts++
		p.Plan.Seed = uint64(r.Attempts)
		res, err := simulate(ctx, p.Plan, opts)
		if err != nil {
			return r, err
		}
		if res.Verdict != checker.OK {
			r.Problems = []string{p.formatFailure(res)}
			return r, nil
		}
		for _, m := range res.RunnerResult.MarkCounts {
			if m.Hits > 0 {
				reached[m.Mark]++
			}
		}
		r.Problems = p.describeUnreachedMarks(reached, budget)
		if len(r.Problems) == 0 {
			break
		}
	}
	return r, nil
}

func (p Plan) describeUnreachedMarks(reached map[string]int, b AttemptBudget) (problems []string) {
	for _, m := range p.RequiredMarks {
		if reached[m] < b.MinSuccesses {
			problems = append(problems,
				fmt.Sprintf("%q was reached in %d of %d schedules, expected %d", m, reached[m], b.MaxAttempts, b.MinSuccesses))
		}
	}
	return problems
}
