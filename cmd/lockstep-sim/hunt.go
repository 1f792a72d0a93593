package main

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"lockstep/cmd/internal/render"
	"lockstep/sim/swarm"
)

// maxBugHuntSeeds caps the number of seeds. In practice, the time limit is reached first.
const maxBugHuntSeeds = 1 << 20

func (a *app) bugHuntCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "hunt",
		Short: "Run new seeds for a given time and shrink the failures",
		Long: `Runs random seeds for the duration given by --time. It uses the faster native simulator (built by
"make native") if available, and falls back to the WebAssembly guest. All failing runs and
one in ten passing runs are repeated to check determinism.

Each failure is saved in a subdirectory of --out. A native failure replays with the same binary and
kind of CPU. It is shrunk, and then reproduced in the guest if possible. To turn that reproduction
into a regression test, copy its plan to sim/testdata/plans. "make plans" then fails until the bug
is fixed.

Press Ctrl-C to stop early and print the summary.`,
		Example: `  lockstep-sim hunt --time 1h
  lockstep-sim hunt --time 10m --seeds-of "second hunt"`,
		Args: rejectArguments,
	}
	format := render.AddOutputFlag(cmd)
	var seedString string
	cfg := swarm.DefaultConfig(1)
	cmd.Flags().DurationVar(&cfg.TimeLimit, "time", 10*time.Minute, "stop starting new runs after this duration")
	cmd.Flags().StringVar(&seedString, "seeds-of", "", "derive the seeds from this string (default: random seeds)")
	cmd.Flags().StringSliceVar(&cfg.Mutants, "with-mutant", nil,
		"enable these mutants, to see how failures are handled (see lockstep-sim mutants list)")
	cmd.Flags().BoolVar(&a.showDetails, "details", false, detailsFlagHelp)
	cmd.Flags().IntVar(&cfg.MaxFailuresToShrink, "max-shrunk", 1,
		"how many kinds of failure to shrink and reproduce; the rest are saved unshrunk")
	cfg.ShrinkTimeout = 3 * time.Minute
	addShrinkAndSaveFlags(cmd, &cfg)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if cfg.TimeLimit < time.Second {
			return usageErrorf("%s: --time %v: must be at least 1s", cmd.CommandPath(), cfg.TimeLimit)
		}
		if a.workerCount < 1 {
			return usageErrorf("%s: --workers %d: must be at least 1", cmd.CommandPath(), a.workerCount)
		}
		if err := checkFlagValues(cmd, "with-mutant", cfg.Mutants, mutantNames()); err != nil {
			return err
		}
		cfg.Workers = a.workerCount
		cfg.RequireMinCoverage = false // coverage depends on the time limit, so it is reported but not required
		cfg.BriefOutput = true
		cfg.BalanceCoverage = true
		seedString = cmp.Or(seedString, rand.Text())
		cfg.Seeds = swarm.DeriveSeeds(seedString, maxBugHuntSeeds)
		fmt.Fprintf(a.progressWriter(format), "hunting for %v with seeds derived from %q\n", cfg.TimeLimit, seedString)
		return a.withWasmRunner(cmd.Context(), func(guest swarm.SimulateFunc) error {
			deps, err := a.newBugHuntDeps(cmd.Context(), &cfg, guest, a.progressWriter(format))
			if err != nil {
				return err
			}
			return a.runSwarm(cmd, cfg, deps, format)
		})
	}
	return cmd
}
