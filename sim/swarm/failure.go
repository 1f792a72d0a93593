package swarm

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"lockstep/chaos/plan"
	"lockstep/sim/checker"
)

// Failure is the result of investigating a failed run.
type Failure struct {
	Seed  uint64       `json:"seed"`
	Class FailureClass `json:"class"`
	// ReplayCommand and ShrunkReplayCommand are the commands that run the original and shrunk plans.
	ReplayCommand       string `json:"replay"`
	ShrunkReplayCommand string `json:"shrunk_replay,omitempty"`
	// IsNative is set if these commands need the same native binary and kind of CPU.
	IsNative bool `json:"native,omitzero"`
	// Dir contains the files drawn.plan, history.jsonl, picture.html and summary.txt, and shrunk.plan
	// if the plan could be shrunk.
	Dir string `json:"dir,omitempty"`
	// DecisionCount and ShrunkDecisionCount are the plan sizes before and after shrinking. ShrinkRuns
	// is the number of runs spent shrinking.
	DecisionCount       int `json:"decisions"`
	ShrunkDecisionCount int `json:"shrunk_decisions"`
	ShrinkRuns          int `json:"runs"`
	// Summary describes the events leading up to the failure.
	Summary []string `json:"summary,omitempty"`

	shrunkPlan plan.Plan
}

// Failure artifact file names.
const (
	GeneratedPlanFile = "drawn.plan"
	ShrunkPlanFile    = "shrunk.plan"
	HistoryFile       = "history.jsonl"
	TimelineHTMLFile  = "picture.html"
	SummaryFile       = "summary.txt"
)

// FailingCase is a failing plan to investigate.
type FailingCase struct {
	Name          string
	Plan          plan.Plan
	Class         FailureClass
	ReplayCommand string
	// Options holds the options used in the failing run.
	Options checker.Options
}

// investigateFailures shrinks and saves the first failure in each class.
func (s *swarmRunner) investigateFailures(ctx context.Context) {
	first := s.firstFailurePerClass()
	if s.cfg.BriefOutput && s.cfg.MaxShrinkRuns > 0 && len(first) > 0 {
		fmt.Fprintf(s.deps.Out,
			"\ntime is up; investigating %d kinds of failure, which takes a few minutes each\n", len(first))
	}
	for _, run := range first {
		if ctx.Err() != nil {
			return
		}
		c := FailingCase{
			Name: fmt.Sprintf("seed-%d", run.Seed), Plan: s.cfg.GeneratePlan(run.Seed), Class: ClassifyFailure(run.Verdict, run.Findings),
			ReplayCommand: s.cfg.SeedReplayCommand(run.Seed), Options: s.cfg.CheckerOptions(),
		}
		f := s.recordInvestigation(ctx, s.deps, s.cfg, c, run.Seed)
		if s.deps.SimulateInWasm != nil && s.cfg.MaxShrinkRuns > 0 && ctx.Err() == nil {
			s.reproduceInWasm(ctx, c, f)
		}
	}
}

// recordInvestigation calls InvestigateFailure and adds the result to the report.
func (s *swarmRunner) recordInvestigation(ctx context.Context, deps Deps, cfg Config, c FailingCase, seed uint64) Failure {
	f, err := InvestigateFailure(ctx, deps, cfg, c)
	f.Seed = seed
	if err != nil {
		fmt.Fprintf(s.deps.Out, "    %v\n", err)
	}
	s.report.Failures = append(s.report.Failures, f)
	return f
}

// firstFailurePerClass returns the first failed run in each failure class, up to MaxFailuresToShrink runs.
func (s *swarmRunner) firstFailurePerClass() (first []RunSummary) {
	var seen []FailureClass
	for _, run := range s.report.FailedRuns() {
		class := ClassifyFailure(run.Verdict, run.Findings)
		if class.Verdict.IsShrinkable() && len(seen) < s.cfg.MaxFailuresToShrink && !slices.Contains(seen, class) {
			first, seen = append(first, run), append(seen, class)
		}
	}
	return first
}

