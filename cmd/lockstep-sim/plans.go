package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lockstep/sim/checker"
	"lockstep/sim/regression"
	"lockstep/sim/swarm"
)

// storedPlanDirs hold the stored plans: one minimal scenario per oracle, the directed plans that reach
// rare branches, and the regression plans.
var storedPlanDirs = []string{"sim/testdata/oracles", "chaos/plan/directed", "sim/testdata/plans"}

func (a *app) plansCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "plans [DIR|FILE]...",
		Short: "Run stored plans, or check the coverage marks that they claim",
		Long: `Runs each plan once. Every verdict must be ok. The default directories are
` + strings.Join(storedPlanDirs, ", ") + `.

Comments in a plan may claim that it reaches a coverage mark:

  # reaches engine: an owner acquired a lock that it already held

Use --claims to verify them. It tries schedule seeds 1 to 16 until every claimed mark is reached.
Before adding a plan, use the stricter --admit to make sure that its claims are not flaky.`,
		Example: `  lockstep-sim plans
  lockstep-sim plans --claims chaos/plan/directed
  lockstep-sim plans --admit my.plan`,
	}
	var opts checker.Options
	var claims, admit bool
	flags := cmd.Flags()
	flags.DurationVar(&opts.Timeout, "run-timeout", swarm.DefaultConfig(1).RunTimeout, "wall-clock timeout for each run")
	flags.BoolVar(&claims, "claims", false, "each claim must hold in 1 of 16 schedules")
	flags.BoolVar(&admit, "admit", false, "each claim must hold in 10 of 20 schedules")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkMutuallyExclusive(cmd, "claims", "admit"); err != nil {
			return err
		}
		if len(args) == 0 {
			args = storedPlanDirs
		}
		plans, err := readPlans(cmd, args)
		if err != nil {
			return err
		}
		if claims || admit {
			plans = slices.DeleteFunc(plans, func(p regression.Plan) bool { return !p.RequiresMarks() })
		}
		if len(plans) == 0 {
			return usageErrorf("%s: none of the plans names a coverage mark", cmd.CommandPath())
		}
		return a.withPlanRunner(cmd.Context(), func(simulate swarm.SimulateFunc) error {
			return a.checkPlans(cmd.Context(), plans, func(ctx context.Context, p regression.Plan) (regression.Result, error) {
				switch {
				case claims:
					return p.CheckRequiredMarks(ctx, simulate, opts, regression.DefaultBudget())
				case admit:
					return p.CheckRequiredMarks(ctx, simulate, opts, regression.BudgetForNewPlans())
				}
				return p.Check(ctx, simulate, opts)
			})
		})
	}
	return cmd
}

// readPlans reads the plans in the given files and directories. Each plan is named by its path.
func readPlans(cmd *cobra.Command, paths []string) ([]regression.Plan, error) {
	var plans []regression.Plan
	for _, path := range paths {
		found, err := regression.Read(path)
		if err != nil {
			return nil, err
		}
		if len(found) == 0 {
			return nil, usageErrorf("%s: no *%s files in %s", cmd.CommandPath(), regression.PlanFileExtension, path)
		}
		plans = append(plans, found...)
	}
	return plans, nil
}

type planCheckFunc func(context.Context, regression.Plan) (regression.Result, error)

// checkPlans checks all plans and prints each result. The returned error lists the failed plans.
func (a *app) checkPlans(ctx context.Context, plans []regression.Plan, check planCheckFunc) error {
	type outcome struct {
		regression.Result
		name string
		took time.Duration
	}
	var failed []string
	show := func(o outcome) {
		if len(o.Problems) == 0 {
			fmt.Fprintf(a.stdout, "ok    %s (attempts: %d, %.1fs)\n", o.name, o.Attempts, o.took.Seconds())
			return
		}
		failed = append(failed, o.name)
		for _, problem := range o.Problems {
			fmt.Fprintf(a.stdout, "FAIL  %s: %s\n", o.name, problem)
		}
	}
	_, err := swarm.ParallelMap(ctx, a.workerCount, plans, show, func(ctx context.Context, p regression.Plan) (outcome, error) {
		start := time.Now()
		r, err := check(ctx, p)
		if err != nil {
			return outcome{}, fmt.Errorf("%s: %w", p.Name, err)
		}
		return outcome{r, p.Name, time.Since(start)}, nil
	})
	if err == nil && len(failed) > 0 {
		slices.Sort(failed)
		return fmt.Errorf("%w: %d of %d plans: %s", errUnexpectedResult, len(failed), len(plans), strings.Join(failed, ", "))
	}
	return err
}
