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

// swarm holds the state of one RunAll call.
type swarm struct {
	cfg  Config
	deps Deps

	began        time.Time
	lastProgress time.Time // when the last progress line was printed
	mu           sync.Mutex
	report       *Report
	taken        int // the number of seeds that workers have taken
	balancer     *Balancer
	// timelineRun is the passing run with the most faults so far. It is kept only for Config.Timeline.
	timelineRun *checker.Result
}

// RunAll runs every seed and then investigates the failures. If ctx is canceled, it immediately
// returns a partial report marked as interrupted. An invalid cfg returns ErrConfig. Any other error
// means that a run could not start or the timeline could not be written, and the report is still valid.
func RunAll(ctx context.Context, cfg Config, deps Deps) (*Report, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	deps.Out = cmp.Or(deps.Out, io.Discard)
	s := &swarm{cfg: cfg, deps: deps, report: newReport(cfg), began: deps.Now(), balancer: NewBalancer(cfg.Recipe)}
	s.lastProgress = s.began
	workers, playing := errgroup.WithContext(ctx)
	for range min(s.cfg.Workers, len(s.cfg.Seeds)) {
		workers.Go(func() error {
			for playing.Err() == nil {
				i, seed, ok := s.next()
				if !ok {
					break
				}
				if err := s.seed(playing, i, seed); err != nil {
					return err
				}
			}
			return nil
		})
	}
	err := workers.Wait()
	s.report.Elapsed = s.deps.Now().Sub(s.began)
	s.report.finish(s.cfg, ctx.Err() != nil)
	if err != nil && !errors.Is(err, context.Canceled) && !errors.Is(err, context.DeadlineExceeded) {
		return s.report, err
	}
	if ctx.Err() == nil {
		s.investigate(ctx)
	}
	if s.timelineRun == nil {
		return s.report, nil
	}
	if err := WriteTimeline(cfg.Timeline, deps, s.timelineRun); err != nil {
		return s.report, err
	}
	s.report.Timeline = cfg.Timeline
	return s.report, nil
}

// WriteTimeline renders a run with deps.Page and saves it in file.
func WriteTimeline(file string, deps Deps, result *checker.Result) error {
	var page bytes.Buffer
	if err := deps.Page(&page, result); err != nil {
		return err
	}
	return os.WriteFile(file, page.Bytes(), 0o644)
}

// next returns the next seed and its position, or false if the swarm is done.
func (s *swarm) next() (i int, seed uint64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i = s.taken
	if i == len(s.cfg.Seeds) || s.done(i) {
		return 0, 0, false
	}
	s.taken++
	if s.cfg.Balance {
		return i, s.balancer.Choose(s.cfg.Seeds[i]), true
	}
	return i, s.cfg.Seeds[i], true
}

// done reports whether to stop before seed i, either because time is up or because no more runs are
// needed. The caller holds mu.
func (s *swarm) done(i int) bool {
	if s.cfg.TimeLimit > 0 && s.deps.Now().Sub(s.began) >= s.cfg.TimeLimit {
		return true
	}
	if s.cfg.MinRuns == 0 || i < s.cfg.MinRuns {
		return false
	}
	s.report.finish(s.cfg, false /* interrupted */)
	if (i-s.cfg.MinRuns)%gapInterval == 0 {
		for _, gap := range s.report.CoverageGaps {
			fmt.Fprintf(s.deps.Out, "running extra seeds because %s\n", gap)
		}
	}
	return len(s.report.CoverageGaps) == 0
}

