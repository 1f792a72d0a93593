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

func crashes(p plan.Plan) bool {
	return slices.ContainsFunc(p.Faults, func(f plan.Fault) bool { return f.Kind() == "crash" })
}

// hunted runs one seed on a fake nondeterministic simulator.
func hunted(t *testing.T, fast, exact *world) (*Report, string, string) {
	t.Helper()
	dir := t.TempDir()
	cfg := Config{
		Recipe: Recipe{Limits: plan.Limits{Kinds: []string{"crash", "pause"}}, Mutants: []string{"readers-pass-writer"}},
		Seeds:  SeedsFrom(1, 1), Workers: 2, Dir: dir, MaxShrunk: 1, ShrinkRuns: 3000,
	}
	deps := Deps{Simulate: fast.play, Now: clockwork.NewRealClock().Now, Out: new(bytes.Buffer)}
	if exact != nil {
		deps.Exact = exact.play
	}
	r, err := RunAll(t.Context(), cfg, deps)
	require.NoError(t, err)
	return r, dir, deps.Out.(*bytes.Buffer).String()
}

// once makes only the first run fail, as if by chance.
func once(j *checker.Result, play int) {
	j.OutputDigest = [32]byte{}
	if play == 1 && crashes(j.Plan) {
		fails(j, checker.SafetyViolation, history.OracleReferenceModel, "the log says otherwise")
	}
}

// A native failure is reproduced deterministically with another seed, and the resulting plan can be
// used as a regression test.
func TestFailureIsReproducedExactly(t *testing.T) {
	exact := newWorld(func(j *checker.Result, _ int) {
		if crashes(j.Plan) && j.Plan.Seed%4 == 3 {
			fails(j, checker.SafetyViolation, history.OracleReferenceModel, "the log says otherwise")
		}
	})
	r, dir, out := hunted(t, newWorld(once), exact)
	require.Len(t, r.Failures, 2, "as it was, and as it can be played again")
	assert.Equal(t, 1, r.Failures[1].DecisionsLeft, out)
	text, err := os.ReadFile(filepath.Join(dir, "seed-1-reproduced", ShrunkFile))
	require.NoError(t, err)
	assert.False(t, r.Failures[0].Deterministic)
	assert.True(t, r.Failures[1].Deterministic)
	drawn := filepath.Join(dir, "seed-1-reproduced", GeneratedFile)
	assert.Equal(t, "bin/lockstep-sim run --plan "+drawn+" --with-mutant readers-pass-writer",
		r.Failures[1].Replay, "what is enabled is enabled again")
	var table bytes.Buffer
	require.NoError(t, r.WriteSummary(&table))
	assert.Contains(t, table.String(), filepath.Dir(drawn), "the output names the directory")
	p, err := plan.Parse(string(text))
	require.NoError(t, err)
	assert.True(t, crashes(p))
	assert.Equal(t, uint64(3), p.Seed%4)
	assert.Contains(t, out, "keep it: ")
}

// Intermittent failures are shrunk by running each candidate plan several times.
func TestFailureIsReproducedWithRetries(t *testing.T) {
	fast := newWorld(func(j *checker.Result, play int) {
		j.OutputDigest = [32]byte{}
		if play%3 == 1 && crashes(j.Plan) {
			fails(j, checker.SafetyViolation, history.OracleReferenceModel, "the log says otherwise")
		}
	})
	r, _, out := hunted(t, fast, newWorld(nil))
	require.Len(t, r.Failures, 2, out)
	assert.LessOrEqual(t, r.Failures[1].DecisionsLeft, 2)
	assert.Contains(t, out, "which cannot be repeated exactly")
}

func TestUnreproducibleFailureIsKept(t *testing.T) {
	r, dir, out := hunted(t, newWorld(once), nil)
	require.Len(t, r.Failures, 1)
	assert.Contains(t, out, "not reproduced")
	assert.FileExists(t, filepath.Join(dir, "seed-1", HistoryFile))
	assert.FileExists(t, filepath.Join(dir, "seed-1", GeneratedFile))
	assert.NoFileExists(t, filepath.Join(dir, "seed-1", ShrunkFile), "nothing was shrunk")
}
