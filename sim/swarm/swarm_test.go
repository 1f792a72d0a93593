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

// world is a fake simulator that derives its result from the plan and returns immediately.
type world struct {
	mu    sync.Mutex
	plays map[string]int
	// comes overrides a run's result. play is the plan's run count, starting at 1.
	comes func(j *checker.Result, play int)
}

func newWorld(comes func(j *checker.Result, play int)) *world {
	return &world{plays: map[string]int{}, comes: comes}
}

func (w *world) play(ctx context.Context, p plan.Plan, opts checker.Options) (*checker.Result, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	text := p.String()
	w.mu.Lock()
	w.plays[text]++
	n := w.plays[text]
	w.mu.Unlock()
	j := &checker.Result{
		Plan: p, Verdict: checker.OK, OutputDigest: sha256.Sum256([]byte(text)), History: new(history.Log), WallTime: time.Second,
		Counts:      checker.Counts{Operations: 100, Grants: 50, Expiries: 1, Waits: 20, Leaderships: 2, Writes: 50},
		Assessments: map[string]oracle.Assessment{},
	}
	j.RunnerResult.World.VirtualTime = time.Minute
	for _, o := range history.OracleNames() {
		j.Assessments[o] = oracle.Assessment{Checks: 7}
	}
	j.Assessments[history.OracleReferenceModel] = oracle.Assessment{Checks: 7, WallTime: 20 * time.Millisecond}
	for _, m := range testprobe.AllCoverage() {
		j.RunnerResult.Marks = append(j.RunnerResult.Marks, testprobe.Count{Mark: m.String(), Hits: 3})
	}
	j.RunnerResult.Monitors.Rules = map[string]uint64{}
	for _, rule := range monitors.Rules() {
		j.RunnerResult.Monitors.Rules[rule] = 2
	}
	for _, f := range p.Faults {
		if !slices.ContainsFunc(j.RunnerResult.World.Faults, func(t nemesis.Tally) bool { return t.Kind == f.Kind() }) {
			j.RunnerResult.World.Faults = append(j.RunnerResult.World.Faults, nemesis.Tally{Kind: f.Kind(), Planned: 1, Fired: 1})
		}
	}
	if w.comes != nil {
		w.comes(j, n)
	}
	if opts.HistoryOutput != nil {
		_, _ = io.WriteString(opts.HistoryOutput, "history\n")
	}
	return j, nil
}

func fails(j *checker.Result, verdict checker.Verdict, oracle, says string) {
	j.Verdict = verdict
	j.Findings = append(j.Findings, checker.Finding{Oracle: oracle, Message: says})
}

func runSwarm(t *testing.T, cfg Config, w *world) (*Report, string) {
	t.Helper()
	var out bytes.Buffer
	cfg.Workers = max(cfg.Workers, 2)
	r, err := RunAll(t.Context(), cfg, Deps{
		Simulate: w.play, Now: clockwork.NewRealClock().Now, Out: &out,
		Page:    func(w io.Writer, _ *checker.Result) error { _, err := io.WriteString(w, "<html>"); return err },
		Summary: func(*checker.Result) []string { return []string{"Once upon a time."} },
	})
	require.NoError(t, err)
	return r, out.String()
}

