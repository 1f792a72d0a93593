package main

import (
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lockstep/chaos/plan"
	"lockstep/internal/render"
	"lockstep/sim/mutants"
	"lockstep/sim/mutants/catalog"
	"lockstep/sim/swarm"
)

// knownFile lists the seeds that catch the mutants.
const knownFile = "sim/mutants/known.txt"

func (a *app) mutantsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "mutants",
		Short: "Check that the oracles catch every mutant",
		Long: `A mutant is a fault that is switched on in the simulated program. For each mutant the
command plays seeds until an oracle finds something: first the seed that caught the mutant
before, then new seeds, with workloads and faults in which the mutant can act. After that a
swarm must report the canary, a mutant that acts in one run of a hundred. Finally the command
looks, for each oracle, for a mutant that is missed without it: otherwise the oracle is useless.

--write updates ` + knownFile + `. Without it the command only says what should change.
--best N looks for short runs: it tries N new seeds for 2 s, then for longer and longer, and
keeps the fastest run that catches the mutant.

` + "`lockstep-sim mutants list`" + ` says what each mutant does.`,
		Example: `  lockstep-sim mutants
  lockstep-sim mutants --run 'snapshot|lock-delay' --fresh
  lockstep-sim mutants --only hunt -o json`,
		Args: noArguments,
	}
	cmd.AddCommand(a.catalogCommand())
	format := render.OutputFlag(cmd)
	cfg := mutants.DefaultConfig(1)
	m := hunting{app: a, format: format}
	flags := cmd.Flags()
	flags.StringVar(&m.run, "run", "", "only mutants whose name matches this regular expression")
	flags.IntVar(&m.seeds, "seeds", 300, "maximum number of new seeds for each mutant")
	flags.IntVar(&cfg.Best, "best", 0, "try this many new seeds in short runs first, and keep the fastest that catches the mutant")
	flags.StringVar(&m.of, "seeds-of", "lockstep", "derive the new seeds from this text")
	flags.BoolVar(&m.fresh, "fresh", false, "ignore the seeds that caught mutants before")
	flags.BoolVar(&m.write, "write", false, "write the seeds that catch mutants to "+knownFile)
	flags.StringSliceVar(&m.only, "only", []string{"hunt", catalog.Canary, "oracles"}, "run only these parts: hunt, canary, oracles")
	flags.Var(&cfg.Transport, "transport", transportHelp+" (default plain)")
	flags.DurationVar(&cfg.Within, "within", cfg.Within, "maximum real time for each mutant")
	flags.DurationVar(&cfg.Patience, "patience", cfg.Patience, "maximum real time of one run")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := known(cmd, "only", m.only, []string{"hunt", catalog.Canary, "oracles"}); err != nil {
			return err
		}
		if m.run != "" && !slices.Contains(m.only, "hunt") {
			return usage("%s: --run selects mutants to hunt, but --only leaves the hunt out: remove one of the two flags", cmd.CommandPath())
		}
		if m.write && cfg.Transport > plan.Plain {
			return usage("%s: --write keeps seeds for the default transport: leave out --transport", cmd.CommandPath())
		}
		if len(m.only) == 0 {
			return usage("%s: --only is empty: want hunt, canary or oracles", cmd.CommandPath())
		}
		var err error
		cfg.Bugs, err = chosen(m.run)
		if err != nil {
			return usage("%s: --run: %w", cmd.CommandPath(), err)
		}
		cfg.Known, err = mutants.TheKnown()
		if err != nil {
			return err
		}
		before := cfg.Known
		if m.fresh {
			cfg.Known = mutants.Known{}
		}
		cfg.Fresh, cfg.Workers = swarm.SeedsOf(m.of, m.seeds), a.workers
		return a.playing(cmd.Context(), func(play swarm.Play) error { return m.hunt(cmd, cfg, before, play) })
	}
	return cmd
}

type hunting struct {
	app          *app
	format       *render.Format
	run, of      string
	seeds        int
	fresh, write bool
	only         []string
}

