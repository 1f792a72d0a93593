package main

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lockstep/cmd/internal/render"
	"lockstep/sim/mutants"
	"lockstep/sim/mutants/catalog"
	"lockstep/sim/swarm"
)

func (a *app) mutantsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "mutants",
		Short: "Check that the oracles catch every mutant",
		Long: `A mutant is a deliberate bug. Each protocol rule and oracle has one that it must catch. This
command enables the mutants in stored plans and random runs until all of them are caught.

It needs a simulator build that contains the mutants, so run it through "make mutants".`,
		Example: `  lockstep-sim mutants --native bin/mutants/world.test
  lockstep-sim mutants --run 'snapshot|lock-delay'
  lockstep-sim mutants --shard 3/7 -o json`,
		Args: rejectArguments,
	}
	cmd.AddCommand(a.listMutantsCommand())
	format := render.AddOutputFlag(cmd)
	var cfg mutants.Config
	flags := cmd.Flags()
	pattern := flags.String("run", "", "only mutants whose name matches this regular expression")
	shard := flags.String("shard", "1/1", "run only shard `K/N` of the mutants")
	seeds := flags.Int("seeds", 300, "maximum number of random seeds")
	seedsOf := flags.String("seeds-of", "lockstep", "derive the seeds from this string")
	dirs := flags.StringSlice("plans", storedPlanDirs, "stored plans to run between the seeds; empty for none")
	flags.DurationVar(&cfg.Timeout, "run-timeout", time.Minute, "wall-clock timeout for each run")
	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		if *seeds < 1 {
			return usageErrorf("%s: --seeds %d: must be at least 1", cmd.CommandPath(), *seeds)
		}
		cfg.Mutants, err = selectMutants(*pattern, *shard)
		if err != nil {
			return usageErrorf("%s: %w", cmd.CommandPath(), err)
		}
		cfg.Plans, err = readPlans(cmd, *dirs)
		if err != nil {
			return err
		}
		cfg.Seeds, cfg.Workers = swarm.DeriveSeeds(*seedsOf, *seeds), a.workerCount
		a.useMutantBinaries = true
		return a.withPlanRunner(cmd.Context(), func(simulate swarm.SimulateFunc) error {
			r, err := mutants.RunUntilCaught(cmd.Context(), cfg, simulate, func(r mutants.Result) { fmt.Fprintln(a.progressWriter(format), r) })
			return cmp.Or(a.printResult(format, r, r.WriteSummary), err, checkMutantReport(r))
		})
	}
	return cmd
}

func checkMutantReport(r mutants.Report) error {
	if len(r.BaselineFailures) > 0 {
		return fmt.Errorf("%w: %d runs failed without any mutant", errUnexpectedResult, len(r.BaselineFailures))
	}
	if survivors := r.Survivors(); len(survivors) > 0 {
		return fmt.Errorf("%w: not caught: %s", errUnexpectedResult, strings.Join(survivors, ", "))
	}
	return nil
}

// selectMutants returns the mutants that match the --run and --shard flags.
func selectMutants(pattern, shard string) ([]catalog.Mutant, error) {
	matches, err := regexp.Compile(pattern)
	if err != nil {
		return nil, fmt.Errorf("--run: %w", err)
	}
	var part, parts int
	if _, err := fmt.Sscanf(shard, "%d/%d\n", &part, &parts); err != nil || part < 1 || part > parts {
		return nil, fmt.Errorf("--shard %q: must be K/N with K from 1 to N, such as 3/7", shard)
	}
	var selected []catalog.Mutant
	for i, m := range catalog.All() {
		if i%parts == part-1 && matches.MatchString(m.Name) {
			selected = append(selected, m)
		}
	}
	if len(selected) == 0 {
		return nil, fmt.Errorf("no mutant matches %q in shard %s", pattern, shard)
	}
	return selected, nil
}
