package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync/atomic"

	"github.com/spf13/cobra"

	"lockstep/sim/judge"
	"lockstep/sim/regression"
	"lockstep/sim/swarm"
)

// plansDirs are the directories of the regression plans, which failed once or must fail, and of the
// directed plans, which reach rare branches.
var plansDirs = []string{"sim/testdata/plans", "chaos/plan/directed"}

func (a *app) plansCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "plans [DIR]...",
		Short: "Run the regression and directed plans and compare their results",
		Long: `Runs every plan in DIR (default ` + strings.Join(plansDirs, " and ") + `). Comments
in each plan state the expected result:

  # expect ok
  # mutant readers-pass-writer expect liveness LIVE
  # reaches engine: an owner acquired a lock that it already held

They name the mutants to plant, the verdict or the oracles that must find something, and the
coverage marks that must be reached.`,
		Example: `  lockstep-sim plans
  lockstep-sim plans my-plans`,
	}
	patience := swarm.DefaultConfig(1).Patience
	cmd.Flags().DurationVar(&patience, "patience", patience, "maximum real time of one run")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			args = plansDirs
		}
		var plans []regression.Plan
		for _, dir := range args {
			if _, err := os.Stat(dir); err != nil {
				return err
			}
			some, err := regression.Read(os.DirFS(dir))
			if err != nil {
				return err
			}
			if len(some) == 0 {
				return usage("%s: no plan in %s: the names of plans end in %s", cmd.CommandPath(), dir, regression.Ending)
			}
			plans = append(plans, some...)
		}
		return a.playing(cmd.Context(), func(play swarm.Play) error { return a.playPlans(cmd, plans, play, judge.Options{Patience: patience}) })
	}
	return cmd
}

func (a *app) playPlans(cmd *cobra.Command, plans []regression.Plan, play swarm.Play, opts judge.Options) error {
	var wrong atomic.Int64
	tell := func(says string) { fmt.Fprint(a.stdout, says) }
	_, err := swarm.Each(cmd.Context(), a.workers, plans, tell, func(ctx context.Context, p regression.Plan) (string, error) {
		j, err := p.Play(ctx, play, opts)
		if err != nil {
			return "", fmt.Errorf("%s: %w", p.Name, err)
		}
		if problem := p.Wrong(j); problem != "" {
			wrong.Add(1)
			told := swarm.Told(swarm.RunOf(p.Plan.Seed, j), "")
			return fmt.Sprintf("%s: %s, though the plan expects %s\n%s", p.Name, problem, p.Expects(), told), nil
		}
		return fmt.Sprintf("%s: %s, as expected, in %.1fs\n", p.Name, p.Expects(), j.Wall.Seconds()), nil
	})
	if err == nil && wrong.Load() > 0 {
		return fmt.Errorf("%w: %d of %d plans did not have the expected result", errLives, wrong.Load(), len(plans))
	}
	return err
}