func (m hunting) hunt(cmd *cobra.Command, cfg mutants.Config, before mutants.Known, play swarm.Play) error {
	out := m.app.told(m.format)
	var r mutants.Report
	var err error
	if slices.Contains(m.only, "hunt") || slices.Contains(m.only, "oracles") && m.run == "" {
		began := time.Now()
		r.Mutants, err = mutants.Hunt(cmd.Context(), cfg, play, func(r mutants.Trial) { fmt.Fprintln(out, r.Line()) })
		fmt.Fprintf(out, "mutants: %.0f s\n", time.Since(began).Seconds())
		for _, d := range catalog.All() {
			if d.Test != "" && m.run == "" {
				fmt.Fprintf(out, "not hunted: %s (%s): random runs rarely trigger it; %s catches it\n", d.Name, d.Does, d.Test)
			}
		}
	}
	if err == nil && slices.Contains(m.only, catalog.Canary) && m.run == "" {
		fmt.Fprintln(out, "swarm with the canary:")
		var canary mutants.Trial
		canary, err = mutants.Canary(cmd.Context(), cfg, m.app.deps(play, out))
		if err == nil {
			r.Canary = &canary
			fmt.Fprintln(out, canary.Line())
		}
	}
	if err == nil && slices.Contains(m.only, "oracles") && m.run == "" {
		began := time.Now()
		r.Oracles, err = mutants.Needs(cmd.Context(), cfg, r.Mutants, play, func(n mutants.Need) { fmt.Fprintln(out, n.Line()) })
		fmt.Fprintf(out, "oracles: %.0f s\n", time.Since(began).Seconds())
	}
	if written := m.app.show(m.format, r, r.WriteTable); written != nil {
		return written
	}
	if err != nil {
		return err
	}
	if cfg.Transport <= plan.Plain { // the known seeds are those of the default
		if err := m.learn(r, before, out); err != nil {
			return err
		}
	}
	return verdictOf(r)
}

// learn writes the new seeds to knownFile, or prints what should change there.
func (m hunting) learn(r mutants.Report, before mutants.Known, out io.Writer) error {
	after := r.Learned(before).String()
	switch {
	case after == before.String():
		return nil
	case m.write:
		return os.WriteFile(knownFile, []byte(after), 0o644)
	}
	fmt.Fprintf(out, "\n%s is out of date; `lockstep-sim mutants --write` changes:\n", knownFile)
	for line := range strings.Lines(after) {
		if !strings.Contains(before.String(), line) {
			fmt.Fprintf(out, "  %s", line)
		}
	}
	return nil
}

func verdictOf(r mutants.Report) error {
	alive, needless := r.Alive(), r.NotNeeded()
	switch {
	case len(alive) > 0 && len(needless) > 0:
		return fmt.Errorf("%w: not caught: %s; no mutant needs these oracles: %s",
			errLives, strings.Join(alive, ", "), strings.Join(needless, ", "))
	case len(alive) > 0:
		return fmt.Errorf("%w: not caught: %s", errLives, strings.Join(alive, ", "))
	case len(needless) > 0:
		return fmt.Errorf("%w: no mutant needs these oracles: %s", errLives, strings.Join(needless, ", "))
	}
	return nil
}

// chosen returns the mutants to hunt. It leaves out the canary, which has a separate swarm.
func chosen(pattern string) ([]catalog.Mutant, error) {
	matches, err := regexp.Compile(pattern)
	if err != nil {
		return nil, err
	}
	bugs := slices.DeleteFunc(catalog.All(), func(d catalog.Mutant) bool {
		// A mutant that only a test catches is hunted only if the pattern names it.
		return d.Name == catalog.Canary || !matches.MatchString(d.Name) || pattern == "" && d.Test != ""
	})
	if len(bugs) == 0 {
		return nil, fmt.Errorf("no mutant matches %q", pattern)
	}
	return bugs, nil
}
