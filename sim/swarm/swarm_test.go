package swarm

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/chaos/nemesis"
	"lockstep/chaos/plan"
	"lockstep/internal/testenv"
	"lockstep/internal/testprobe"
	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
	"lockstep/sim/checker"
	"lockstep/sim/monitors"
)

// fakeSimulator is a fake simulator that derives its result from the plan and returns immediately.
type fakeSimulator struct {
	mu             sync.Mutex
	runCountByPlan map[string]int
	// overrideResult changes a run's result. runNumber is the plan's run count, starting at 1.
	overrideResult func(res *checker.Result, runNumber int)
}

func newFakeSimulator(override func(res *checker.Result, runNumber int)) *fakeSimulator {
	return &fakeSimulator{runCountByPlan: map[string]int{}, overrideResult: override}
}

func (s *fakeSimulator) simulate(ctx context.Context, p plan.Plan, opts checker.Options) (*checker.Result, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	text := p.String()
	s.mu.Lock()
	s.runCountByPlan[text]++
	n := s.runCountByPlan[text]
	s.mu.Unlock()
	res := &checker.Result{
		Plan: p, Verdict: checker.OK, OutputDigest: sha256.Sum256([]byte(text)), History: new(history.Log), WallTime: time.Second,
		Counts:      checker.Counts{Operations: 100, Grants: 50, ExpiredSessions: 1, QueuedRequests: 20, LeaderTerms: 2, Writes: 50},
		Assessments: map[string]oracle.Assessment{},
	}
	res.RunnerResult.NemesisOutcome.VirtualTime = time.Minute
	for _, o := range history.OracleNames() {
		res.Assessments[o] = oracle.Assessment{Checks: 7}
	}
	res.Assessments[history.OracleReferenceModel] = oracle.Assessment{Checks: 7, WallTime: 20 * time.Millisecond}
	for _, m := range testprobe.AllMarks() {
		res.RunnerResult.MarkCounts = append(res.RunnerResult.MarkCounts, testprobe.MarkCount{Mark: m.String(), Hits: 3})
	}
	res.RunnerResult.MonitorReport.CheckCountByRule = map[string]uint64{}
	for _, rule := range monitors.RuleNames() {
		res.RunnerResult.MonitorReport.CheckCountByRule[rule] = 2
	}
	for _, f := range p.Faults {
		if !slices.ContainsFunc(res.RunnerResult.NemesisOutcome.Faults, func(t nemesis.FaultTally) bool { return t.Kind == f.KindName() }) {
			res.RunnerResult.NemesisOutcome.Faults = append(res.RunnerResult.NemesisOutcome.Faults,
				nemesis.FaultTally{Kind: f.KindName(), PlannedCount: 1, InjectedCount: 1})
		}
	}
	if s.overrideResult != nil {
		s.overrideResult(res, n)
	}
	if opts.HistoryOutput != nil {
		_, _ = io.WriteString(opts.HistoryOutput, "history\n")
	}
	return res, nil
}

func addFailure(res *checker.Result, verdict checker.Verdict, oracle, message string) {
	res.Verdict = verdict
	res.Findings = append(res.Findings, checker.Finding{Oracle: oracle, Message: message})
}

func runSwarm(t *testing.T, cfg Config, w *fakeSimulator) (*Report, string) {
	t.Helper()
	var out bytes.Buffer
	cfg.Workers = max(cfg.Workers, 2)
	r, err := RunAll(t.Context(), cfg, Deps{
		Simulate: w.simulate, Now: clockwork.NewRealClock().Now, Out: &out,
		RenderTimeline:   func(w io.Writer, _ *checker.Result) error { _, err := io.WriteString(w, "<html>"); return err },
		SummarizeFailure: func(*checker.Result) []string { return []string{"Once upon a time."} },
	})
	require.NoError(t, err)
	return r, out.String()
}

