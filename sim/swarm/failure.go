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
	Seed  uint64 `json:"seed"`
	Class Class  `json:"class"`
	// Replay and ReplayShrunk are the commands that run the original and shrunk plans.
	Replay       string `json:"replay"`
	ReplayShrunk string `json:"replay_shrunk,omitempty"`
	// Deterministic is set if these commands reproduce the failure every time.
	Deterministic bool `json:"deterministic"`
	// Dir contains the files drawn.plan, history.jsonl, picture.html and summary.txt, and shrunk.plan
	// if the plan could be shrunk.
	Dir string `json:"dir,omitempty"`
	// Decisions and DecisionsLeft are the plan sizes before and after shrinking. Runs is the number of runs spent
	// shrinking.
	Decisions     int `json:"decisions"`
	DecisionsLeft int `json:"decisions_left"`
	Runs          int `json:"runs"`
	// Summary describes the events leading up to the failure.
	Summary []string `json:"summary,omitempty"`
}

// Failure artifact file names.
const (
	GeneratedFile = "drawn.plan"
	ShrunkFile    = "shrunk.plan"
	HistoryFile   = "history.jsonl"
	PictureFile   = "picture.html"
	SummaryFile   = "summary.txt"
)

// Case is a failing plan to investigate.
type Case struct {
	Name   string
	Plan   plan.Plan
	Class  Class
	Replay string
	// Options holds the options used in the failing run.
	Options checker.Options
}

// investigate reproduces, shrinks and saves the first failure in each class.
func (s *swarm) investigate(ctx context.Context) {
	first := s.firstOfEachClass()
	if s.cfg.Brief && s.cfg.ShrinkRuns > 0 && len(first) > 0 {
		fmt.Fprintf(s.deps.Out,
			"\ntime is up; investigating %d kinds of failure, which takes a few minutes each\n", len(first))
	}
	for _, run := range first {
		if ctx.Err() != nil {
			return
		}
		deps, c := s.deps, Case{
			Name: fmt.Sprintf("seed-%d", run.Seed), Plan: s.cfg.Generate(run.Seed), Class: ClassOf(run.Verdict, run.Findings),
			Replay: s.cfg.Command(run.Seed), Options: s.cfg.Options(),
		}
		if run.unrepeatableFailure() { // the run cannot be repeated exactly
			if s.cfg.ShrinkRuns == 0 {
				continue
			}
			deps.Simulate, c.Plan = s.reproduce(ctx, c.Plan, c.Class)
			if deps.Simulate == nil || ctx.Err() != nil {
				continue
			}
			c.Name += "-reproduced"
			c.Replay = s.cfg.CommandOf(filepath.Join(s.cfg.Dir, c.Name, GeneratedFile))
		}
		f, err := Investigate(ctx, deps, s.cfg, c)
		f.Seed = run.Seed
		if err != nil {
			fmt.Fprintf(s.deps.Out, "    %v\n", err)
		}
		s.report.Failures = append(s.report.Failures, f)
	}
}

// firstOfEachClass returns the first failed run in each failure class, up to MaxShrunk runs.
func (s *swarm) firstOfEachClass() (first []Run) {
	var seen []Class
	for _, run := range s.report.Failed() {
		class := ClassOf(run.Verdict, run.Findings)
		if class.Verdict.IsShrinkable() && len(seen) < s.cfg.MaxShrunk && !slices.Contains(seen, class) {
			first, seen = append(first, run), append(seen, class)
		}
	}
	return first
}

// Investigate shrinks a failing plan, reruns it, and saves the artifacts. It returns an error if they
// cannot be written.
func Investigate(ctx context.Context, deps Deps, cfg Config, c Case) (Failure, error) {
	f := Failure{Class: c.Class, Replay: c.Replay, Decisions: len(c.Plan.Decisions())}
	small := c.Plan
	if cfg.ShrinkRuns > 0 {
		fmt.Fprintf(deps.Out, "\n%s (%v): %d decisions; shrinking\n", c.Name, c.Class, f.Decisions)
		small = shrink(ctx, deps, cfg, c, &f)
	}
	f.DecisionsLeft = len(small.Decisions())
	opts := c.Options
	opts.AllowPartialWorkload = opts.AllowPartialWorkload || f.DecisionsLeft < f.Decisions
	var history bytes.Buffer
	opts.HistoryOutput = &history
	j, err := deps.Simulate(ctx, small, opts)
	if err != nil {
		return f, err
	}
	f.Deterministic = j.OutputDigest != Digest{}
	if deps.Summary != nil {
		f.Summary = deps.Summary(j)
	}
	if cfg.Dir != "" {
		f.Dir = filepath.Join(cfg.Dir, c.Name)
		if f.shrunk() {
			f.ReplayShrunk = Recipe{Mutants: opts.Mutants, Disabled: opts.DisabledOracles, Steps: opts.MaxSearchSteps}.CommandOf(filepath.Join(f.Dir, ShrunkFile))
		}
		err = f.write(deps, c.Plan, small, history.Bytes(), j)
	}
	fmt.Fprint(deps.Out, f.String())
	return f, err
}

