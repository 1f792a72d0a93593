package mutants

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"lockstep/chaos/plan"
	"lockstep/sim/checker"
	"lockstep/sim/mutants/catalog"
	"lockstep/sim/regression"
	"lockstep/sim/swarm"
)

const (
	// groupSize limits the mutants that share a run. Larger groups need fewer runs, but break the
	// cluster so early that most of their mutants never take effect.
	groupSize = 16
	// If at most soloMutants mutants remain after soloRound seeds, each one is run separately, in case they mask each other.
	soloRound, soloMutants = 10, 4
	// plansPerSeed is the number of stored plans to run between two random seeds. Stored plans are much shorter than generated ones.
	plansPerSeed = 4
)

// Config configures Hunt.
type Config struct {
	Mutants []catalog.Mutant
	// Seeds lists the seeds for the random runs. Hunt gives up after the last one.
	Seeds []uint64
	// Plans optionally lists stored plans. They run in round-robin order between the seeds, with a new schedule each time.
	Plans []regression.Plan
	// Workers is the number of concurrent runs, at least 1.
	Workers int
	// Timeout limits the real time of one run. 0 means no limit.
	Timeout time.Duration
}

// Hunt runs the simulator until every mutant is caught or the seeds are exhausted.
//
// Mutants share runs to save time. A mutant counts as caught only if its check fails in a run with
// no other mutant, and the same plan passes without mutants.
//
// Hunt calls progress for each catch, never concurrently. If a run cannot start or ctx is canceled,
// it returns the error along with the results so far.
func Hunt(ctx context.Context, cfg Config, play swarm.Simulate, progress func(Result)) (Report, error) {
	h := &hunter{cfg: cfg, simulate: play, progress: progress, caught: map[string]Result{}, broken: map[string]string{}}
	workers, ctx := errgroup.WithContext(ctx)
	workers.SetLimit(cfg.Workers)
	var canceled error
	for a := range h.attempts() {
		pending := h.pending(cfg.Mutants)
		canceled = ctx.Err()
		if len(pending) == 0 || canceled != nil {
			break
		}
		a.baseline = sync.OnceValues(func() (*checker.Result, error) { return h.run(ctx, a, nil) })
		size := groupSize
		if a.round > soloRound && len(pending) <= soloMutants {
			size = 1
		}
		for group := range slices.Chunk(pending, size) {
			workers.Go(func() error { return h.try(ctx, a, group) })
		}
	}
	err := cmp.Or(workers.Wait(), canceled)
	report := Report{BaselineFailures: h.broken}
	for _, m := range cfg.Mutants {
		report.Mutants = append(report.Mutants, cmp.Or(h.caught[m.Name], Result{Mutant: m.Name, Check: m.CaughtBy}))
	}
	return report, err
}

type hunter struct {
	cfg      Config
	simulate swarm.Simulate
	progress func(Result)

	mu     sync.Mutex
	caught map[string]Result // by mutant name
	broken map[string]string // see Report.BaselineFailures
}

// attempt describes a plan to run against the mutants that have not been caught yet.
type attempt struct {
	plan plan.Plan
	// flags holds the `lockstep-sim run` flags that replay this plan.
	flags string
	// round is the 1-based position of this attempt's seed in Config.Seeds.
	round int
	// baseline runs the plan without mutants, at most once.
	baseline func() (*checker.Result, error)
}

func (h *hunter) attempts() iter.Seq[attempt] {
	return func(yield func(attempt) bool) {
		var recipe swarm.Recipe
		balancer, plans := swarm.NewBalancer(recipe), h.cfg.Plans
		for i, seed := range h.cfg.Seeds {
			for j := range min(plansPerSeed, len(plans)) {
				stored := plans[(i*plansPerSeed+j)%len(plans)]
				stored.Plan.Seed = seed
				if !yield(attempt{plan: stored.Plan, flags: fmt.Sprintf("--plan %s --schedule %d", stored.Name, seed), round: i + 1}) {
					return
				}
			}
			seed = balancer.Choose(seed)
			if !yield(attempt{plan: recipe.Generate(seed), flags: fmt.Sprintf("--seed %d", seed), round: i + 1}) {
				return
			}
		}
	}
}

// pending returns the mutants in group that have not been caught yet.
func (h *hunter) pending(group []catalog.Mutant) []catalog.Mutant {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(group), func(m catalog.Mutant) bool { return h.caught[m.Name].Caught })
}

// try runs a group of mutants together. If a mutant's check fails, it reruns that mutant in isolation.
func (h *hunter) try(ctx context.Context, a attempt, group []catalog.Mutant) error {
	group = h.pending(group)
	if len(group) == 0 {
		return nil
	}
	j, err := h.run(ctx, a, group)
	if err != nil {
		return err
	}
	if len(group) == 1 {
		return h.confirm(a, group[0], j)
	}
	if j.Verdict == checker.Crash { // a crashed run is not checked, so one mutant would hide the others
		half := len(group) / 2
		return errors.Join(h.try(ctx, a, group[:half]), h.try(ctx, a, group[half:]))
	}
	for _, m := range group {
		if violation(j, m.CaughtBy) == "" {
			continue
		}
		if err := h.try(ctx, a, []catalog.Mutant{m}); err != nil {
			return err
		}
	}
	return nil
}

// confirm marks m as caught if its check failed in j and the same plan passes without mutants. j must
// be the result of a run with only m enabled.
func (h *hunter) confirm(a attempt, m catalog.Mutant, j *checker.Result) error {
	finding := violation(j, m.CaughtBy)
	if finding == "" {
		return nil
	}
	baseline, err := a.baseline()
	if err != nil || baseline.TimedOut {
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if baseline.Verdict.ProvesBug() {
		h.broken[a.flags] = baseline.Findings[0].String()
		return nil
	}
	if !h.caught[m.Name].Caught {
		h.caught[m.Name] = Result{Mutant: m.Name, Check: m.CaughtBy, Caught: true, SeedsUsed: a.round, Run: a.flags, Finding: finding}
		h.progress(h.caught[m.Name])
	}
	return nil
}

func (h *hunter) run(ctx context.Context, a attempt, group []catalog.Mutant) (*checker.Result, error) {
	opts := checker.Options{AllowPartialWorkload: true, Timeout: h.cfg.Timeout}
	for _, m := range group {
		opts.Mutants = append(opts.Mutants, m.Name)
	}
	return h.simulate(ctx, a.plan, opts)
}

// violation returns the first violation that the named rule or oracle found in a run, or "".
func violation(j *checker.Result, check string) string {
	for _, f := range j.Findings {
		if !f.Undecided && (f.Oracle == check || f.Rule == check) {
			return f.String()
		}
	}
	return ""
}
