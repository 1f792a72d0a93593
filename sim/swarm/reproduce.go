package swarm

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"golang.org/x/sync/errgroup"

	"lockstep/chaos/plan"
	"lockstep/sim/checker"
)

const (
	// exactRuns is the number of reproduction attempts with Deps.Exact. Each attempt uses a different
	// seed to vary the event order.
	exactRuns = 40
	// fastRuns is the number of fallback attempts with Deps.Simulate.
	fastRuns = 60
)

// errReproduced stops the other runs once one has failed.
var errReproduced = errors.New("swarm: reproduced")

// reproduce tries to reproduce a failure, first with Deps.Exact under different seeds and then with
// Deps.Simulate. It returns the function and plan that reproduced it, or a nil function if neither did.
func (s *swarm) reproduce(ctx context.Context, p plan.Plan, class Class) (Simulate, plan.Plan) {
	fmt.Fprintf(s.deps.Out, "\n%v: trying to reproduce the failure\n", class)
	if s.deps.Exact != nil {
		if found, _ := s.firstToFail(ctx, s.deps.Exact, p, class, exactRuns, true); found != nil {
			return s.deps.Exact, *found
		}
	}
	found, plays := s.firstToFail(ctx, s.deps.Simulate, p, class, fastRuns, false)
	if found == nil {
		if ctx.Err() == nil {
			fmt.Fprintf(s.deps.Out, "    not reproduced; the original history was saved\n")
		}
		return nil, p
	}
	fmt.Fprintf(s.deps.Out, "    reproduced after %d native runs, which cannot be repeated exactly\n", plays)
	return retrying(s.deps.Simulate, class, min(2*plays, fastRuns)), p
}

// firstToFail runs a plan up to limit times until it fails with class. It returns the failing plan and
// the number of runs. If reseed is set, each run after the first uses a new seed.
func (s *swarm) firstToFail(ctx context.Context, play Simulate, p plan.Plan, class Class, limit int, reseed bool) (*plan.Plan, int) {
	found := make([]*plan.Plan, limit)
	if s.cfg.ShrinkFor > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, s.cfg.ShrinkFor)
		defer cancel()
	}
	playing, ctx := errgroup.WithContext(ctx)
	playing.SetLimit(s.cfg.Workers)
	for i := range limit {
		playing.Go(func() error {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			p := p.Clone()
			if reseed {
				p.Seed += uint64(i)
			}
			opts := s.cfg.Options()
			opts.AllowPartialWorkload = true
			j, err := play(ctx, p, opts)
			if err != nil || !class.has(j) {
				return err
			}
			found[i] = &p
			return errReproduced
		})
	}
	_ = playing.Wait() // treat errors as a failure to reproduce
	if i := slices.IndexFunc(found, func(p *plan.Plan) bool { return p != nil }); i >= 0 {
		return found[i], i + 1
	}
	return nil, limit
}

// retrying returns a Simulate that runs a plan up to limit times until it fails with class. Only the
// last history is kept.
func retrying(play Simulate, class Class, limit int) Simulate {
	return func(ctx context.Context, p plan.Plan, opts checker.Options) (*checker.Result, error) {
		keep := cmp.Or(opts.HistoryOutput, io.Discard)
		for n := 1; ; n++ {
			var history bytes.Buffer
			opts.HistoryOutput = &history
			j, err := play(ctx, p, opts)
			if err == nil && !class.has(j) && n < limit {
				continue
			}
			_, kept := keep.Write(history.Bytes())
			return j, errors.Join(err, kept)
		}
	}
}
