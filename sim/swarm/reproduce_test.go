package swarm

import (
	"bytes"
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

// runNativeSwarm runs one seed that fails natively whenever its plan has a crash.
func runNativeSwarm(t *testing.T, wasm *fakeSimulator) (*Report, string, string) {
	t.Helper()
	dir := t.TempDir()
	cfg := Config{
		PlanConfig: PlanConfig{
			Limits:  plan.GenerateOptions{FaultKinds: []string{"crash", "pause"}},
			Mutants: []string{"readers-pass-writer"}, NativeBinary: "bin/world.test",
		},
		Seeds: ConsecutiveSeeds(1, 1), Workers: 2, FailureDir: dir, MaxFailuresToShrink: 1, MaxShrinkRuns: 3000,
	}
	native := newFakeSimulator(failIf(hasCrashFault))
	var out bytes.Buffer
	r, err := RunAll(t.Context(), cfg,
		Deps{Simulate: native.simulate, SimulateInWasm: wasm.simulate, Now: clockwork.NewRealClock().Now, Out: &out})
	require.NoError(t, err)
	require.NoError(t, r.WriteSummary(&out))
	return r, dir, out.String()
}

func failIf(shouldFail func(plan.Plan) bool) func(*checker.Result, int) {
	return func(res *checker.Result, _ int) {
		if shouldFail(res.Plan) {
			addFailure(res, checker.SafetyViolation, history.OracleReferenceModel, "the log says otherwise")
		}
	}
}

// A native failure is reproduced in WebAssembly with another schedule, so that its plan can be stored.
func TestNativeFailureIsReproducedInWasm(t *testing.T) {
	for name, minFaults := range map[string]int{"with the shrunk plan": 1, "only with the original plan": 2} {
		t.Run(name, func(t *testing.T) {
			failsInWasm := func(p plan.Plan) bool { return hasCrashFault(p) && len(p.Faults) >= minFaults && p.Seed%4 == 3 }
			r, dir, out := runNativeSwarm(t, newFakeSimulator(failIf(failsInWasm)))
			f := r.Failures[len(r.Failures)-1]
			assert.False(t, f.IsNative)
			assert.Equal(t, minFaults, f.ShrunkDecisionCount, out)
			assert.True(t, failsInWasm(f.shrunkPlan))
			file := filepath.Join(dir, "seed-1-reproduced", GeneratedPlanFile)
			assert.FileExists(t, file)
			assert.Equal(t, "bin/lockstep-sim run --plan "+file+" --with-mutant readers-pass-writer", f.ReplayCommand)
			assert.Contains(t, out, "keep it:       cp "+filepath.Dir(file))
		})
	}
}

func TestNativeOnlyFailureIsShrunkAndReplaysNatively(t *testing.T) {
	r, dir, out := runNativeSwarm(t, newFakeSimulator(nil))
	assert.Equal(t, 1, r.DeterminismReruns)
	assert.Equal(t, 1, r.Failures[len(r.Failures)-1].ShrunkDecisionCount)
	assert.Contains(t, out, "not reproduced")
	assert.NotContains(t, out, "keep it:")
	const flags = " --with-mutant readers-pass-writer --native bin/world.test\n"
	assert.Contains(t, out, "replay it: bin/lockstep-sim run --seed 1 --kinds crash,pause"+flags)
	assert.Contains(t, out, "reproduce: bin/lockstep-sim run --plan "+filepath.Join(dir, "seed-1", ShrunkPlanFile)+flags)
}