func TestSwarmRunsEverySeedAndRepeatsSome(t *testing.T) {
	w := newFakeSimulator(nil)
	r, out := runSwarm(t, Config{Seeds: ConsecutiveSeeds(1, 20), RerunEveryNthSeed: 10}, w)
	require.Len(t, r.Runs, 20)
	for i, run := range r.Runs {
		assert.Equal(t, uint64(i+1), run.Seed, "runs come in the order of their seeds")
		assert.Equal(t, i%10 == 0, run.WasRerun, run.Seed)
	}
	assert.Equal(t, 2, r.DeterminismReruns)
	assert.Equal(t, 20*100, r.Counts.Operations)
	assert.Equal(t, 20*time.Minute, r.VirtualTime)
	require.Len(t, r.Oracles, len(history.OracleNames()))
	modelStats := r.Oracles[slices.IndexFunc(r.Oracles, func(o OracleStats) bool { return o.Oracle == history.OracleReferenceModel })]
	assert.Equal(t, OracleStats{
		Oracle: history.OracleReferenceModel, Checks: 140, WallTime: 400 * time.Millisecond,
		SlowestTime: 20 * time.Millisecond, SlowestSeed: modelStats.SlowestSeed,
	}, modelStats)
	require.Len(t, r.Marks, len(testprobe.AllMarks()))
	assert.Equal(t, MarkStats{r.Marks[0].Mark, 20, 60}, r.Marks[0])
	assert.Empty(t, r.UnreachedMarks())
	assert.Equal(t, 20, strings.Count(out, "seed="))
	worst, found := r.WorstRun()
	require.True(t, found)
	assert.Regexp(t, `^seed=20 digest=[0-9a-f]{64} verdict=ok$`, worst.FormatResultLine())
	var summary, table strings.Builder
	require.NoError(t, r.WriteSummary(&summary))
	assert.Contains(t, summary.String(), "PASS: no violations in 20 runs (2 repeated")
	faultLines := len(regexp.MustCompile(`(?m)^    [a-z ]{11} \d+ `).FindAllString(summary.String(), -1))
	assert.Less(t, strings.Count(summary.String(), "\n")-faultLines, 15)
	require.NoError(t, r.WriteTable(&table))
	assert.Regexp(t, `reference-model +140`, table.String())
}

func TestSummaryListsFaultsAndWritesATimeline(t *testing.T) {
	w := newFakeSimulator(func(res *checker.Result, _ int) {
		res.RunnerResult.NemesisOutcome.Faults = []nemesis.FaultTally{
			{Kind: "partition shape=ring", InjectedCount: 1},
			{Kind: "on=elected partition shape=split", InjectedCount: 2},
			{Kind: "loss", InjectedCount: 1},
			{Kind: "crash", InjectedCount: 4},
			{Kind: "rot", SkippedCount: 1},
		}
		if res.Plan.Seed == (PlanConfig{}).GeneratePlan(2).Seed {
			res.Counts.Faults = 9
		}
	})
	cfg := Config{Seeds: ConsecutiveSeeds(1, 3), Workers: 2, TimelineFile: filepath.Join(t.TempDir(), "timeline.html")}
	r, err := RunAll(t.Context(), cfg, Deps{
		Simulate: w.simulate, Now: clockwork.NewFakeClock().Now,
		RenderTimeline: func(page io.Writer, res *checker.Result) error {
			_, err := fmt.Fprint(page, res.Counts.Faults, " faults")
			return err
		},
	})
	require.NoError(t, err)
	var summary strings.Builder
	require.NoError(t, r.WriteSummary(&summary))
	assert.Contains(t, summary.String(), "\n    network     9 partition, 3 loss\n    process     12 crash\n"+
		"  Timeline  Open "+cfg.TimelineFile+" in a browser to see seed 2.\n")
	assert.NotContains(t, summary.String(), "    disk")
	assert.Contains(t, summary.String(), "make sim SEED=2\n")
	page, err := os.ReadFile(cfg.TimelineFile)
	require.NoError(t, err)
	assert.Equal(t, "9 faults", string(page))
}

