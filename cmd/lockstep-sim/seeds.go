package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"lockstep/sim/judge"
	"lockstep/sim/swarm"
)

// seedsFile lists the seeds that CI runs.
const seedsFile = "sim/testdata/seeds.txt"

const seedsHead = `# The seeds that the gate plays, chosen by ` + "`make seeds`" + ` so that together they bring about
# every fault, every coverage mark and every oracle's work. They stay the same until somebody
# renews them on purpose.
`

// batch is the number of candidates that are played before the best of them are confirmed.
const batch = 300

func (a *app) seedsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "seeds",
		Short: "Choose the seeds for CI by their coverage",
		Long: `Runs 300 random seeds, natively if it can, and chooses --count of them that together cover every
kind of fault, every coverage mark and every oracle in little time. It repeats those in the guest,
as CI will, and adds others for what they lack there. While something is missing, it goes on with
300 more, up to --candidates, and fails after those. It never chooses a candidate that fails, and
then exits with the code of that verdict.

--write replaces ` + seedsFile + `, which ` + "`make sim-ci`" + ` runs, after every 300.`,
		Example: `  lockstep-sim seeds --write
  lockstep-sim swarm --seeds-in ` + seedsFile + ` --coverage`,
		Args: noArguments,
	}
	var candidates, count int
	var of string
	var write bool
	flags := cmd.Flags()
	flags.IntVar(&candidates, "candidates", 4*batch, "how many seeds to try at most")
	flags.IntVar(&count, "count", 80, "how many of them to choose")
	flags.StringVar(&of, "seeds-of", "lockstep", "derive the candidates from this text")
	flags.BoolVar(&write, "write", false, "write the chosen seeds to "+seedsFile)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if candidates < 1 || count < 1 {
			return usage("%s: --candidates %d, --count %d: want at least 1 of each", cmd.CommandPath(), candidates, count)
		}
		return a.playingExactly(cmd.Context(), func(exact swarm.Play) error {
			deps, err := a.huntingDeps(cmd.Context(), exact, a.stderr)
			if err != nil {
				return err
			}
			return a.chooseSeeds(cmd.Context(), swarm.SeedsOf(of, candidates), count, write, deps.Play, exact)
		})
	}
	return cmd
}

func (a *app) chooseSeeds(ctx context.Context, seeds []uint64, count int, write bool, fast, exact swarm.Play) error {
	cfg := swarm.DefaultConfig(a.workers)
	worst, runs := judge.OK, 0
	tell := func(one swarm.Covered) {
		if f := one.Failed; f != nil {
			fmt.Fprint(a.stderr, swarm.Told(*f, cfg.Command(f.Seed)))
			worst = slices.MinFunc([]judge.Verdict{worst, f.Verdict}, judge.Compare)
		}
		runs++
		if runs%20 == 0 {
			fmt.Fprintf(a.stderr, "%d runs done\n", runs)
		}
	}
	var candidates, sure []swarm.Covered
	for cfg.Seeds = range slices.Chunk(seeds, batch) {
		more, err := swarm.Cover(ctx, cfg, fast, tell)
		if err != nil {
			return err
		}
		candidates = append(candidates, more...)
		sure, err = swarm.Confirm(ctx, cfg, exact, sure, candidates, count, tell)
		if err != nil {
			return err
		}
		chosen := swarm.Choose(sure, count)
		if write {
			if err := os.WriteFile(seedsFile, []byte(seedsHead+chosen.String()), 0o644); err != nil {
				return err
			}
		}
		missing := swarm.NotCovered(sure)
		if len(missing) == 0 {
			fmt.Fprint(a.stdout, chosen)
			return came(worst)
		}
		fmt.Fprintf(a.stderr, "none of %d candidates covers:\n  %s\n", len(candidates), strings.Join(missing, "\n  "))
	}
	return errors.Join(errors.New("the chosen seeds do not cover everything"), came(worst))
}

// readSeeds reads a list of seeds.
func readSeeds(file string) (swarm.Chosen, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	chosen, err := swarm.ReadChosen(string(text))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return chosen, nil
}