func TestEverySeedIsPlayedAndSomeTwice(t *testing.T) {
	w := newWorld(nil)
	r, out := runSwarm(t, Config{Seeds: SeedsFrom(1, 20), RepeatEvery: 10}, w)
	require.Len(t, r.Runs, 20)
	for i, run := range r.Runs {
		assert.Equal(t, uint64(i+1), run.Seed, "runs come in the order of their seeds")
		assert.Equal(t, i%10 == 0, run.Repeated, run.Seed)
	}
	assert.Equal(t, 2, r.RepeatedRuns)
	assert.Equal(t, 20*100, r.Counts.Operations)
	assert.Equal(t, 20*time.Minute, r.VirtualTime)
	require.Len(t, r.Oracles, len(history.OracleNames()))
	wit := r.Oracles[slices.IndexFunc(r.Oracles, func(o OracleTally) bool { return o.Oracle == history.OracleReferenceModel })]
	assert.Equal(t, OracleTally{
		Oracle: history.OracleReferenceModel, Checks: 140, WallTime: 400 * time.Millisecond,
		Slowest: 20 * time.Millisecond, SlowestSeed: wit.SlowestSeed,
	}, wit)
	require.Len(t, r.Marks, len(testprobe.AllCoverage()))
	assert.Equal(t, MarkTally{r.Marks[0].Mark, 20, 60}, r.Marks[0])
	assert.Empty(t, r.Unreached())
	assert.Equal(t, 20, strings.Count(out, "seed="))
	worst, found := r.Worst()
	require.True(t, found)
	assert.Regexp(t, `^seed=20 digest=[0-9a-f]{64} verdict=ok$`, worst.Line())
	var summary, table strings.Builder
	require.NoError(t, r.WriteSummary(&summary))
	assert.Contains(t, summary.String(), "PASS: no violations in 20 runs (2 repeated")
	faultLines := len(regexp.MustCompile(`(?m)^    [a-z ]{11} \d+ `).FindAllString(summary.String(), -1))
	assert.Less(t, strings.Count(summary.String(), "\n")-faultLines, 15)
	require.NoError(t, r.WriteTable(&table))
	assert.Regexp(t, `reference-model +140`, table.String())
}

func TestSummaryListsFaultsAndWritesATimeline(t *testing.T) {
	w := newWorld(func(j *checker.Result, _ int) {
		j.RunnerResult.World.Faults = []nemesis.Tally{
			{Kind: "partition shape=ring", Fired: 1},
			{Kind: "on=elected partition shape=split", Fired: 2},
			{Kind: "loss", Fired: 1},
			{Kind: "crash", Fired: 4},
			{Kind: "rot", Missed: 1},
		}
		if j.Plan.Seed == (Recipe{}).Generate(2).Seed {
			j.Counts.Faults = 9
		}
	})
	cfg := Config{Seeds: SeedsFrom(1, 3), Workers: 2, Timeline: filepath.Join(t.TempDir(), "timeline.html")}
	r, err := RunAll(t.Context(), cfg, Deps{
		Simulate: w.play, Now: clockwork.NewFakeClock().Now,
		Page: func(page io.Writer, j *checker.Result) error {
			_, err := fmt.Fprint(page, j.Counts.Faults, " faults")
			return err
		},
	})
	require.NoError(t, err)
	var summary strings.Builder
	require.NoError(t, r.WriteSummary(&summary))
	assert.Contains(t, summary.String(), "\n    network     9 partition, 3 loss\n    process     12 crash\n"+
		"  Timeline  Open "+cfg.Timeline+" in a browser to see seed 2.\n")
	assert.NotContains(t, summary.String(), "    disk")
	assert.Contains(t, summary.String(), "make sim SEED=2\n")
	page, err := os.ReadFile(cfg.Timeline)
	require.NoError(t, err)
	assert.Equal(t, "9 faults", string(page))
}

func TestHistoriesAreKept(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "histories")
	runSwarm(t, Config{Seeds: SeedsFrom(1, 3), RepeatEvery: 1, Histories: dir}, newWorld(nil))
	for _, seed := range []string{"1", "2", "3"} {
		text, err := os.ReadFile(filepath.Join(dir, "seed-"+seed+".jsonl"))
		require.NoError(t, err)
		assert.Equal(t, "history\n", string(text), "only the first run's history")
	}
}

func TestDifferentSecondRunIsAFailure(t *testing.T) {
	w := newWorld(func(j *checker.Result, play int) {
		j.History.Lines = []history.Line{{Seq: 1, Event: history.Role{Node: "n1", Term: uint64(play)}}}
		j.OutputDigest[0] = byte(play)
	})
	r, out := runSwarm(t, Config{Seeds: SeedsFrom(1, 3), RepeatEvery: 1}, w)
	worst, _ := r.Worst()
	assert.Equal(t, checker.Nondeterminism, worst.Verdict)
	assert.Len(t, r.Failed(), 3)
	assert.Contains(t, out, "event 1 was")
	assert.Contains(t, out, "make sim SEED=1")
}

