package swarm

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"lockstep/chaos/plan"
	"lockstep/sim/checker"
)

type swarmRunner struct {
	cfg  Config
	deps Deps

	startedAt      time.Time
	lastProgressAt time.Time
	mu             sync.Mutex
	report         *Report
	nextSeedIndex  int
	balancer       *SeedBalancer
	// runForTimeline is the passing run with the most faults so far. It is kept only for Config.TimelineFile.
	runForTimeline *checker.Result
}

// RunAll runs every seed and then investigates the failures. If ctx is canceled, it immediately
// returns a partial report marked as interrupted. An invalid cfg returns ErrInvalidConfig. Any other error
// means that a run could not start or the timeline could not be written, and the report is still valid.
func RunAll(ctx context.Context, cfg Config, deps Deps) (*Report, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	deps.Out = cmp.Or(deps.Out, io.Discard)
	s := &swarmRunner{cfg: cfg, deps: deps, report: newReport(cfg), startedAt: deps.Now(), balancer: NewSeedBalancer(cfg.PlanConfig)}
	s.lastProgressAt = s.startedAt
	workers, groupCtx := errgroup.WithContext(ctx)
	for range min(s.cfg.Workers, len(s.cfg.Seeds)) {
		workers.Go(func() error {
			for groupCtx.Err() == nil {
				i, seed, ok := s.nextSeed()
				if !ok {
					break
				}
				if err := s.runSeed(groupCtx, i, seed); err != nil {
					return err
				}
			}
			return nil
		})
	}
	err := workers.Wait()
	s.report.Elapsed = s.deps.Now().Sub(s.startedAt)
	s.report.finalize(s.cfg, ctx.Err() != nil)
	if err != nil && !errors.Is(err, context.Canceled) && !errors.Is(err, context.DeadlineExceeded) {
		return s.report, err
	}
	if ctx.Err() == nil {
		s.investigateFailures(ctx)
	}
	if s.runForTimeline == nil {
		return s.report, nil
	}
	if err := WriteTimeline(cfg.TimelineFile, deps, s.runForTimeline); err != nil {
		return s.report, err
	}
	s.report.TimelineFile = cfg.TimelineFile
	return s.report, nil
}

// WriteTimeline renders a run with deps.RenderTimeline and saves it in file.
func WriteTimeline(file string, deps Deps, result *checker.Result) error {
	var page bytes.Buffer
	if err := deps.RenderTimeline(&page, result); err != nil {
		return err
	}
	return os.WriteFile(file, page.Bytes(), 0o644)
}

// nextSeed returns the next seed and its position, or false if the swarm is done.
func (s *swarmRunner) nextSeed() (i int, seed uint64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i = s.nextSeedIndex
	if i == len(s.cfg.Seeds) || s.shouldStop(i) {
		return 0, 0, false
	}
	s.nextSeedIndex++
	if s.cfg.BalanceCoverage {
		return i, s.balancer.ChooseSeed(s.cfg.Seeds[i]), true
	}
	return i, s.cfg.Seeds[i], true
}

// shouldStop reports whether to stop before seed i, either because time is up or because no more runs are
// needed. The caller holds mu.
func (s *swarmRunner) shouldStop(i int) bool {
	if s.cfg.TimeLimit > 0 && s.deps.Now().Sub(s.startedAt) >= s.cfg.TimeLimit {
		return true
	}
	if s.cfg.MinRuns == 0 || i < s.cfg.MinRuns {
		return false
	}
	s.report.finalize(s.cfg, false /* interrupted */)
	if (i-s.cfg.MinRuns)%runsPerCoverageGapReport == 0 {
		for _, gap := range s.report.CoverageGaps {
			fmt.Fprintf(s.deps.Out, "running extra seeds because %s\n", gap)
		}
	}
	return len(s.report.CoverageGaps) == 0
}

