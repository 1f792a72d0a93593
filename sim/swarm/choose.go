package swarm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"lockstep/chaos/fault"
	"lockstep/chaos/plan"
	"lockstep/internal/probe"
	"lockstep/sim/judge"
	"lockstep/sim/mutants/catalog"
)

// Chosen is a list of seeds that are played again and again, such as those of CI.
type Chosen []uint64

// ErrChosen is wrapped by the errors of ReadChosen.
var ErrChosen = errors.New("swarm: the list of seeds makes no sense")

// ReadChosen parses the output of Chosen.String: one seed a line. A # begins a comment.
func ReadChosen(list string) (Chosen, error) {
	var c Chosen
	for i, line := range strings.Split(list, "\n") {
		text, _, _ := strings.Cut(line, "#")
		words := strings.Fields(text)
		if len(words) == 0 {
			continue
		}
		seed, err := strconv.ParseUint(words[0], 10, 64)
		if err != nil || len(words) > 1 || slices.Contains(c, seed) {
			return nil, fmt.Errorf("%w: line %d, %q: write a seed that is not there yet", ErrChosen, i+1, text)
		}
		c = append(c, seed)
	}
	if len(c) == 0 {
		return nil, fmt.Errorf("%w: there is none", ErrChosen)
	}
	return c, nil
}

// String prints one seed a line.
func (c Chosen) String() string {
	var b strings.Builder
	for _, seed := range c {
		fmt.Fprintln(&b, seed)
	}
	return b.String()
}

// Covered describes the run of one seed.
type Covered struct {
	Seed uint64
	// Wall is the real time of the run.
	Wall time.Duration
	// Features lists the transport, the marks reached, the faults injected and the oracles that compared something. A failed run has none.
	Features []string
	// Failed is the run if it failed, or nil.
	Failed *Run
}

// Cover plays each seed and returns what its run covers, in the order of the seeds. It calls tell after each seed, never
// concurrently.
func Cover(ctx context.Context, cfg Config, play Play, tell func(Covered)) ([]Covered, error) {
	return Each(ctx, cfg.Workers, cfg.Seeds, tell, func(ctx context.Context, seed uint64) (Covered, error) {
		j, err := play(ctx, cfg.Draw(seed), judge.Options{Patience: cfg.Patience})
		if err != nil {
			return Covered{}, fmt.Errorf("swarm: seed %d: %w", seed, err)
		}
		c := Covered{Seed: seed, Wall: j.Wall, Features: features(j)}
		if j.Verdict != judge.OK {
			c.Features, c.Failed = nil, new(RunOf(seed, j))
		}
		return c, nil
	})
}

// Confirm plays the best candidates with exact, because a native run only suggests what its seed covers in the guest. It adds
// their runs to sure until there are n, and no candidate that is left has a feature that all of them lack.
func Confirm(ctx context.Context, cfg Config, exact Play, sure, candidates []Covered, n int, tell func(Covered)) ([]Covered, error) {
	for {
		cfg.Seeds = extend(sure, candidates, n)
		if len(cfg.Seeds) == 0 {
			return sure, nil
		}
		more, err := Cover(ctx, cfg, exact, tell)
		if err != nil {
			return nil, err
		}
		sure = append(sure, more...)
	}
}

// features returns the features of a run; see Covered.Features.
func features(j *judge.Judged) []string {
	all := []string{"transport " + j.Plan.Settings.Transport.String()}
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
// twice, three times and so on. It prefers fast runs. It selects more if n do not cover every feature.
func Choose(of []Covered, n int) Chosen { return extend(nil, of, n) }

// extend returns the seeds that Choose would add to those that are taken already.
func extend(taken, of []Covered, n int) Chosen {
	var c Chosen
	have := map[string]int{}
	rest := slices.Clone(of)
	take := func(t Covered) {
		for _, f := range t.Features {
			have[f]++
		}
		rest = slices.DeleteFunc(rest, func(one Covered) bool { return one.Seed == t.Seed })
	}
	for _, t := range taken {
		take(t)
	}
	for wanted := 1; (wanted == 1 || len(taken)+len(c) < n) && len(rest) > 0 && wanted <= n; {
		worth := func(one Covered) float64 {
			missing := 0
			for _, f := range one.Features {
				if have[f] < wanted {
					missing++
				}
			}
			return float64(missing) / float64(one.Wall+1)
		}
		best := slices.MaxFunc(rest, func(a, b Covered) int { return cmp.Compare(worth(a), worth(b)) })
		if worth(best) == 0 {
			wanted++
			continue
		}
		take(best)
		c = append(c, best.Seed)
	}
	return c
}

// NotCovered returns the coverage marks, faults, transports and oracles that no seed covers.
func NotCovered(of []Covered) []string {
	var all []string
	for _, m := range probe.AllCoverage() {
		all = append(all, "mark "+m.String())
	}
	for _, k := range fault.Kinds() {
		all = append(all, "fault "+k.Name)
	}
	for _, t := range plan.Transports() {
		all = append(all, "transport "+t)
	}
	for _, o := range catalog.Oracles() {
		all = append(all, "oracle "+o)
	}
	return slices.DeleteFunc(all, func(f string) bool {
		return slices.ContainsFunc(of, func(c Covered) bool { return slices.Contains(c.Features, f) })
	})
}
