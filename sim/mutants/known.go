package mutants

import (
	_ "embed"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"lockstep/sim/mutants/catalog"
	"lockstep/sim/swarm"
)

//go:embed known.txt
var knownText string

// Known lists seeds that caught a mutant, which are tried first. Changes in how plans are drawn
// make seeds useless, and new seeds then replace them.
type Known struct {
	// Seeds maps each mutant to the run that catches it.
	Seeds map[string]Reproducer
	// Needs maps each oracle to a mutant that survives without it, with a seed in which only that
	// oracle has a finding.
	Needs map[string]Reproducer
}

// Reproducer is a mutant together with the seed of a run.
type Reproducer struct {
	Mutant string `json:"mutant"`
	Seed   uint64 `json:"seed,omitzero"`
	// Until is the virtual time after which the run's safety phase is cut off. 0 leaves it as it is drawn.
	Until time.Duration `json:"until_ns,omitzero"`
}

func (w Reproducer) recipe(cfg Config) swarm.Recipe {
	return RecipeOf(w.Mutant, w.Until, cfg.Transport)
}

// run prints the seed and the time, as ReadKnown reads them.
func (w Reproducer) run() string {
	if w.Until == 0 {
		return fmt.Sprint(w.Seed)
	}
	return fmt.Sprint(w.Seed, " ", w.Until)
}

// ErrKnown is wrapped by the errors of ReadKnown.
var ErrKnown = errors.New("mutants: the known seeds make no sense")

// ReadKnown reads lines that consist of a mutant, a seed and maybe a time. The word "only" and an oracle may come first.
// A # begins a comment.
func ReadKnown(list string) (Known, error) {
	k := Known{Seeds: map[string]Reproducer{}, Needs: map[string]Reproducer{}}
	for i, line := range strings.Split(list, "\n") {
		text, _, _ := strings.Cut(line, "#")
		words := strings.Fields(text)
		if len(words) == 0 {
			continue
		}
		if err := k.line(words); err != nil {
			return Known{}, fmt.Errorf("%w: line %d: %w", ErrKnown, i+1, err)
		}
	}
	return k, nil
}

func (k Known) line(words []string) error {
	oracle := ""
	if words[0] == "only" && len(words) >= 4 {
		oracle = words[1]
		if !slices.Contains(catalog.Oracles(), oracle) {
			return fmt.Errorf("no oracle is called %q", oracle)
		}
		words = words[2:]
	}
	if len(words) != 2 && len(words) != 3 {
		return errors.New("write a mutant, a seed and maybe a time; the word only and an oracle may come first")
	}
	mutant, err := catalog.Find(words[0])
	if err != nil {
		return err
	}
	seed, err := strconv.ParseUint(words[1], 10, 64)
	if err != nil {
		return fmt.Errorf("%q is no seed", words[1])
	}
	w := Reproducer{Mutant: mutant.Name, Seed: seed}
	if len(words) == 3 {
		w.Until, err = time.ParseDuration(words[2])
		if err != nil || w.Until < time.Second {
			return fmt.Errorf("%q is no time of at least 1s", words[2])
		}
	}
	if oracle != "" {
		k.Needs[oracle] = w
		return nil
	}
	k.Seeds[mutant.Name] = w
	return nil
}

// TheKnown returns the seeds that are compiled into this build.
func TheKnown() (Known, error) { return ReadKnown(knownText) }

// String prints the format that ReadKnown reads.
func (k Known) String() string {
	var b strings.Builder
	b.WriteString("# Seeds in which mutants are caught, tried first by `make mutants`. A time cuts the run short.\n" +
		"# `lockstep-sim mutants --write` replaces those that no longer do.\n")
	for _, d := range catalog.All() {
		if w, known := k.Seeds[d.Name]; known {
			fmt.Fprintln(&b, w.Mutant, w.run())
		}
	}
	b.WriteString("\n# For each oracle a mutant and a seed in which nothing else finds it.\n")
	for _, oracle := range catalog.Oracles() {
		if w, known := k.Needs[oracle]; known {
			fmt.Fprintln(&b, "only", oracle, w.Mutant, w.run())
		}
	}
	return b.String()
}