// Digests from timed-out runs are ignored.
func TestStoppedRunsAreNotCompared(t *testing.T) {
	w := newWorld(func(j *checker.Result, play int) {
		j.OutputDigest[0], j.TimedOut = byte(play), true
		fails(j, checker.Crash, checker.SimulatorOracleName, "took too long")
	})
	r, _ := runSwarm(t, Config{Seeds: SeedsFrom(1, 1), RepeatEvery: 1}, w)
	worst, _ := r.Worst()
	assert.Equal(t, checker.Crash, worst.Verdict)
}

func TestSwarmReportsWorstVerdict(t *testing.T) {
	w := newWorld(func(j *checker.Result, _ int) {
		switch {
		case j.Plan.String() == (Recipe{}).Generate(3).String():
			fails(j, checker.LivenessViolation, history.OracleLiveness, "nothing happened")
		case j.Plan.String() == (Recipe{}).Generate(5).String():
			fails(j, checker.SafetyViolation, history.OracleFencing, "two have token 7")
		}
	})
	r, _ := runSwarm(t, Config{Seeds: SeedsFrom(1, 6)}, w)
	worst, _ := r.Worst()
	assert.Equal(t, uint64(5), worst.Seed)
	assert.Equal(t, checker.SafetyViolation, worst.Verdict)
	assert.True(t, worst.Repeated, "what fails is played twice")
	var b strings.Builder
	require.NoError(t, r.WriteSummary(&b))
	assert.Contains(t, b.String(), "Seed 5 failed: safety by fencing\n  reproduce: make sim SEED=5\nFAIL: 2 of 6 runs failed")
}

// Shrinking keeps only the fault and the setting that cause the failure.
func TestFailureIsShrunkAndSaved(t *testing.T) {
	dir := t.TempDir()
	bad := func(p plan.Plan) bool {
		return len(p.Workers) > 0 && slices.ContainsFunc(p.Faults, func(f plan.Fault) bool { return f.Kind() == "pause-leader" })
	}
	w := newWorld(func(j *checker.Result, _ int) {
		if bad(j.Plan) {
			fails(j, checker.SafetyViolation, history.OracleExclusion, "two consider /a valid")
		}
	})
	cfg := Config{
		Recipe: Recipe{Limits: plan.Limits{Kinds: []string{"pause-leader", "crash"}}},
		Seeds:  SeedsFrom(1, 3), Dir: dir, MaxShrunk: 2, ShrinkRuns: 5000,
	}
	r, out := runSwarm(t, cfg, w)
	require.Len(t, r.Failed(), 3)
	require.Len(t, r.Failures, 1, "failures of one class are looked into once")
	f := r.Failures[0]
	assert.Equal(t, Class{Verdict: checker.SafetyViolation, Oracle: history.OracleExclusion}, f.Class)
	assert.LessOrEqual(t, f.DecisionsLeft, 2)
	assert.Greater(t, f.Decisions, f.DecisionsLeft)
	assert.Equal(t, "bin/lockstep-sim run --seed 1 --kinds pause-leader,crash", f.Replay)
	for name, want := range map[string]string{HistoryFile: "history\n", PictureFile: "<html>", SummaryFile: "Once upon a time.\n"} {
		text, err := os.ReadFile(filepath.Join(dir, "seed-1", name))
		require.NoError(t, err)
		assert.Equal(t, want, string(text), name)
	}
	text, err := os.ReadFile(filepath.Join(dir, "seed-1", ShrunkFile))
	require.NoError(t, err)
	small, err := plan.Parse(string(text))
	require.NoError(t, err)
	assert.True(t, bad(small), "what is left still fails")
	assert.Contains(t, out, "Once upon a time.")
	assert.Contains(t, out, f.ReplayShrunk)
}

// A run without a digest cannot be replayed exactly, so its failure is saved without shrinking.
func TestFailureWithoutDigestSavedUnshrunk(t *testing.T) {
	dir := t.TempDir()
	w := newWorld(func(j *checker.Result, play int) {
		j.OutputDigest = [32]byte{}
		if play == 1 && j.Plan.Seed == plan.Generate(2, plan.Limits{}).Seed {
			fails(j, checker.SafetyViolation, history.OracleReferenceModel, "the log says otherwise")
		}
	})
	r, _ := runSwarm(t, Config{Seeds: SeedsFrom(1, 3), Dir: dir, MaxShrunk: 2, ShrinkRuns: 5000}, w)
	require.Len(t, r.Failures, 1)
	assert.Equal(t, filepath.Join(dir, "seed-2"), r.Failures[0].Dir)
	for name, text := range map[string]string{HistoryFile: "history\n", PictureFile: "<html>", SummaryFile: "Once upon a time.\n"} {
		got, err := os.ReadFile(filepath.Join(dir, "seed-2", name))
		require.NoError(t, err)
		assert.Equal(t, text, string(got))
	}
	assert.Zero(t, r.RepeatedRuns)
}

