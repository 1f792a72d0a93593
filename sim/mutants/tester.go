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
	// maxMutantsPerRun limits the mutants that share a run. Larger groups need fewer runs, but break the
	// cluster so early that most of their mutants never take effect.
	maxMutantsPerRun = 16
	// If at most maxIsolatedMutants mutants remain after seedsBeforeIsolatedRuns seeds, each one is run
	// separately, in case they mask each other.
	seedsBeforeIsolatedRuns, maxIsolatedMutants = 10, 4
	// storedPlansPerSeed is the number of stored plans to run between two random seeds. Stored plans are much shorter than generated ones.
	storedPlansPerSeed = 4
)

// Config configures RunUntilCaught.
type Config struct {
	Mutants []catalog.Mutant
	// Seeds lists the seeds for the random runs. RunUntilCaught gives up after the last one.
	Seeds []uint64
	// Plans optionally lists stored plans. They run in round-robin order between the seeds, with a new schedule each time.
	Plans []regression.Plan
	// Workers is the number of concurrent runs, at least 1.
	Workers int
	// Timeout limits the real time of one run. 0 means no limit.
	Timeout time.Duration
}

// RunUntilCaught runs the simulator until every mutant is caught or the seeds are exhausted. Mutants
// share runs to save time. A mutant counts as caught only if its check fails in a run with no other
// mutant, and the same plan passes without mutants.
//
// It calls onCaught for each catch, never concurrently. If a run cannot start or ctx is canceled, it
// returns the error along with the results so far.
func RunUntilCaught(ctx context.Context, cfg Config, simulate swarm.SimulateFunc, onCaught func(Result)) (Report, error) {
	h := &mutationTester{
		cfg: cfg, simulate: simulate, onCaught: onCaught, caughtByName: map[string]Result{}, baselineFailures: map[string]string{},
	}
	workers, ctx := errgroup.WithContext(ctx)
	workers.SetLimit(cfg.Workers)
	var canceled error
	for a := range h.trials() {
		pending := h.uncaughtMutants(cfg.Mutants)
		canceled = ctx.Err()
		if len(pending) == 0 || canceled != nil {
			break
		}
		a.runBaseline = sync.OnceValues(func() (*checker.Result, error) { return h.runWithMutants(ctx, a, nil) })
		size := maxMutantsPerRun
		if a.seedNumber > seedsBeforeIsolatedRuns && len(pending) <= maxIsolatedMutants {
			size = 1
		}
		for group := range slices.Chunk(pending, size) {
			workers.Go(func() error { return h.tryMutants(ctx, a, group) })
		}
	}
	err := cmp.Or(workers.Wait(), canceled)
	report := Report{BaselineFailures: h.baselineFailures}
	for _, m := range cfg.Mutants {
		report.Mutants = append(report.Mutants, cmp.Or(h.caughtByName[m.Name], Result{Mutant: m.Name, ExpectedCheck: m.CaughtBy}))
	}
	return report, err
}

type mutationTester struct {
	cfg      Config
	simulate swarm.SimulateFunc
	onCaught func(Result)

	mu               sync.Mutex
	caughtByName     map[string]Result
	baselineFailures map[string]string // see Report.BaselineFailures
}

// mutantTrial describes a plan to run against the mutants that have not been caught yet.
type mutantTrial struct {
	plan plan.Plan
	// replayFlags holds the `lockstep-sim run` flags that replay this plan.
	replayFlags string
	// seedNumber is the 1-based position of this trial's seed in Config.Seeds.
	seedNumber int
	// runBaseline runs the plan without mutants, at most once.
	runBaseline func() (*checker.Result, error)
}

func (t *mutationTester) trials() iter.Seq[mutantTrial] {
	return func(yield func(mutantTrial) bool) {
		var planConfig swarm.PlanConfig
		balancer, plans := swarm.NewSeedBalancer(planConfig), t.cfg.Plans
		for i, seed := range t.cfg.Seeds {
			for k := range min(storedPlansPerSeed, len(plans)) {
				stored := plans[(i*storedPlansPerSeed+k)%len(plans)]
				stored.Plan.Seed = seed
				if !yield(mutantTrial{plan: stored.Plan, replayFlags: fmt.Sprintf("--plan %s --schedule %d", stored.Name, seed), seedNumber: i + 1}) {
					return
				}
			}
			seed = balancer.ChooseSeed(seed)
			if !yield(mutantTrial{plan: planConfig.GeneratePlan(seed), replayFlags: fmt.Sprintf("--seed %d", seed), seedNumber: i + 1}) {
				return
			}
		}
	}
}

func (t *mutationTester) uncaughtMutants(group []catalog.Mutant) []catalog.Mutant {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(group), func(m catalog.Mutant) bool { return t.caughtByName[m.Name].Caught })
}

// tryMutants runs a group of mutants together. If a mutant's check fails, it reruns that mutant in isolation.
func (t *mutationTester) tryMutants(ctx context.Context, a mutantTrial, group []catalog.Mutant) error {
	group = t.uncaughtMutants(group)
	if len(group) == 0 {
		return nil
	}
	res, err := t.runWithMutants(ctx, a, group)
	if err != nil {
		return err
	}
	if len(group) == 1 {
		return t.confirmMutantCaught(a, group[0], res)
	}
	if res.Verdict == checker.Crash { // a crashed run is not checked, so one mutant would hide the others
		half := len(group) / 2
		return errors.Join(t.tryMutants(ctx, a, group[:half]), t.tryMutants(ctx, a, group[half:]))
	}
	for _, m := range group {
		if firstViolation(res, m.CaughtBy) == "" {
			continue
		}
		if err := t.tryMutants(ctx, a, []catalog.Mutant{m}); err != nil {
			return err
		}
	}
	return nil
}

// confirmMutantCaught marks m as caught if its check failed in res and the same plan passes without mutants.
// res must be the result of a run with only m enabled.
func (t *mutationTester) confirmMutantCaught(a mutantTrial, m catalog.Mutant, res *checker.Result) error {
	finding := firstViolation(res, m.CaughtBy)
	if finding == "" {
		return nil
	}
	baseline, err := a.runBaseline()
	if err != nil || baseline.TimedOut {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if baseline.Verdict.ProvesBug() {
		t.baselineFailures[a.replayFlags] = baseline.Findings[0].String()
		return nil
	}
	if !t.caughtByName[m.Name].Caught {
		t.caughtByName[m.Name] = Result{
			Mutant: m.Name, ExpectedCheck: m.CaughtBy, Caught: true, SeedsUntilCaught: a.seedNumber, ReplayFlags: a.replayFlags, Finding: finding,
		}
		t.onCaught(t.caughtByName[m.Name])
	}
	return nil
}

func (t *mutationTester) runWithMutants(ctx context.Context, a mutantTrial, group []catalog.Mutant) (*checker.Result, error) {
	opts := checker.Options{AllowPartialWorkload: true, Timeout: t.cfg.Timeout}
	for _, m := range group {
		opts.Mutants = append(opts.Mutants, m.Name)
	}
	return t.simulate(ctx, a.plan, opts)
}

// firstViolation returns the first violation that the named rule or oracle found in a run, or "".
func firstViolation(res *checker.Result, check string) string {
	for _, f := range res.Findings {
		if !f.Undecided && (f.Oracle == check || f.Rule == check) {
			return f.String()
		}
	}
	return ""
}