func TestSummaryNamesFaultsThatRarelyFire(t *testing.T) {
	w := newFakeSimulator(func(res *checker.Result, _ int) {
		res.RunnerResult.NemesisOutcome.Faults = []nemesis.FaultTally{
			{Kind: "crash", InjectedCount: 1, SkippedCount: 5},
			{Kind: "rot", SkippedCount: 1},
		}
	})
	cfg := Config{PlanConfig: PlanConfig{Limits: plan.GenerateOptions{Scene: plan.SceneMixed}}, Seeds: ConsecutiveSeeds(1, 10)}
	r, _ := runSwarm(t, cfg, w)
	var summary, table strings.Builder
	require.NoError(t, r.WriteSummary(&summary))
	assert.Contains(t, summary.String(), "(--details lists all):\n            rot: 0 of 10\n  Replay")
	require.NoError(t, r.WriteTable(&table))
	assert.Regexp(t, `(?m)^rot +\d+ +10 +0 `, table.String())
}

func TestHistoriesAreKept(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "histories")
	runSwarm(t, Config{Seeds: ConsecutiveSeeds(1, 3), RerunEveryNthSeed: 1, HistoryDir: dir}, newFakeSimulator(nil))
	for _, seed := range []string{"1", "2", "3"} {
		text, err := os.ReadFile(filepath.Join(dir, "seed-"+seed+".jsonl"))
		require.NoError(t, err)
		assert.Equal(t, "history\n", string(text), "only the first run's history")
	}
}

func TestDifferentSecondRunIsAFailure(t *testing.T) {
	w := newFakeSimulator(func(res *checker.Result, runNumber int) {
		res.History.Lines = []history.Line{{Seq: 1, Event: history.Role{Node: "n1", Term: uint64(runNumber)}}}
		res.OutputDigest[0] = byte(runNumber)
	})
	r, out := runSwarm(t, Config{Seeds: ConsecutiveSeeds(1, 3), RerunEveryNthSeed: 1}, w)
	worst, _ := r.WorstRun()
	assert.Equal(t, checker.Nondeterminism, worst.Verdict)
	assert.Len(t, r.FailedRuns(), 3)
	assert.Contains(t, out, "event 1 was")
	assert.Contains(t, out, "make sim SEED=1")
}

// Digests from timed-out runs are ignored.
func TestStoppedRunsAreNotCompared(t *testing.T) {
	w := newFakeSimulator(func(res *checker.Result, runNumber int) {
		res.OutputDigest[0], res.TimedOut = byte(runNumber), true
		addFailure(res, checker.Crash, checker.SimulatorOracleName, "took too long")
	})
	r, _ := runSwarm(t, Config{Seeds: ConsecutiveSeeds(1, 1), RerunEveryNthSeed: 1}, w)
	worst, _ := r.WorstRun()
	assert.Equal(t, checker.Crash, worst.Verdict)
}

func TestSwarmReportsWorstVerdict(t *testing.T) {
	w := newFakeSimulator(func(res *checker.Result, _ int) {
		switch {
		case res.Plan.String() == (PlanConfig{}).GeneratePlan(3).String():
			addFailure(res, checker.LivenessViolation, history.OracleLiveness, "nothing happened")
		case res.Plan.String() == (PlanConfig{}).GeneratePlan(5).String():
			addFailure(res, checker.SafetyViolation, history.OracleFencing, "two have token 7")
		}
	})
	r, _ := runSwarm(t, Config{Seeds: ConsecutiveSeeds(1, 6)}, w)
	worst, _ := r.WorstRun()
	assert.Equal(t, uint64(5), worst.Seed)
	assert.Equal(t, checker.SafetyViolation, worst.Verdict)
	assert.True(t, worst.WasRerun, "what fails is played twice")
	var b strings.Builder
	require.NoError(t, r.WriteSummary(&b))
	assert.Contains(t, b.String(), "Seed 5 failed: safety by fencing\n  reproduce: make sim SEED=5\nFAIL: 2 of 6 runs failed")
}