func TestShrinkingKeepsTheClass(t *testing.T) {
	w := newWorld(func(j *checker.Result, _ int) {
		if len(j.Plan.Faults) > 3 {
			fails(j, checker.SafetyViolation, history.OracleReferenceModel, "wrong")
			return
		}
		fails(j, checker.LivenessViolation, history.OracleLiveness, "stuck")
	})
	p := Recipe{Limits: plan.Limits{Kinds: []string{"crash", "shape=split", "shape=isolate", "pause"}}}.Generate(1)
	require.Greater(t, len(p.Faults), 3)
	class := Class{Verdict: checker.SafetyViolation, Oracle: history.OracleReferenceModel}
	small := Shrink(t.Context(), w.play, p, class, checker.Options{}, plan.Budget{Runs: 3000})
	assert.Len(t, small.Faults, 4)
}

func TestCrashesClassifiedByMessage(t *testing.T) {
	crash := func(says string) Class {
		return ClassOf(checker.Crash, []checker.Finding{{Oracle: checker.SimulatorOracleName, Message: says}})
	}
	a := crash("host: the guest crashed: exit status 2: panic: index 7 out of range\ngoroutine 1")
	assert.Equal(t, a, crash("host: the guest crashed: exit status 2: panic: index 12 out of range\ngoroutine 9"))
	assert.NotEqual(t, a, crash("host: the guest crashed: exit status 2: fatal error: out of memory"))
	assert.Equal(t, "crash: panic: index  out of range", a.String())
}

