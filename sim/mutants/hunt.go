package mutants

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"lockstep/chaos/plan"
	"lockstep/sim/judge"
	"lockstep/sim/mutants/catalog"
	"lockstep/sim/swarm"
)

// Config says which mutants to hunt, and for how long.
type Config struct {
	// Bugs lists the mutants, which are activated one at a time.
	Bugs []catalog.Mutant
	// Transport is that of all runs; 0 means plan.Plain.
	Transport plan.Transport
	// Known seeds are tried first.
	Known Known
	// Fresh seeds are tried afterwards, in this order.
	Fresh []uint64
	// Best is the number of fresh seeds that are first tried in short runs, and then in longer and longer ones. The hunt
	// keeps the fastest run of the first length that catches the mutant. 0 keeps the first whole run that catches it.
	Best int
	// Workers is the number of mutants that are hunted concurrently, each on its own core.
	Workers int
	// Within bounds the real time spent on one mutant.
	Within time.Duration
	// Patience bounds the real time of a run. 0 means no limit.
	Patience time.Duration
}

// DefaultConfig hunts all mutants, for at most five minutes each.
func DefaultConfig(cores int) Config {
	return Config{Bugs: catalog.All(), Workers: max(cores, 1), Within: 5 * time.Minute, Patience: 5 * time.Minute}
}

// Trial is what the seeds have shown about one mutant.
type Trial struct {
	Reproducer
	Does string `json:"does"`
	// Caught is set if an expected oracle had a finding in the run of the Reproducer. By lists all oracles
	// with findings, and at least one of them is in Expected.
	Caught   bool     `json:"caught"`
	By       []string `json:"by,omitempty"`
	Expected []string `json:"expected"`
	// Others lists crashes and the findings of oracles that are not expected to catch the mutant.
	// They say nothing about the expected oracles.
	Others  []string      `json:"others,omitempty"`
	Verdict judge.Verdict `json:"verdict,omitzero"`
	// Known is set if the seed was already known.
	Known bool `json:"known,omitzero"`
	// Seeds is the number of seeds tried, and Took the real time that they took. Faulty counts the
	// seeds that fail in the same way without the mutant, which proves nothing.
	Seeds  int           `json:"seeds"`
	Faulty []uint64      `json:"faulty,omitempty"`
	Took   time.Duration `json:"took_ns"`
	// Says is the first finding.
	Says string `json:"says,omitempty"`
	// Replay is the command that reproduces the finding.
	Replay string `json:"replay,omitempty"`
	// fastest is the real time of the run that caught the mutant.
	fastest time.Duration
}

// Hunt activates one mutant after the other and plays seeds until the mutant is caught, or until
// the time or the seeds are used up. It calls tell with each result, never concurrently. An error
// means that a run could not be played at all, or that ctx ended; the results so far are returned
// with it.
func Hunt(ctx context.Context, cfg Config, play swarm.Play, tell func(Trial)) ([]Trial, error) {
	without := &plain{play: play}
	return swarm.Each(ctx, cfg.Workers, cfg.Bugs, tell, func(ctx context.Context, d catalog.Mutant) (Trial, error) {
		return hunt(ctx, cfg, d, without)
	})
}

// cuts are the lengths of the runs that Config.Best compares, in the order in which it tries them.
var cuts = []time.Duration{2 * time.Second, 6 * time.Second, 14 * time.Second, 0}

// rounds returns the runs to try for a mutant. The runs of one round compete.
func rounds(cfg Config, mutant string) (all [][]Reproducer) {
	if w, known := cfg.Known.Seeds[mutant]; known {
		all = append(all, []Reproducer{w})
		// What a change of the code has moved out of a short run is often still in a longer one.
		for _, until := range cuts {
			if w.Until > 0 && (until > w.Until || until == 0) {
				all = append(all, []Reproducer{{mutant, w.Seed, until}})
			}
		}
	}
	best := min(cfg.Best, len(cfg.Fresh))
	for _, until := range cuts {
		var round []Reproducer
		for _, seed := range cfg.Fresh[:best] {
			round = append(round, Reproducer{mutant, seed, until})
		}
		all = append(all, round)
	}
	for _, seed := range cfg.Fresh[best:] {
		all = append(all, []Reproducer{{Mutant: mutant, Seed: seed}})
	}
	return all
}

