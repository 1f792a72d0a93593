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

// maxHunted limits the seeds of a hunt. The time limit ends a hunt long before.
const maxHunted = 1 << 20

func (a *app) huntCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "hunt",
		Short: "Run new seeds for a given time and shrink the failures",
		Long: `Runs new random seeds until --time is up. If ` + "`make native`" + ` has built the native program, the
runs use it, which is several times as fast as the guest. If that program is missing or does not
work, the hunt says so and uses the guest. A native run cannot be repeated exactly, so the command
reproduces each failure in the guest, where a seed determines the run, and shrinks it there.

Each failure gets a directory below --out, with a plan that can serve as a regression test: copy
it to sim/testdata/plans, and ` + "`make plans`" + ` fails until the bug is fixed.

If you interrupt the hunt, it prints its summary.`,
		Example: `  lockstep-sim hunt --time 1h
  lockstep-sim hunt --time 10m --seeds-of "second hunt"`,
		Args: noArguments,
	}
	format := render.OutputFlag(cmd)
	var of string
	cfg := swarm.DefaultConfig(1)
	cmd.Flags().DurationVar(&cfg.TimeLimit, "time", 10*time.Minute, "start no new run after this much real time")
	cmd.Flags().StringVar(&of, "seeds-of", "", "derive the seeds from this string (default: random seeds)")
	cmd.Flags().StringSliceVar(&cfg.Mutants, "with-mutant", nil,
		"switch on these mutants, to see how failures are handled; lockstep-sim mutants list shows them")
	cmd.Flags().BoolVar(&a.details, "details", false, detailsHelp)
	cmd.Flags().IntVar(&cfg.MaxShrunk, "max-shrunk", 1, "how many kinds of failure to reproduce and shrink; the rest are saved unshrunk")
	cfg.ShrinkFor = 3 * time.Minute
	failureFlags(cmd, &cfg)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if cfg.TimeLimit < time.Second {
			return usage("%s: --time %v: want at least 1s", cmd.CommandPath(), cfg.TimeLimit)
		}
		if a.workers < 1 {
			return usage("%s: --workers %d: want at least 1", cmd.CommandPath(), a.workers)
		}
		if err := checkNames(cmd, "with-mutant", cfg.Mutants, mutantNames()); err != nil {
			return err
		}
		cfg.Workers = a.workers
		cfg.RepeatEvery = 0
		cfg.Gates = false // coverage depends on the time limit, so it is reported but not required
		cfg.Brief = true
		cfg.Balance = true
		of = cmp.Or(of, rand.Text())
		cfg.Seeds = swarm.SeedsOf(of, maxHunted)
		fmt.Fprintf(a.progress(format), "hunting for %v with seeds derived from %q\n", cfg.TimeLimit, of)
		return a.withGuest(cmd.Context(), func(exact swarm.Simulate) error {
			deps, err := a.huntingDeps(cmd.Context(), exact, a.progress(format))
			if err != nil {
				return err
			}
			return a.runSwarm(cmd, cfg, deps, format)
		})
	}
	return cmd
}
