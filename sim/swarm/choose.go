package swarm

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"lockstep/chaos/fault"
	"lockstep/internal/probe"
	"lockstep/sim/judge"
	"lockstep/sim/mutants/catalog"
)

// Chosen is a list of seeds that are played again and again, such as those of CI.
type Chosen struct {
	Seeds []uint64
	// Full lists the seeds that are played at full depth.
	Full []uint64
}

// ErrChosen is wrapped by the errors of ReadChosen.
var ErrChosen = errors.New("swarm: the list of seeds makes no sense")

// fullWord marks a seed that is played at full depth.
const fullWord = "full"

// ReadChosen parses the output of Chosen.String: one seed a line, followed by the word "full" if it
// is played at full depth. A # begins a comment.
func ReadChosen(r io.Reader) (Chosen, error) {
	var c Chosen
	lines := bufio.NewScanner(r)
	for number := 1; lines.Scan(); number++ {
		text, _, _ := strings.Cut(lines.Text(), "#")
		words := strings.Fields(text)
		if len(words) == 0 {
			continue
		}
		seed, err := strconv.ParseUint(words[0], 10, 64)
		full := len(words) == 2 && words[1] == fullWord
		if err != nil || len(words) > 1 && !full || slices.Contains(c.Seeds, seed) {
			return Chosen{}, fmt.Errorf("%w: line %d, %q: write a seed that is not there yet, and maybe the word %s", ErrChosen, number, text, fullWord)
		}
		c.Seeds = append(c.Seeds, seed)
		if full {
			c.Full = append(c.Full, seed)
		}
	}
	if err := lines.Err(); err != nil {
		return Chosen{}, err
	}
	if len(c.Seeds) == 0 {
		return Chosen{}, fmt.Errorf("%w: there is none", ErrChosen)
	}
	return c, nil
}

// IsFull reports whether a seed is played at full depth. It can serve as Recipe.Full.
func (c Chosen) IsFull(seed uint64) bool { return slices.Contains(c.Full, seed) }

// String prints one seed a line.
func (c Chosen) String() string {
	var b strings.Builder
	for _, seed := range c.Seeds {
		fmt.Fprint(&b, seed)
		if c.IsFull(seed) {
			b.WriteString(" " + fullWord)
		}
		b.WriteString("\n")
	}
	return b.String()
}

// Covered describes what all runs of one seed have in common.
type Covered struct {
	Seed uint64
	// Full is set if the seed was played at full depth.
	Full bool
	// Wall is the real time of the slowest run.
	Wall time.Duration
	// Features lists the coverage marks reached, the faults injected and the oracles that compared
	// something in every run.
	Features []string
	// Failed is the run that failed, or nil.
	Failed *Run
}

// Cover plays each seed several times and returns what its runs have in common, in the order of the
// seeds. Any change of the code changes the order of events in every run, so only what happened in
// all runs can be expected to happen again. Cover calls tell after each seed, never concurrently.
func Cover(ctx context.Context, cfg Config, play Play, times int, tell func(done int, c Covered)) ([]Covered, error) {
	covered := make([]Covered, len(cfg.Seeds))
	var telling sync.Mutex
	done := 0
	playing, ctx := errgroup.WithContext(ctx)
	playing.SetLimit(cfg.Workers)
	for i, seed := range cfg.Seeds {
		playing.Go(func() error {
			c, err := cover(ctx, cfg, play, seed, times)
			if err != nil {
				return err
			}
			telling.Lock()
			defer telling.Unlock()
			covered[i] = c
			done++
			tell(done, c)
			return nil
		})
	}
	return covered, playing.Wait()
}

// cover plays one seed until a run fails or all runs are done. A failed seed has no features.
func cover(ctx context.Context, cfg Config, play Play, seed uint64, times int) (Covered, error) {
	c := Covered{Seed: seed, Full: cfg.Full != nil && cfg.Full(seed)}
	for n := range times {
		j, err := play(ctx, cfg.Draw(seed), judge.Options{Patience: cfg.Patience})
		if err != nil {
			return Covered{}, fmt.Errorf("swarm: seed %d: %w", seed, err)
		}
		if j.Verdict != judge.OK {
			run := RunOf(seed, j)
			return Covered{Seed: seed, Full: c.Full, Failed: &run}, nil
		}
		found := features(j)
		if n == 0 {
			c.Features = found
		}
		c.Features = slices.DeleteFunc(c.Features, func(f string) bool { return !slices.Contains(found, f) })
		c.Wall = max(c.Wall, j.Wall)
	}
	return c, nil
}

// features returns the features of a run; see Covered.Features.
func features(j *judge.Judged) []string {
	var all []string
	for _, m := range j.Result.Marks {
		if m.Times > 0 {
			all = append(all, "mark "+m.Mark)
		}
	}
	for _, f := range j.Result.World.Faults {
		if f.Fired > 0 {
			all = append(all, "fault "+f.Kind)
		}
	}
	for name, o := range j.Oracles {
		if o.Checks > 0 {
			all = append(all, "oracle "+name)
		}
	}
	return all
}

// Choose selects n seeds that together cover every feature, and then as many features as possible
// twice, three times and so on. It prefers fast runs.
func Choose(of []Covered, n int) Chosen {
	var c Chosen
	have := map[string]int{}
	rest := slices.Clone(of)
	for wanted := 1; len(c.Seeds) < n && len(rest) > 0 && wanted <= len(of); {
		worth := func(one Covered) float64 {
			missing := 0
			for _, f := range one.Features {
				if have[f] < wanted {
					missing++
				}
			}
			return float64(missing) / (one.Wall + time.Second).Seconds()
		}
		best := 0
		for i := range rest {
			if worth(rest[i]) > worth(rest[best]) {
				best = i
			}
		}
		if worth(rest[best]) == 0 {
			wanted++
			continue
		}
		for _, f := range rest[best].Features {
			have[f]++
		}
		c.Seeds = append(c.Seeds, rest[best].Seed)
		if rest[best].Full {
			c.Full = append(c.Full, rest[best].Seed)
		}
		rest = slices.Delete(rest, best, best+1)
	}
	return c
}

// NotCovered returns the coverage marks, faults and oracles that no seed covers in every run.
func NotCovered(of []Covered) []string {
	var all []string
	for _, m := range probe.AllCoverage() {
		all = append(all, "mark "+m.String())
	}
	for _, k := range fault.Kinds() {
		all = append(all, "fault "+k.Name)
	}
	for _, o := range catalog.Oracles() {
		all = append(all, "oracle "+o)
	}
	return slices.DeleteFunc(all, func(f string) bool {
		return slices.ContainsFunc(of, func(c Covered) bool { return slices.Contains(c.Features, f) })
	})
}
