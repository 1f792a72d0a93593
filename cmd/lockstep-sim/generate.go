package main

import (
	"cmp"
	"fmt"

	"github.com/spf13/cobra"

	"lockstep/sim/checker"
	"lockstep/sim/swarm"
)

func (a *app) generateCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "generate",
		Short: "Print the plan generated from a seed",
		Long: `Prints the plan generated from a seed, including its settings, clocks, worker steps and faults.
You can edit the output and run it with lockstep-sim run --plan. Omitted fields use their defaults.`,
		Example: `  lockstep-sim generate --seed 7 > mine.plan
  lockstep-sim generate --seed 7 --kinds pause-leader,zombie`,
		Args: rejectArguments,
	}
	configFlags := addPlanConfigFlags(cmd)
	var seed uint64
	cmd.Flags().Uint64Var(&seed, "seed", 0, "generate the plan from this seed")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if !cmd.Flags().Changed("seed") {
			return usageErrorf("%s: no plan to print: specify a --seed", cmd.CommandPath())
		}
		r, err := configFlags.buildPlanConfig(cmd)
		if err != nil {
			return err
		}
		_, err = fmt.Fprintf(a.stdout, "# %s\n%s", r.SeedReplayCommand(seed), r.GeneratePlan(seed))
		return err
	}
	return cmd
}

func (a *app) shrinkCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "shrink",
		Short: "Reduce a failing plan to the smallest one that still fails",
		Long: `Minimizes a failing plan by removing and simplifying lines for as long as the same oracle reports
the same verdict. The result is saved in the --out directory with its history and an HTML report.
If interrupted, the command saves the smallest failing plan found so far.`,
		Example: `  lockstep-sim shrink --seed 7
  lockstep-sim shrink --plan sim-failures/seed-7/shrunk.plan --shrink-for 30m`,
		Args: rejectArguments,
	}
	src := addPlanSourceFlags(cmd)
	cfg := swarm.DefaultConfig(1)
	addShrinkAndSaveFlags(cmd, &cfg)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		o, err := src.selectPlan()
		if err != nil {
			return err
		}
		cfg.PlanConfig, cfg.Workers = o.PlanConfig, a.workerCount
		return a.withPlanRunner(cmd.Context(), func(simulate swarm.SimulateFunc) error {
			opts := checker.Options{
				Mutants: o.Mutants, DisabledOracles: o.DisabledOracles, MaxSearchSteps: o.MaxOracleSteps,
				Timeout: cfg.RunTimeout, AllowPartialWorkload: true,
			}
			_, run, err := swarm.RunOne(cmd.Context(), simulate, o.seed, o.plan, opts, false)
			if err != nil {
				return err
			}
			fmt.Fprint(a.stdout, swarm.FormatRun(run, o.replayCommand))
			if run.Verdict.IsShrinkable() {
				_, err = swarm.InvestigateFailure(cmd.Context(), a.newSwarmDeps(simulate, a.stdout), cfg, o.newFailureCase(run, opts))
			}
			fmt.Fprintln(a.stdout, run.FormatResultLine())
			return cmp.Or(err, verdictToError(run.Verdict))
		})
	}
	return cmd
}
