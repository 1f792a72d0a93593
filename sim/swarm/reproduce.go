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
	// maxDeterministicAttempts is the number of reproduction attempts with
	// Deps.SimulateDeterministic. Each attempt uses a different seed to vary the event order.
	maxDeterministicAttempts = 40
	// maxNativeAttempts is the number of fallback attempts with Deps.Simulate.
	maxNativeAttempts = 60
)

var errReproduced = errors.New("swarm: reproduced")

// reproduceFailure tries to reproduce a failure, first with Deps.SimulateDeterministic under
// different seeds and then with Deps.Simulate. It returns the function and plan that reproduced it,
// or a nil function if neither did.
func (s *swarmRunner) reproduceFailure(ctx context.Context, p plan.Plan, class FailureClass) (SimulateFunc, plan.Plan) {
	fmt.Fprintf(s.deps.Out, "\n%v: trying to reproduce the failure\n", class)
	if s.deps.SimulateDeterministic != nil {
		if found, _ := s.runUntilFailure(ctx, s.deps.SimulateDeterministic, p, class, maxDeterministicAttempts, true); found != nil {
			return s.deps.SimulateDeterministic, *found
		}
	}
	found, runCount := s.runUntilFailure(ctx, s.deps.Simulate, p, class, maxNativeAttempts, false)
	if found == nil {
		if ctx.Err() == nil {
			fmt.Fprintf(s.deps.Out, "    not reproduced; the original history was saved\n")
		}
		return nil, p
	}
	fmt.Fprintf(s.deps.Out, "    reproduced after %d native runs, which cannot be repeated exactly\n", runCount)
	return retryUntilFailure(s.deps.Simulate, class, min(2*runCount, maxNativeAttempts)), p
}

// runUntilFailure runs a plan up to limit times until it fails with class. It returns the failing plan and
// the number of runs. If reseed is set, each run after the first uses a new seed.
func (s *swarmRunner) runUntilFailure(
	ctx context.Context, simulate SimulateFunc, p plan.Plan, class FailureClass, limit int, reseed bool,
) (*plan.Plan, int) {
	found := make([]*plan.Plan, limit)
	if s.cfg.ShrinkTimeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, s.cfg.ShrinkTimeout)
		defer cancel()
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(s.cfg.Workers)
	for i := range limit {
		group.Go(func() error {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			p := p.Clone()
			if reseed {
				p.Seed += uint64(i)
			}
			opts := s.cfg.CheckerOptions()
			opts.AllowPartialWorkload = true
			res, err := simulate(ctx, p, opts)
			if err != nil || !class.matches(res) {
				return err
			}
			found[i] = &p
			return errReproduced
		})
	}
	_ = group.Wait() // treat errors as a failure to reproduce
	if i := slices.IndexFunc(found, func(p *plan.Plan) bool { return p != nil }); i >= 0 {
		return found[i], i + 1
	}
	return nil, limit
}

// retryUntilFailure returns a SimulateFunc that runs a plan up to limit times until it fails with
// class. Only the last history is kept.
func retryUntilFailure(simulate SimulateFunc, class FailureClass, limit int) SimulateFunc {
	return func(ctx context.Context, p plan.Plan, opts checker.Options) (*checker.Result, error) {
		historyOut := cmp.Or(opts.HistoryOutput, io.Discard)
		for n := 1; ; n++ {
			var history bytes.Buffer
			opts.HistoryOutput = &history
			res, err := simulate(ctx, p, opts)
			if err == nil && !class.matches(res) && n < limit {
				continue
			}
			_, writeErr := historyOut.Write(history.Bytes())
			return res, errors.Join(err, writeErr)
		}
	}
}