// InvestigateFailure shrinks a failing plan, reruns it, and saves the artifacts. It returns an error if they
// cannot be written.
func InvestigateFailure(ctx context.Context, deps Deps, cfg Config, c FailingCase) (Failure, error) {
	f := Failure{Class: c.Class, ReplayCommand: c.ReplayCommand, IsNative: cfg.NativeBinary != "", DecisionCount: len(c.Plan.TextLines())}
	shrunk := c.Plan
	if cfg.MaxShrinkRuns > 0 {
		fmt.Fprintf(deps.Out, "\n%s (%v): %d decisions; shrinking\n", c.Name, c.Class, f.DecisionCount)
		shrunk = shrinkWithProgress(ctx, deps, cfg, c, &f)
	}
	f.shrunkPlan, f.ShrunkDecisionCount = shrunk, len(shrunk.TextLines())
	opts := c.Options
	opts.AllowPartialWorkload = opts.AllowPartialWorkload || f.ShrunkDecisionCount < f.DecisionCount
	var history bytes.Buffer
	opts.HistoryOutput = &history
	res, err := deps.Simulate(ctx, shrunk, opts)
	if err != nil {
		return f, err
	}
	if deps.SummarizeFailure != nil {
		f.Summary = deps.SummarizeFailure(res)
	}
	if cfg.FailureDir != "" {
		f.Dir = filepath.Join(cfg.FailureDir, c.Name)
		if f.wasShrunk() {
			f.ShrunkReplayCommand = PlanConfig{
				Mutants: opts.Mutants, DisabledOracles: opts.DisabledOracles, MaxOracleSteps: opts.MaxSearchSteps, NativeBinary: cfg.NativeBinary,
			}.PlanReplayCommand(filepath.Join(f.Dir, ShrunkPlanFile))
		}
		err = f.writeArtifacts(deps, c.Plan, shrunk, history.Bytes(), res)
	}
	fmt.Fprint(deps.Out, f.String())
	return f, err
}

func shrinkWithProgress(ctx context.Context, deps Deps, cfg Config, c FailingCase, f *Failure) plan.Plan {
	shrinkCtx := ctx
	if cfg.ShrinkTimeout > 0 {
		var cancel context.CancelFunc
		shrinkCtx, cancel = context.WithTimeout(ctx, cfg.ShrinkTimeout)
		defer cancel()
	}
	lastReport := deps.Now()
	budget := plan.ShrinkBudget{MaxRuns: cfg.MaxShrinkRuns, Parallelism: cfg.Workers, OnProgress: func(p plan.ShrinkProgress) {
		f.ShrinkRuns = p.RunCount
		if now := deps.Now(); now.Sub(lastReport) >= shrinkProgressInterval {
			lastReport = now
			fmt.Fprintf(deps.Out, "    %d decisions left after %d runs\n", p.LineCount, p.RunCount)
		}
	}}
	shrunk := Shrink(shrinkCtx, deps.Simulate, c.Plan, c.Class, c.Options, budget)
	if shrinkCtx.Err() != nil && ctx.Err() == nil {
		fmt.Fprintf(deps.Out, "    stopped shrinking after %v; use --shrink-for to allow more time\n", cfg.ShrinkTimeout)
	}
	return shrunk
}

const shrinkProgressInterval = 5 * time.Second

// String describes the failure.
func (f Failure) String() string {
	var b strings.Builder
	if f.ShrinkRuns > 0 {
		fmt.Fprintf(&b, "    %d of %d decisions left after %d runs\n", f.ShrunkDecisionCount, f.DecisionCount, f.ShrinkRuns)
	}
	if len(f.Summary) > 0 {
		b.WriteString("\n")
	}
	for _, line := range f.Summary {
		fmt.Fprintf(&b, "  %s\n", line)
	}
	fmt.Fprintf(&b, "\n    replay it:     %s\n", f.ReplayCommand)
	if f.Dir != "" {
		smallest := GeneratedPlanFile
		if f.wasShrunk() {
			smallest = ShrunkPlanFile
			fmt.Fprintf(&b, "    shrunk plan:   %s\n", f.ShrunkReplayCommand)
		}
		fmt.Fprintf(&b, "    timeline:      %s\n", f.TimelineFile())
		if !f.IsNative { // stored plans run in WebAssembly
			fmt.Fprintf(&b, "    keep it:       cp %s sim/testdata/plans/WHAT_HAPPENS.plan\n", filepath.Join(f.Dir, smallest))
		}
	}
	return b.String()
}

// TimelineFile returns the path of the HTML timeline. It is valid only if Dir is set.
func (f Failure) TimelineFile() string { return filepath.Join(f.Dir, TimelineHTMLFile) }

func (f Failure) wasShrunk() bool { return f.ShrunkDecisionCount < f.DecisionCount }

func (f Failure) writeArtifacts(deps Deps, generated, shrunk plan.Plan, history []byte, res *checker.Result) error {
	head := fmt.Sprintf("# %v\n# %s\n", f.Class, f.ReplayCommand)
	files := map[string][]byte{
		GeneratedPlanFile: []byte(head + generated.String()), HistoryFile: history, SummaryFile: []byte(strings.Join(f.Summary, "\n") + "\n"),
	}
	if f.wasShrunk() {
		files[ShrunkPlanFile] = []byte(head + shrunk.String())
	}
	err := os.MkdirAll(f.Dir, 0o755)
	if deps.RenderTimeline != nil {
		var page bytes.Buffer
		err = errors.Join(err, deps.RenderTimeline(&page, res))
		files[TimelineHTMLFile] = page.Bytes()
	}
	for name, text := range files {
		err = cmp.Or(err, os.WriteFile(filepath.Join(f.Dir, name), text, 0o644))
	}
	if err != nil {
		return fmt.Errorf("swarm: failed to save failure artifacts: %w", err)
	}
	return nil
}
