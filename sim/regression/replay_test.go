package regression

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/chaos/plan"
	"lockstep/internal/testprobe"
	"lockstep/sim/checker"
)

const minimalPlan = "plan 2\nseed 7\n"

func TestParse(t *testing.T) {
	const mark = "engine: an owner acquired a lock that it already held"
	p, err := Parse("x", "# A comment that reaches nothing.\n# reaches "+mark+"\n"+minimalPlan)
	require.NoError(t, err)
	assert.Equal(t, uint64(7), p.Plan.Seed)
	assert.Equal(t, []string{mark}, p.RequiredMarks)
	_, err = Parse("x", "plan 2\nseed\n")
	require.ErrorIs(t, err, plan.ErrInvalid)
}

// fakeSimulate reaches the marks "a" and "b" in schedules 2 and 5, and fails in schedule 6.
func fakeSimulate(_ context.Context, p plan.Plan, _ checker.Options) (*checker.Result, error) {
	res := &checker.Result{Verdict: checker.OK}
	if p.Seed == 6 {
		res.Verdict = checker.SafetyViolation
	}
	// A guest reports all marks, including those that it has not reached.
	res.RunnerResult.MarkCounts = []testprobe.MarkCount{{Mark: "never"}, {Mark: map[uint64]string{2: "a", 5: "b"}[p.Seed], Hits: 1}}
	return res, nil
}

func TestRequiredMarksAreRetriedWithinBudget(t *testing.T) {
	reaches := func(marks ...string) Plan { return Plan{RequiredMarks: marks} }
	for name, c := range map[string]struct {
		plan     Plan
		budget   AttemptBudget
		attempts int
		problems []string
	}{
		"reached too rarely":      {reaches("a"), AttemptBudget{2, 4}, 4, []string{"in 1 of 4 schedules, expected 2"}},
		"marks in different runs": {reaches("a", "b"), DefaultBudget(), 5, nil},
		"all misses are listed": {
			reaches("a", "b", "never"), AttemptBudget{1, 4}, 4, []string{`"b" was reached in 0`, `"never" was reached in 0`},
		},
		"a bug is not retried": {reaches("never"), DefaultBudget(), 6, []string{"safety instead of ok with --schedule 6"}},
	} {
		t.Run(name, func(t *testing.T) {
			r, err := c.plan.CheckRequiredMarks(t.Context(), fakeSimulate, checker.Options{}, c.budget)
			require.NoError(t, err)
			assert.Equal(t, c.attempts, r.Attempts)
			require.Len(t, r.Problems, len(c.problems))
			for i, want := range c.problems {
				assert.Contains(t, r.Problems[i], want)
			}
		})
	}
}

func TestCheckIgnoresRequiredMarks(t *testing.T) {
	for seed, problems := range map[uint64]int{3: 0, 6: 1} {
		p := Plan{Plan: plan.Plan{Seed: seed}, RequiredMarks: []string{"never"}}
		r, err := p.Check(t.Context(), fakeSimulate, checker.Options{})
		require.NoError(t, err)
		assert.Len(t, r.Problems, problems)
	}
}

func TestReadSortsPlansByName(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	write("b.plan", minimalPlan)
	write("a.plan", minimalPlan)
	write("README.md", "?")
	plans, err := Read(dir)
	require.NoError(t, err)
	require.Len(t, plans, 2)
	assert.Equal(t, filepath.Join(dir, "a.plan"), plans[0].Name)
	write("c.plan", "# reaches the stars\n"+minimalPlan)
	_, err = Read(dir)
	require.ErrorIs(t, err, ErrUnknownMark)
	require.ErrorContains(t, err, "c.plan")
}

func TestStoredPlansAreValid(t *testing.T) {
	for _, dir := range []string{"../testdata/plans", "../testdata/oracles", "../testdata/chaos", "../../chaos/plan/directed"} {
		_, err := Read(dir)
		require.NoError(t, err)
	}
}