func shrink(ctx context.Context, deps Deps, cfg Config, c Case, f *Failure) plan.Plan {
	shrinking := ctx
	if cfg.ShrinkFor > 0 {
		var enough context.CancelFunc
		shrinking, enough = context.WithTimeout(ctx, cfg.ShrinkFor)
		defer enough()
	}
	told := deps.Now()
	budget := plan.Budget{Runs: cfg.ShrinkRuns, Parallel: cfg.Workers, Progress: func(p plan.Progress) {
		f.Runs = p.Runs
		if now := deps.Now(); now.Sub(told) >= shrinkProgressInterval {
			told = now
			fmt.Fprintf(deps.Out, "    %d decisions left after %d runs\n", p.Decisions, p.Runs)
		}
	}}
	small := Shrink(shrinking, deps.Simulate, c.Plan, c.Class, c.Options, budget)
	if shrinking.Err() != nil && ctx.Err() == nil {
		fmt.Fprintf(deps.Out, "    stopped shrinking after %v; use --shrink-for to allow more time\n", cfg.ShrinkFor)
	}
	return small
}

// shrinkProgressInterval is the interval between two progress reports while shrinking.
const shrinkProgressInterval = 5 * time.Second

// String describes the failure.
func (f Failure) String() string {
	var b strings.Builder
	if f.Runs > 0 {
		fmt.Fprintf(&b, "    %d of %d decisions left after %d runs\n", f.DecisionsLeft, f.Decisions, f.Runs)
	}
	if len(f.Summary) > 0 {
		b.WriteString("\n")
	}
	for _, line := range f.Summary {
		fmt.Fprintf(&b, "  %s\n", line)
	}
	fmt.Fprintf(&b, "\n    replay it:     %s\n", f.Replay)
	if f.Dir != "" {
		smallest := GeneratedFile
		if f.shrunk() {
			smallest = ShrunkFile
			fmt.Fprintf(&b, "    shrunk plan:   %s\n", f.ReplayShrunk)
		}
		fmt.Fprintf(&b, "    timeline:      %s\n", f.TimelineFile())
		fmt.Fprintf(&b, "    keep it:       cp %s sim/testdata/plans/WHAT_HAPPENS.plan\n", filepath.Join(f.Dir, smallest))
	}
	return b.String()
}

// TimelineFile returns the path of the HTML timeline. It is valid only if Dir is set.
func (f Failure) TimelineFile() string { return filepath.Join(f.Dir, PictureFile) }

// shrunk reports whether the plan could be reduced.
func (f Failure) shrunk() bool { return f.DecisionsLeft < f.Decisions }

// write saves the failure artifacts.
func (f Failure) write(deps Deps, drawn, small plan.Plan, history []byte, j *checker.Result) error {
	head := fmt.Sprintf("# %v\n# %s\n", f.Class, f.Replay)
	files := map[string][]byte{
		GeneratedFile: []byte(head + drawn.String()), HistoryFile: history, SummaryFile: []byte(strings.Join(f.Summary, "\n") + "\n"),
	}
	if f.shrunk() {
		files[ShrunkFile] = []byte(head + small.String())
	}
	err := os.MkdirAll(f.Dir, 0o755)
	if deps.Page != nil {
		var page bytes.Buffer
		err = errors.Join(err, deps.Page(&page, j))
		files[PictureFile] = page.Bytes()
	}
	for name, text := range files {
		err = cmp.Or(err, os.WriteFile(filepath.Join(f.Dir, name), text, 0o644))
	}
	if err != nil {
		return fmt.Errorf("swarm: failed to save failure artifacts: %w", err)
	}
	return nil
}
