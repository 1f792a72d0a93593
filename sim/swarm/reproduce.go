package swarm

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"golang.org/x/sync/errgroup"

	"lockstep/chaos/plan"
)

// wasmAttemptsPerPlan is the number of schedule seeds to try with each plan when reproducing a native
// failure in WebAssembly, where events are ordered differently.
const wasmAttemptsPerPlan = 20

var errReproduced = errors.New("swarm: reproduced")

// reproduceInWasm tries to turn a native failure into one that replays on any machine, so that its plan
// can be stored. It tries the shrunk plan first, because its runs are shorter.
func (s *swarmRunner) reproduceInWasm(ctx context.Context, c FailingCase, native Failure) {
	fmt.Fprintf(s.deps.Out, "\n%v: trying to reproduce the failure in WebAssembly\n", c.Class)
	plans := []plan.Plan{c.Plan}
	if native.wasShrunk() {
		plans = []plan.Plan{native.shrunkPlan, c.Plan}
	}
	c.Options.AllowPartialWorkload = true
	failing := s.findFailingSchedule(ctx, c, plans)
	if ctx.Err() != nil {
		return
	}
	if failing == nil {
		fmt.Fprintf(s.deps.Out, "    not reproduced; debug it natively, and write an ordinary regression test\n")
		return
	}
	cfg, deps := s.cfg, s.deps
	cfg.NativeBinary, deps.Simulate = "", deps.SimulateInWasm
	c.Name, c.Plan = c.Name+"-reproduced", *failing
	c.ReplayCommand = cfg.PlanReplayCommand(filepath.Join(cfg.FailureDir, c.Name, GeneratedPlanFile))
	s.recordInvestigation(ctx, deps, cfg, c, native.Seed)
}

// findFailingSchedule runs each plan in WebAssembly with several schedule seeds. It returns the first plan
// that fails like c, or nil.
func (s *swarmRunner) findFailingSchedule(ctx context.Context, c FailingCase, plans []plan.Plan) *plan.Plan {
	if s.cfg.ShrinkTimeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, s.cfg.ShrinkTimeout)
		defer cancel()
	}
	failing := make([]*plan.Plan, len(plans)*wasmAttemptsPerPlan)
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(s.cfg.Workers)
	for i := range failing {
		group.Go(func() error {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			p := plans[i/wasmAttemptsPerPlan].Clone()
			p.Seed += uint64(i % wasmAttemptsPerPlan)
			res, err := s.deps.SimulateInWasm(ctx, p, c.Options)
			if err != nil || !c.Class.matches(res) {
				return err
			}
			failing[i] = &p
			return errReproduced
		})
	}
	_ = group.Wait() // treat errors as a failure to reproduce
	if i := slices.IndexFunc(failing, func(p *plan.Plan) bool { return p != nil }); i >= 0 {
		return failing[i]
	}
	return nil
}