// Shrinking keeps only the fault and the setting that cause the failure.
func TestFailureIsShrunkAndSaved(t *testing.T) {
	dir := t.TempDir()
	bad := func(p plan.Plan) bool {
		return len(p.Workers) > 0 && slices.ContainsFunc(p.Faults, func(f plan.Fault) bool { return f.KindName() == "pause-leader" })
	}
	w := newFakeSimulator(func(res *checker.Result, _ int) {
		if bad(res.Plan) {
			addFailure(res, checker.SafetyViolation, history.OracleExclusion, "two consider /a valid")
		}
	})
	cfg := Config{
		PlanConfig: PlanConfig{Limits: plan.GenerateOptions{FaultKinds: []string{"pause-leader", "crash"}}},
		Seeds:      ConsecutiveSeeds(1, 3), FailureDir: dir, MaxFailuresToShrink: 2, MaxShrinkRuns: 5000,
	}
	r, out := runSwarm(t, cfg, w)
	require.Len(t, r.FailedRuns(), 3)
	require.Len(t, r.Failures, 1, "failures of one class are looked into once")
	f := r.Failures[0]
	assert.Equal(t, FailureClass{Verdict: checker.SafetyViolation, Oracle: history.OracleExclusion}, f.Class)
	assert.LessOrEqual(t, f.ShrunkDecisionCount, 2)
	assert.Greater(t, f.DecisionCount, f.ShrunkDecisionCount)
	assert.Equal(t, "bin/lockstep-sim run --seed 1 --kinds pause-leader,crash", f.ReplayCommand)
	for name, want := range map[string]string{HistoryFile: "history\n", TimelineHTMLFile: "<html>", SummaryFile: "Once upon a time.\n"} {
		text, err := os.ReadFile(filepath.Join(dir, "seed-1", name))
		require.NoError(t, err)
		assert.Equal(t, want, string(text), name)
	}
	text, err := os.ReadFile(filepath.Join(dir, "seed-1", ShrunkPlanFile))
	require.NoError(t, err)
	shrunk, err := plan.Parse(string(text))
	require.NoError(t, err)
	assert.True(t, bad(shrunk), "what is left still fails")
	assert.Contains(t, out, "Once upon a time.")
	assert.Contains(t, out, f.ShrunkReplayCommand)
}

// Another machine may not be able to replay a native failure, so it is saved even if it is not shrunk.
func TestEveryNativeFailureIsSaved(t *testing.T) {
	dir := t.TempDir()
	w := newFakeSimulator(func(res *checker.Result, _ int) {
		if res.Plan.Seed == plan.Generate(2, plan.GenerateOptions{}).Seed {
			addFailure(res, checker.SafetyViolation, history.OracleReferenceModel, "the log says otherwise")
		}
	})
	r, _ := runSwarm(t, Config{PlanConfig: PlanConfig{NativeBinary: "bin/world.test"}, Seeds: ConsecutiveSeeds(1, 3), FailureDir: dir}, w)
	require.Len(t, r.Failures, 1)
	assert.Equal(t, filepath.Join(dir, "seed-2"), r.Failures[0].Dir)
	for name, text := range map[string]string{HistoryFile: "history\n", TimelineHTMLFile: "<html>", SummaryFile: "Once upon a time.\n"} {
		got, err := os.ReadFile(filepath.Join(dir, "seed-2", name))
		require.NoError(t, err)
		assert.Equal(t, text, string(got))
	}
}

func TestShrinkingPreservesFailureClass(t *testing.T) {
	w := newFakeSimulator(func(res *checker.Result, _ int) {
		if len(res.Plan.Faults) > 3 {
			addFailure(res, checker.SafetyViolation, history.OracleReferenceModel, "wrong")
			return
		}
		addFailure(res, checker.LivenessViolation, history.OracleLiveness, "stuck")
	})
	p := PlanConfig{Limits: plan.GenerateOptions{FaultKinds: []string{"crash", "shape=split", "shape=isolate", "pause"}}}.GeneratePlan(1)
	require.Greater(t, len(p.Faults), 3)
	class := FailureClass{Verdict: checker.SafetyViolation, Oracle: history.OracleReferenceModel}
	shrunk := Shrink(t.Context(), w.simulate, p, class, checker.Options{}, plan.ShrinkBudget{MaxRuns: 3000})
	assert.Len(t, shrunk.Faults, 4)
}

func TestCrashesClassifiedByMessage(t *testing.T) {
	crash := func(message string) FailureClass {
		return ClassifyFailure(checker.Crash, []checker.Finding{{Oracle: checker.SimulatorOracleName, Message: message}})
	}
	a := crash("host: the guest crashed: exit status 2: panic: index 7 out of range\ngoroutine 1")
	assert.Equal(t, a, crash("host: the guest crashed: exit status 2: panic: index 12 out of range\ngoroutine 9"))
	assert.NotEqual(t, a, crash("host: the guest crashed: exit status 2: fatal error: out of memory"))
	assert.Equal(t, "crash: panic: index  out of range", a.String())
}