// runSeed runs one seed, and repeats it if it fails or is selected for a determinism check.
func (s *swarmRunner) runSeed(ctx context.Context, i int, seed uint64) error {
	p := s.cfg.GeneratePlan(seed)
	twice := s.cfg.RerunEveryNthSeed > 0 && i%s.cfg.RerunEveryNthSeed == 0
	opts := s.cfg.CheckerOptions()
	var history bytes.Buffer
	opts.HistoryOutput = &history
	res, run, err := RunOne(ctx, s.deps.Simulate, seed, p, opts, twice)
	if err == nil && s.cfg.HistoryDir != "" {
		file := filepath.Join(s.cfg.HistoryDir, fmt.Sprintf("seed-%d.jsonl", seed))
		err = cmp.Or(os.MkdirAll(s.cfg.HistoryDir, 0o755), os.WriteFile(file, history.Bytes(), 0o644))
	}
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.report.addRun(i, run, res, s.cfg)
	s.printProgress(run)
	canRenderTimeline := s.cfg.TimelineFile != "" && s.deps.RenderTimeline != nil && run.Verdict == checker.OK
	if canRenderTimeline && (s.runForTimeline == nil || res.Counts.Faults > s.runForTimeline.Counts.Faults) {
		res.Seed, res.SeedReplayCommand = seed, s.cfg.SeedReplayCommand(seed)
		s.runForTimeline, s.report.TimelineSeed = res, seed
	}
	if s.cfg.NativeBinary != "" && run.Verdict.IsShrinkable() {
		return s.saveNativeFailure(run, p, history.Bytes(), res)
	}
	return nil
}

// saveNativeFailure saves a failure without shrinking it, because another machine may not be able to replay it.
func (s *swarmRunner) saveNativeFailure(run RunSummary, p plan.Plan, history []byte, res *checker.Result) (err error) {
	n := len(p.TextLines())
	f := Failure{
		Seed: run.Seed, Class: ClassifyFailure(run.Verdict, run.Findings), ReplayCommand: s.cfg.SeedReplayCommand(run.Seed),
		IsNative: true, DecisionCount: n, ShrunkDecisionCount: n,
	}
	if s.deps.SummarizeFailure != nil {
		f.Summary = s.deps.SummarizeFailure(res)
	}
	if s.cfg.FailureDir != "" {
		f.Dir = filepath.Join(s.cfg.FailureDir, fmt.Sprintf("seed-%d", run.Seed))
		err = f.writeArtifacts(s.deps, p, p, history, res)
	}
	s.report.Failures = append(s.report.Failures, f)
	return err
}

// RunOne runs a plan, and repeats it if it fails or twice is set.
func RunOne(ctx context.Context, simulate SimulateFunc, seed uint64, p plan.Plan, opts checker.Options, twice bool) (*checker.Result,
	RunSummary, error,
) {
	res, repeated, err := runAndCheckDeterminism(ctx, simulate, p, opts, twice)
	if err != nil {
		return nil, RunSummary{}, fmt.Errorf("swarm: seed %d: %w", seed, err)
	}
	run := NewRunSummary(seed, res)
	run.WasRerun = repeated
	return res, run, nil
}

// runAndCheckDeterminism runs a plan, repeats it if it fails or always is set, and reports whether
// it was repeated. A mismatch between the two runs overrides the verdict.
func runAndCheckDeterminism(ctx context.Context, simulate SimulateFunc, p plan.Plan, opts checker.Options, always bool) (*checker.Result,
	bool, error,
) {
	res, err := simulate(ctx, p, opts)
	if err != nil {
		return nil, false, err
	}
	if res.TimedOut || !always && res.Verdict == checker.OK {
		return res, false, nil
	}
	opts.HistoryOutput, opts.LogOutput = nil, nil
	second, err := simulate(ctx, p, opts)
	if err != nil {
		return nil, false, err
	}
	if err := describeDifference(res, second); err != nil {
		res.Verdict = checker.Nondeterminism
		res.Findings = append([]checker.Finding{{Oracle: checker.SimulatorOracleName, Message: err.Error()}}, res.Findings...)
	}
	return res, true, nil
}

// ParallelMap calls work on every item, up to workers at a time, and returns the results in order.
// Calls to report are serialized. The first error cancels the remaining work and is returned with
// the partial results.
func ParallelMap[T, R any](ctx context.Context, workers int, items []T, report func(R), work func(context.Context, T) (R, error)) ([]R,
	error,
) {
	done := map[int]R{}
	var reportMu sync.Mutex
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(max(workers, 1))
	for i, item := range items {
		group.Go(func() error {
			r, err := work(ctx, item)
			if err == nil {
				reportMu.Lock()
				defer reportMu.Unlock()
				done[i] = r
				report(r)
			}
			return err
		})
	}
	err := group.Wait()
	results := make([]R, 0, len(done))
	for _, i := range slices.Sorted(maps.Keys(done)) {
		results = append(results, done[i])
	}
	return results, err
}
