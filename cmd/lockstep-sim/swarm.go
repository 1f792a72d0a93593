package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"lockstep/cmd/internal/render"
	"lockstep/sim/checker"
	"lockstep/sim/swarm"
	"lockstep/sim/timeline"
)

const detailsFlagHelp = "also print statistics for each fault, oracle and coverage mark"

func (a *app) swarmCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "swarm",
		Short: "Run many seeds and summarize them",
		Long: `Runs a batch of seeds and prints a summary. By default, seeds are chosen at random, favoring
untested combinations of features and faults. All failing runs and a sample of the others (see
--again) are run twice to check determinism.

One run per failure type is shrunk and saved in --out with its plan, history and timeline.

The command also fails if the runs had too little activity, unless you set --no-gates. If you set
--coverage, every fault, rule and coverage mark must be exercised.`,
		Example: `  lockstep-sim swarm --seeds 20
  lockstep-sim swarm --from 1000 --seeds 300 --transport quic
  lockstep-sim swarm --seeds-of $(git rev-parse HEAD) --seeds 100 -o json
  lockstep-sim swarm --with-mutant readers-pass-writer --seeds 5`,
		Args: rejectArguments,
	}
	configFlags := addPlanConfigFlags(cmd)
	format := render.AddOutputFlag(cmd)
	cfg := swarm.DefaultConfig(1)
	var seeds struct {
		count      int
		from       uint64
		explicit   []uint
		seedString string
		extra      int
		plans      []string
		noShrink   bool
		noGates    bool
	}
	flags := cmd.Flags()
	flags.IntVar(&seeds.count, "seeds", 20, "how many seeds to run")
	flags.UintSliceVar(&seeds.explicit, "seed", nil, "run these seeds")
	flags.Uint64Var(&seeds.from, "from", 0, "run consecutive seeds, starting with this one")
	flags.StringVar(&seeds.seedString, "seeds-of", "", "derive the seeds from this string, such as a commit hash")
	flags.IntVar(&seeds.extra, "extra-seeds", 0, "maximum number of additional seeds to run if --coverage is not yet satisfied")
	flags.StringSliceVar(&seeds.plans, "except-marks-of", nil, "do not require the marks that the plans in these directories claim to reach")
	flags.IntVar(&cfg.RerunEveryNthSeed, "again", cfg.RerunEveryNthSeed,
		"repeat every Nth run to check determinism (0 repeats only failing runs)")
	flags.DurationVar(&cfg.TimeLimit, "within", 0, "stop starting new runs after this duration (default: no limit)")
	flags.StringVar(&cfg.HistoryDir, "histories", "", "store the history of every run in this directory")
	flags.StringVar(&cfg.TimelineFile, "timeline", "", "write the timeline of the passing run with the most faults to this HTML file")
	flags.BoolVar(&seeds.noGates, "no-gates", false, "do not fail if the runs had too little activity")
	flags.BoolVar(&cfg.RequireFullCoverage, "coverage", false,
		"fail unless every possible fault fired, every coverage mark was reached and every oracle checked something")
	flags.BoolVar(&seeds.noShrink, "no-shrink", false, "do not shrink failures")
	flags.BoolVar(&a.showDetails, "details", false, detailsFlagHelp)
	addShrinkAndSaveFlags(cmd, &cfg)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		err := errors.Join(checkMutuallyExclusive(cmd, "seed", "from", "seeds-of"), checkMutuallyExclusive(cmd, "seed", "extra-seeds"),
			checkMutuallyExclusive(cmd, "seed", "seeds"), checkMutuallyExclusive(cmd, "coverage", "no-gates"))
		if err != nil {
			return err
		}
		cfg.PlanConfig, err = configFlags.buildPlanConfig(cmd)
		if err != nil {
			return err
		}
		if seeds.count < 1 {
			return usageErrorf("%s: --seeds %d: must be at least 1", cmd.CommandPath(), seeds.count)
		}
		cfg.OptionalMarks, err = readClaimedCoverageMarks(cmd, seeds.plans)
		if err != nil {
			return err
		}
		if seeds.extra > 0 {
			cfg.MinRuns = seeds.count
			seeds.count += seeds.extra
		}
		switch {
		case len(seeds.explicit) > 0:
			for _, s := range seeds.explicit {
				cfg.Seeds = append(cfg.Seeds, uint64(s))
			}
		case cmd.Flags().Changed("from"):
			cfg.Seeds = swarm.ConsecutiveSeeds(seeds.from, seeds.count)
		default:
			cfg.Seeds = swarm.DeriveSeeds(cmp.Or(seeds.seedString, rand.Text()), seeds.count)
			cfg.BalanceCoverage = true
		}
		cfg.RequireMinCoverage = !seeds.noGates
		if seeds.noShrink {
			cfg.MaxShrinkRuns = 0
		}
		cfg.Workers = a.workerCount
		return a.withPlanRunner(cmd.Context(), func(simulate swarm.SimulateFunc) error {
			fmt.Fprintln(a.progressWriter(format), "Simulating clusters under faults. Each seed is one run, with its own workload and faults.")
			return a.runSwarm(cmd, cfg, a.newSwarmDeps(simulate, a.progressWriter(format)), format)
		})
	}
	return cmd
}