func TestGates(t *testing.T) {
	testenv.Slow(t, "generates many plans")
	never := func(kind string) func(j *checker.Result, _ int) {
		return func(j *checker.Result, _ int) {
			j.RunnerResult.World.Faults = slices.DeleteFunc(j.RunnerResult.World.Faults, func(t nemesis.Tally) bool { return t.Kind == kind })
		}
	}
	unmarked := func(j *checker.Result, _ int) { j.RunnerResult.Marks[0].Hits = 0 }
	idle := func(j *checker.Result, _ int) { delete(j.Assessments, history.OracleWatches) }
	first := testprobe.AllCoverage()[0].String()
	chance, coverage := Config{Gates: true}, Config{Coverage: true}
	budget := Config{Coverage: true, MinRuns: 20}
	for _, c := range []struct {
		name  string
		cfg   Config
		seeds int
		comes func(j *checker.Result, _ int)
		want  string
	}{
		{"a fault that never fires", chance, 230, never("pause-leader"), "the fault pause-leader never fired"},
		{"a shape that never fires", chance, 230, never("partition shape=blackout"), "the fault partition shape=blackout never fired"},
		{"few seeds prove nothing", chance, 20, never("pause-leader"), ""},
		{"no expiries", chance, 10, func(j *checker.Result, _ int) { j.Counts.Expiries = 0 }, "no session expired"},
		{"few grants", chance, 10, func(j *checker.Result, _ int) { j.Counts.Grants = 2 }, "20 grants in total"},
		{"a mark that is never reached", chance, 344, unmarked, "1 marks were not reached in 344 runs: " + first}, // 302 are mixed
		{"few seeds miss marks", chance, 20, unmarked, ""},
		{"an oracle that compares nothing", chance, 10, idle, "watches performed no checks in 10 runs"},
		{"everything is covered", budget, 2000, nil, ""},
		{"the budget is spent", budget, 30, unmarked, "1 marks were not reached in 30 runs"},
		{"a written plan reaches the mark", Config{Coverage: true, MinRuns: 20, OptionalMarks: []string{first}}, 2000, unmarked, ""},
		{"a fault is not covered", coverage, 60, never("pause-leader"), "the fault pause-leader never fired"},
		{"a mark is not covered", coverage, 60, unmarked, "1 marks were not reached in 60 runs: " + first},
		{
			"a guest without marks", coverage, 60, func(j *checker.Result, _ int) { j.RunnerResult.Marks = nil },
			fmt.Sprintf("%d marks were not reached", len(testprobe.AllCoverage())),
		},
		{"an oracle is not covered", coverage, 60, idle, "watches performed no checks in 60 runs"},
		{"a disabled oracle", Config{Coverage: true, MinRuns: 20, Recipe: Recipe{Disabled: []string{history.OracleWatches}}}, 2000, idle, ""},
		{
			"no fault is possible", Config{Coverage: true, Recipe: Recipe{Limits: plan.Limits{Calm: true}}}, 2, nil, "no kind of fault was possible",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.cfg.Seeds = SeedsFrom(1, c.seeds)
			r, out := runSwarm(t, c.cfg, newWorld(c.comes))
			worst, _ := r.Worst()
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
	r := &Report{Runs: make([]Run, 5), Kinds: []KindTally{
		{Kind: "rare", EligibleRuns: 400, InjectedRuns: 19}, {Kind: "often", EligibleRuns: 400, InjectedRuns: 20},
		{Kind: "young", EligibleRuns: 50, InjectedRuns: 0},
	}}
	lacks := r.missingCoverage(Config{})
	require.Len(t, lacks, 1)
	assert.Contains(t, lacks[0], "the fault rare fired in 19 of the 400 runs")
}

func TestInterruptReportsPartialResults(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	w := newWorld(nil)
	n := 0
	r, err := RunAll(ctx, Config{Seeds: SeedsFrom(1, 50), Workers: 1, Gates: true},
		Deps{Now: clockwork.NewRealClock().Now, Simulate: func(ctx context.Context, p plan.Plan, o checker.Options) (*checker.Result, error) {
			n++
			if n == 5 {
				cancel()
			}
			return w.play(ctx, p, o)
		}})
	require.NoError(t, err)
	assert.True(t, r.Interrupted)
	assert.Len(t, r.Runs, 4)
	assert.Empty(t, r.CoverageGaps, "who was interrupted is not asked whether enough happened")
}

func TestPlayErrorAbortsSwarm(t *testing.T) {
	broken := errors.New("broken")
	_, err := RunAll(t.Context(), Config{Seeds: SeedsFrom(1, 50), Workers: 2},
		Deps{Now: clockwork.NewRealClock().Now, Simulate: func(context.Context, plan.Plan, checker.Options) (*checker.Result, error) {
			return nil, broken
		}})
	require.ErrorIs(t, err, broken)
}

func TestNoRunStartsAfterDeadline(t *testing.T) {
	now := time.Unix(0, 0)
	w := newWorld(func(*checker.Result, int) { now = now.Add(time.Second) })
	r, err := RunAll(t.Context(), Config{Seeds: SeedsFrom(1, 50), Workers: 1, TimeLimit: 3 * time.Second},
		Deps{Now: func() time.Time { return now }, Simulate: w.play})
	require.NoError(t, err)
	assert.Len(t, r.Runs, 3)
	assert.Equal(t, 50, r.Planned)
}

func TestConfigIsRejected(t *testing.T) {
	good := DefaultConfig(2)
	good.Seeds = []uint64{1}
	require.NoError(t, good.Validate())
	for name, spoil := range map[string]func(*Config){
		"no seed": func(c *Config) { c.Seeds = nil }, "no worker": func(c *Config) { c.Workers = 0 },
		"negative again": func(c *Config) { c.RepeatEvery = -1 }, "negative time": func(c *Config) { c.TimeLimit = -1 },
		"negative runs": func(c *Config) { c.ShrinkRuns = -1 },
	} {
		t.Run(name, func(t *testing.T) {
			c := good
			spoil(&c)
			require.ErrorIs(t, c.Validate(), ErrConfig)
		})
	}
}

func TestReportIsADocument(t *testing.T) {
	r, _ := runSwarm(t, Config{Seeds: SeedsFrom(1, 2)}, newWorld(nil))
	text, err := json.Marshal(r)
	require.NoError(t, err)
	for _, want := range []string{`"verdict":"ok"`, `"digest":"`, `"virtual_time_ns":`, fmt.Sprintf(`"planned":%d`, 2)} {
		assert.Contains(t, string(text), want)
	}
}