// seed runs one seed, and repeats it if it fails or is selected for a determinism check.
func (s *swarm) seed(ctx context.Context, i int, seed uint64) error {
	p := s.cfg.Generate(seed)
	twice := s.cfg.RepeatEvery > 0 && i%s.cfg.RepeatEvery == 0
	opts := s.cfg.Options()
	var history bytes.Buffer
	opts.HistoryOutput = &history
	j, run, err := RunOne(ctx, s.deps.Simulate, seed, p, opts, twice)
	if err == nil && s.cfg.Histories != "" {
		file := filepath.Join(s.cfg.Histories, fmt.Sprintf("seed-%d.jsonl", seed))
		err = cmp.Or(os.MkdirAll(s.cfg.Histories, 0o755), os.WriteFile(file, history.Bytes(), 0o644))
	}
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.report.add(i, run, j, s.cfg)
	s.printProgress(run)
	wantsTimeline := s.cfg.Timeline != "" && s.deps.Page != nil && run.Verdict == checker.OK
	if wantsTimeline && (s.timelineRun == nil || j.Counts.Faults > s.timelineRun.Counts.Faults) {
		s.timelineRun, s.report.TimelineSeed = j, seed
	}
	if run.unrepeatableFailure() {
		return s.saveFailure(run, p, history.Bytes(), j)
	}
	return nil
}

// saveFailure saves a failure without shrinking it, in case it cannot be reproduced.
func (s *swarm) saveFailure(run Run, p plan.Plan, history []byte, j *checker.Result) (err error) {
	n := len(p.Decisions())
	f := Failure{Seed: run.Seed, Class: ClassOf(run.Verdict, run.Findings), Replay: s.cfg.Command(run.Seed), Decisions: n, DecisionsLeft: n}
	if s.deps.Summary != nil {
		f.Summary = s.deps.Summary(j)
	}
	if s.cfg.Dir != "" {
		f.Dir = filepath.Join(s.cfg.Dir, fmt.Sprintf("seed-%d", run.Seed))
		err = f.write(s.deps, p, p, history, j)
	}
	s.report.Failures = append(s.report.Failures, f)
	return err
}

// RunOne runs a plan, and repeats it if it fails or twice is set.
func RunOne(ctx context.Context, play Simulate, seed uint64, p plan.Plan, opts checker.Options, twice bool) (*checker.Result, Run, error) {
	j, again, err := runTwice(ctx, play, p, opts, twice)
	if err != nil {
		return nil, Run{}, fmt.Errorf("swarm: seed %d: %w", seed, err)
	}
	run := RunOf(seed, j)
	run.Repeated = again
	return j, run, nil
}

// runTwice runs a plan, repeats it if it fails or always is set, and reports whether it was repeated.
// Runs without a digest are never repeated. A mismatch between the two runs overrides the verdict.
func runTwice(ctx context.Context, play Simulate, p plan.Plan, opts checker.Options, always bool) (*checker.Result, bool, error) {
	j, err := play(ctx, p, opts)
	if err != nil {
		return nil, false, err
	}
	if j.TimedOut || j.OutputDigest == (Digest{}) || !always && j.Verdict == checker.OK {
		return j, false, nil
	}
	opts.HistoryOutput, opts.LogOutput = nil, nil
	again, err := play(ctx, p, opts)
	if err != nil {
		return nil, false, err
	}
	if err := differ(j, again); err != nil {
		j.Verdict = checker.Nondeterminism
		j.Findings = append([]checker.Finding{{Oracle: checker.SimulatorOracleName, Message: err.Error()}}, j.Findings...)
	}
	return j, true, nil
}

// Each calls work on every item, up to workers at a time, and returns the results in order. Calls to report are
// serialized. The first error cancels the remaining work and is returned with the partial results.
func Each[T, R any](ctx context.Context, workers int, items []T, report func(R), work func(context.Context, T) (R, error)) ([]R, error) {
	done := map[int]R{}
	var telling sync.Mutex
	working, ctx := errgroup.WithContext(ctx)
	working.SetLimit(max(workers, 1))
	for i, item := range items {
		working.Go(func() error {
			r, err := work(ctx, item)
			if err == nil {
				telling.Lock()
				defer telling.Unlock()
				done[i] = r
				report(r)
			}
			return err
		})
	}
	err := working.Wait()
	results := make([]R, 0, len(done))
	for _, i := range slices.Sorted(maps.Keys(done)) {
		results = append(results, done[i])
	}
	return results, err
}