func TestCoverageRequirements(t *testing.T) {
	testenv.SkipIfShort(t, "generates many plans")
	never := func(kind string) func(res *checker.Result, _ int) {
		return func(res *checker.Result, _ int) {
			res.RunnerResult.NemesisOutcome.Faults = slices.DeleteFunc(res.RunnerResult.NemesisOutcome.Faults,
				func(t nemesis.FaultTally) bool { return t.Kind == kind })
		}
	}
	unmarked := func(res *checker.Result, _ int) { res.RunnerResult.MarkCounts[0].Hits = 0 }
	idle := func(res *checker.Result, _ int) { delete(res.Assessments, history.OracleWatches) }
	first := testprobe.AllMarks()[0].String()
	minCoverage, coverage := Config{RequireMinCoverage: true}, Config{RequireFullCoverage: true}
	budget := Config{RequireFullCoverage: true, MinRuns: 20}
	// Only runs of the mixed scene count toward the thresholds, and up to a quarter of the seeds use other scenes.
	const faultSeeds, markSeeds = minRunsForFaultCoverage * 4 / 3, minRunsForMarkCoverage * 4 / 3
	for _, c := range []struct {
		name     string
		cfg      Config
		seeds    int
		override func(res *checker.Result, _ int)
		want     string
	}{
		{"a fault that never fires", minCoverage, faultSeeds, never("pause-leader"), "the fault pause-leader never fired"},
		{
			"a shape that never fires", minCoverage, faultSeeds, never("partition shape=blackout"),
			"the fault partition shape=blackout never fired",
		},
		{"few seeds prove nothing", minCoverage, 20, never("pause-leader"), ""},
		{"no expiries", minCoverage, 10, func(res *checker.Result, _ int) { res.Counts.ExpiredSessions = 0 }, "no session expired"},
		{"few grants", minCoverage, 10, func(res *checker.Result, _ int) { res.Counts.Grants = 2 }, "20 grants in total"},
		{"a mark that is never reached", minCoverage, markSeeds, unmarked, fmt.Sprintf("not reached in %d runs: %s", markSeeds, first)},
		{"few seeds miss marks", minCoverage, 20, unmarked, ""},
		{"an oracle that compares nothing", minCoverage, 10, idle, "watches performed no checks in 10 runs"},
		{"everything is covered", budget, 2000, nil, ""},
		{"the budget is spent", budget, 30, unmarked, "1 marks were not reached in 30 runs"},
		{"a written plan reaches the mark", Config{RequireFullCoverage: true, MinRuns: 20, OptionalMarks: []string{first}}, 2000, unmarked, ""},
		{"a fault is not covered", coverage, 60, never("pause-leader"), "the fault pause-leader never fired"},
		{"a mark is not covered", coverage, 60, unmarked, "1 marks were not reached in 60 runs: " + first},
		{
			"a guest without marks", coverage, 60, func(res *checker.Result, _ int) { res.RunnerResult.MarkCounts = nil },
			fmt.Sprintf("%d marks were not reached", len(testprobe.AllMarks())),
		},
		{"an oracle is not covered", coverage, 60, idle, "watches performed no checks in 60 runs"},
		{"a disabled oracle", Config{
			RequireFullCoverage: true, MinRuns: 20, PlanConfig: PlanConfig{DisabledOracles: []string{history.OracleWatches}},
		}, 2000, idle, ""},
		{
			"no fault is possible",
			Config{RequireFullCoverage: true, PlanConfig: PlanConfig{Limits: plan.GenerateOptions{NoFaults: true}}},
			2, nil, "no kind of fault was possible",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.cfg.Seeds = ConsecutiveSeeds(1, c.seeds)
			r, out := runSwarm(t, c.cfg, newFakeSimulator(c.override))
			worst, _ := r.WorstRun()
			if c.want == "" {
				assert.Empty(t, r.CoverageGaps)
				assert.GreaterOrEqual(t, len(r.Runs), c.cfg.MinRuns)
				assert.Less(t, len(r.Runs), 2000, "the swarm stops once everything is covered")
				assert.Equal(t, checker.OK, worst.Verdict)
				return
			}
			assert.Contains(t, strings.Join(r.CoverageGaps, "\n"), c.want)
			assert.Equal(t, checker.Vacuous, worst.Verdict)
			assert.Equal(t, c.cfg.MinRuns > 0, strings.Contains(out, "running extra seeds because 1 marks were not reached"))
		})
	}
}