// hunt plays rounds until one has caught the mutant, and keeps the fastest run of that round.
func hunt(ctx context.Context, cfg Config, d catalog.Mutant, without *plain) (Trial, error) {
	r := Trial{Reproducer: Reproducer{Mutant: d.Name}, Does: d.Does, Expected: d.Caught}
	for _, round := range rounds(cfg, d.Name) {
		if r.Caught || r.Took >= cfg.Within && cfg.Within > 0 {
			break
		}
		for _, w := range round {
			if err := r.try(ctx, cfg, w, without); err != nil {
				return r, fmt.Errorf("mutants: %s, seed %s: %w", d.Name, w.run(), err)
			}
		}
	}
	r.Known = r.Caught && r.Reproducer == cfg.Known.Seeds[d.Name]
	return r, nil
}

// try plays a run, and keeps it if it is the fastest so far that catches the mutant.
func (r *Trial) try(ctx context.Context, cfg Config, w Reproducer, without *plain) error {
	p := w.recipe(cfg).Draw(w.Seed)
	opts := judge.Options{Mutants: []string{w.Mutant}, SmallIsFine: true, Patience: cfg.Patience}
	j, err := without.play(ctx, p, opts)
	if err != nil {
		return err
	}
	r.Seeds++
	r.Took += j.Wall
	if !Caught(j) || r.Caught && j.Wall >= r.fastest {
		return nil
	}
	sound, err := without.findings(ctx, p, judge.Options{SmallIsFine: true, Patience: cfg.Patience})
	if err != nil {
		return fmt.Errorf("without the mutant: %w", err)
	}
	j.Findings = beyond(j.Findings, sound)
	if !Caught(j) {
		r.Faulty = append(r.Faulty, w.Seed)
		return nil
	}
	if by := swarm.Oracles(j.Findings); !r.isExpected(by) {
		r.Others = append(r.Others, fmt.Sprintf("%s in seed %d", strings.Join(by, ", "), w.Seed))
		return nil
	}
	if cfg.Best > 0 && j.Digest == (swarm.Digest{}) {
		// A native run that caught the mutant by luck would miss it in the guest.
		if again, err := without.play(ctx, p, opts); err != nil || !Caught(again) {
			return err
		}
	}
	r.caught(cfg, w, j)
	return nil
}

// beyond returns the findings of oracles that found nothing without the mutant.
func beyond(with, without []judge.Finding) []judge.Finding {
	found := swarm.Oracles(without)
	return slices.DeleteFunc(slices.Clone(with), func(f judge.Finding) bool { return slices.Contains(found, f.Oracle) })
}

// Caught reports whether a run has findings. A run that took too long, was undecided or was vacuous
// shows nothing.
func Caught(j *judge.Judged) bool {
	return !j.Stopped && j.Verdict.Proven() && len(j.Findings) > 0
}

func (r *Trial) caught(cfg Config, w Reproducer, j *judge.Judged) {
	r.Caught, r.Reproducer, r.Verdict, r.fastest = true, w, j.Verdict, j.Wall
	r.Replay = w.recipe(cfg).Command(w.Seed)
	r.By = swarm.Oracles(j.Findings)
	r.Says = j.Findings[0].String()
}

// isExpected reports whether at least one of the oracles with findings is expected to catch the
// mutant.
func (r *Trial) isExpected(by []string) bool {
	return slices.ContainsFunc(by, func(o string) bool { return slices.Contains(r.Expected, o) })
}

// plain caches the results of plans without mutants. Many mutants are caught with the same seed,
// whose plan is then played without them only once.
type plain struct {
	play swarm.Play
	// runs maps the text of a plan to the function that plays it once.
	runs sync.Map
}

// findings returns the findings of the plan's run.
func (p *plain) findings(ctx context.Context, drawn plan.Plan, opts judge.Options) ([]judge.Finding, error) {
	run, _ := p.runs.LoadOrStore(drawn.String(), sync.OnceValues(func() ([]judge.Finding, error) {
		j, err := p.play(ctx, drawn, opts)
		if err != nil {
			return nil, err
		}
		return j.Findings, nil
	}))
	return run.(func() ([]judge.Finding, error))()
}