// readClaimedCoverageMarks returns the coverage marks that the plans in the directories claim to reach.
func readClaimedCoverageMarks(cmd *cobra.Command, dirs []string) (marks []string, err error) {
	plans, err := readPlans(cmd, dirs)
	for _, p := range plans {
		marks = append(marks, p.RequiredMarks...)
	}
	return marks, err
}

func addShrinkAndSaveFlags(cmd *cobra.Command, cfg *swarm.Config) {
	flags := cmd.Flags()
	flags.StringVar(&cfg.FailureDir, "out", cfg.FailureDir, "directory to save failed runs in")
	flags.DurationVar(&cfg.RunTimeout, "run-timeout", cfg.RunTimeout, "wall-clock timeout for each run")
	flags.IntVar(&cfg.MaxShrinkRuns, "shrink-runs", cfg.MaxShrinkRuns, "maximum number of runs to shrink a failure")
	flags.DurationVar(&cfg.ShrinkTimeout, "shrink-for", cfg.ShrinkTimeout, "maximum time to spend shrinking a failure")
}

func (a *app) runSwarm(cmd *cobra.Command, cfg swarm.Config, deps swarm.Deps, format *render.Format) error {
	r, err := swarm.RunAll(cmd.Context(), cfg, deps)
	if err != nil {
		return err
	}
	if a.showDetails && *format == render.FormatTable {
		if err := r.WriteTable(a.stdout); err != nil {
			return err
		}
	}
	if err := a.printResult(format, r, r.WriteSummary); err != nil {
		return err
	}
	return checkSwarmReport(cmd.Context(), r, a.progressWriter(format))
}

// checkSwarmReport returns the worst verdict as an error. If the time limit expired before any run
// started, the verdict is checker.Vacuous.
func checkSwarmReport(ctx context.Context, r *swarm.Report, out io.Writer) error {
	worst, found := r.WorstRun()
	switch {
	case !found && ctx.Err() != nil:
		return ctx.Err()
	case !found:
		fmt.Fprintln(out, "VACUOUS: the time limit expired before any run started")
		return verdictToError(checker.Vacuous)
	}
	if r.Interrupted && worst.Verdict == checker.OK {
		return ctx.Err()
	}
	return verdictToError(worst.Verdict)
}

func (a *app) newSwarmDeps(simulate swarm.SimulateFunc, out io.Writer) swarm.Deps {
	return swarm.Deps{Simulate: simulate, Now: time.Now, Out: out, RenderTimeline: timeline.WritePage, SummarizeFailure: timeline.SummaryLines}
}
