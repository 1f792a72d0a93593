package swarm

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/chaos/plan"
	"lockstep/linearizability/history"
	"lockstep/sim/checker"
)

func hasCrashFault(p plan.Plan) bool {
	return slices.ContainsFunc(p.Faults, func(f plan.Fault) bool { return f.KindName() == "crash" })
}

// runNativeSwarm runs one seed on a fake nondeterministic simulator.
func runNativeSwarm(t *testing.T, native, deterministic *fakeSimulator) (*Report, string, string) {
	t.Helper()
	dir := t.TempDir()
	cfg := Config{
		PlanConfig: PlanConfig{Limits: plan.GenerateOptions{FaultKinds: []string{"crash", "pause"}}, Mutants: []string{"readers-pass-writer"}},
		Seeds:      ConsecutiveSeeds(1, 1), Workers: 2, FailureDir: dir, MaxFailuresToShrink: 1, MaxShrinkRuns: 3000,
	}
	deps := Deps{Simulate: native.simulate, Now: clockwork.NewRealClock().Now, Out: new(bytes.Buffer)}
	if deterministic != nil {
		deps.SimulateDeterministic = deterministic.simulate
	}
	r, err := RunAll(t.Context(), cfg, deps)
	require.NoError(t, err)
	return r, dir, deps.Out.(*bytes.Buffer).String()
}

// failFirstRun makes only the first run fail, as if by chance.
func failFirstRun(res *checker.Result, runNumber int) {
	res.OutputDigest = [32]byte{}
	if runNumber == 1 && hasCrashFault(res.Plan) {
		addFailure(res, checker.SafetyViolation, history.OracleReferenceModel, "the log says otherwise")
	}
}

// A native failure is reproduced deterministically with another seed, and the resulting plan can be
// used as a regression test.
func TestFailureIsReproducedExactly(t *testing.T) {
	exact := newFakeSimulator(func(res *checker.Result, _ int) {
		if hasCrashFault(res.Plan) && res.Plan.Seed%4 == 3 {
			addFailure(res, checker.SafetyViolation, history.OracleReferenceModel, "the log says otherwise")
		}
	})
	r, dir, out := runNativeSwarm(t, newFakeSimulator(failFirstRun), exact)
	require.Len(t, r.Failures, 2, "as it was, and as it can be played again")
	assert.Equal(t, 1, r.Failures[1].ShrunkDecisionCount, out)
	text, err := os.ReadFile(filepath.Join(dir, "seed-1-reproduced", ShrunkPlanFile))
	require.NoError(t, err)
	assert.False(t, r.Failures[0].Deterministic)
	assert.True(t, r.Failures[1].Deterministic)
	generated := filepath.Join(dir, "seed-1-reproduced", GeneratedPlanFile)
	assert.Equal(t, "bin/lockstep-sim run --plan "+generated+" --with-mutant readers-pass-writer",
		r.Failures[1].ReplayCommand, "what is enabled is enabled again")
	var table bytes.Buffer
	require.NoError(t, r.WriteSummary(&table))
	assert.Contains(t, table.String(), filepath.Dir(generated), "the output names the directory")
	p, err := plan.Parse(string(text))
	require.NoError(t, err)
	assert.True(t, hasCrashFault(p))
	assert.Equal(t, uint64(3), p.Seed%4)
	assert.Contains(t, out, "keep it: ")
}

// Intermittent failures are shrunk by running each candidate plan several times.
func TestFailureIsReproducedWithRetries(t *testing.T) {
	fast := newFakeSimulator(func(res *checker.Result, runNumber int) {
		res.OutputDigest = [32]byte{}
		if runNumber%3 == 1 && hasCrashFault(res.Plan) {
			addFailure(res, checker.SafetyViolation, history.OracleReferenceModel, "the log says otherwise")
		}
	})
	r, _, out := runNativeSwarm(t, fast, newFakeSimulator(nil))
	require.Len(t, r.Failures, 2, out)
	assert.LessOrEqual(t, r.Failures[1].ShrunkDecisionCount, 2)
	assert.Contains(t, out, "which cannot be repeated exactly")
}

func TestUnreproducibleFailureIsKept(t *testing.T) {
	r, dir, out := runNativeSwarm(t, newFakeSimulator(failFirstRun), nil)
	require.Len(t, r.Failures, 1)
	assert.Contains(t, out, "not reproduced")
	assert.FileExists(t, filepath.Join(dir, "seed-1", HistoryFile))
	assert.FileExists(t, filepath.Join(dir, "seed-1", GeneratedPlanFile))
	assert.NoFileExists(t, filepath.Join(dir, "seed-1", ShrunkPlanFile), "nothing was shrunk")
}