// The injection rate only counts runs that were eligible for the fault kind.
func TestRareFaultFailsTheSwarm(t *testing.T) {
	r := &Report{Runs: make([]RunSummary, 5), FaultKinds: []FaultKindStats{
		{Kind: "rare", EligibleRuns: 400, InjectedRuns: 19},
		{Kind: "often", EligibleRuns: 400, InjectedRuns: 20},
		{Kind: "young", EligibleRuns: 50, InjectedRuns: 0},
	}}
	gaps := r.missingCoverage(Config{})
	require.Len(t, gaps, 1)
	assert.Contains(t, gaps[0], "the fault rare fired in 19 of the 400 runs")
}

func TestInterruptReportsPartialResults(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	w := newFakeSimulator(nil)
	n := 0
	r, err := RunAll(ctx, Config{Seeds: ConsecutiveSeeds(1, 50), Workers: 1, RequireMinCoverage: true},
		Deps{Now: clockwork.NewRealClock().Now, Simulate: func(ctx context.Context, p plan.Plan, o checker.Options) (*checker.Result, error) {
			n++
			if n == 5 {
				cancel()
			}
			return w.simulate(ctx, p, o)
		}})
	require.NoError(t, err)
	assert.True(t, r.Interrupted)
	assert.Len(t, r.Runs, 4)
	assert.Empty(t, r.CoverageGaps, "who was interrupted is not asked whether enough happened")
}

func TestSimulateErrorAbortsSwarm(t *testing.T) {
	broken := errors.New("broken")
	_, err := RunAll(t.Context(), Config{Seeds: ConsecutiveSeeds(1, 50), Workers: 2},
		Deps{Now: clockwork.NewRealClock().Now, Simulate: func(context.Context, plan.Plan, checker.Options) (*checker.Result, error) {
			return nil, broken
		}})
	require.ErrorIs(t, err, broken)
}

func TestNoRunStartsAfterDeadline(t *testing.T) {
	now := time.Unix(0, 0)
	w := newFakeSimulator(func(*checker.Result, int) { now = now.Add(time.Second) })
	r, err := RunAll(t.Context(), Config{Seeds: ConsecutiveSeeds(1, 50), Workers: 1, TimeLimit: 3 * time.Second},
		Deps{Now: func() time.Time { return now }, Simulate: w.simulate})
	require.NoError(t, err)
	assert.Len(t, r.Runs, 3)
	assert.Equal(t, 50, r.PlannedRuns)
}

func TestInvalidConfigIsRejected(t *testing.T) {
	good := DefaultConfig(2)
	good.Seeds = []uint64{1}
	require.NoError(t, good.Validate())
	for name, invalidate := range map[string]func(*Config){
		"no seed": func(c *Config) { c.Seeds = nil }, "no worker": func(c *Config) { c.Workers = 0 },
		"negative again": func(c *Config) { c.RerunEveryNthSeed = -1 }, "negative time": func(c *Config) { c.TimeLimit = -1 },
		"negative runs": func(c *Config) { c.MaxShrinkRuns = -1 },
	} {
		t.Run(name, func(t *testing.T) {
			c := good
			invalidate(&c)
			require.ErrorIs(t, c.Validate(), ErrInvalidConfig)
		})
	}
}

func TestReportMarshalsToJSON(t *testing.T) {
	r, _ := runSwarm(t, Config{Seeds: ConsecutiveSeeds(1, 2)}, newFakeSimulator(nil))
	text, err := json.Marshal(r)
	require.NoError(t, err)
	for _, want := range []string{`"verdict":"ok"`, `"digest":"`, `"virtual_time_ns":`, fmt.Sprintf(`"planned":%d`, 2)} {
		assert.Contains(t, string(text), want)
	}
}
