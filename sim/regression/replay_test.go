package regression

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/chaos/plan"
	"lockstep/internal/probe"
	"lockstep/linearizability/history"
	"lockstep/sim/judge"
)

const body = "plan 2\nseed 7\n"

func TestPlansSayWhatIsExpected(t *testing.T) {
	for _, c := range []struct {
		name, comments string
		want           Plan
	}{
		{"nothing is found", "# expect ok\n", Plan{Verdict: judge.OK}},
		{"an oracle", "# mutant readers-pass-writer expect liveness\n", Plan{
			Mutants: []string{"readers-pass-writer"}, Oracles: []string{history.OracleLiveness},
		}},
		{"a verdict and oracles", "# mutant readers-pass-writer dead-waiters-stay\n# expect liveness liveness reference-model\n", Plan{
			Mutants: []string{"readers-pass-writer", "dead-waiters-stay"}, Verdict: judge.Liveness, Oracles: []string{history.OracleLiveness, history.OracleReferenceModel},
		}},
		{"a mark", "# expect ok\n# reaches engine: an owner acquired a lock that it already held\n", Plan{
			Verdict: judge.OK, Marks: []string{"engine: an owner acquired a lock that it already held"},
		}},
		{"among other comments", "# found by hand; plant it where you like\n# expect ok\n", Plan{Verdict: judge.OK}},
	} {
		t.Run(c.name, func(t *testing.T) {
			p, err := Parse("x", c.comments+body)
			require.NoError(t, err)
			assert.Equal(t, uint64(7), p.Plan.Seed)
			p.Plan = plan.Plan{}
			c.want.Name = "x"
			assert.Equal(t, c.want, p)
		})
	}
}

func TestUnclearExpectationsAreRefused(t *testing.T) {
	for name, comments := range map[string]string{
		"none": "", "only mutants": "# mutant readers-pass-writer\n",
		"unknown bug": "# mutant M99 expect liveness\n", "unknown word": "# expect trouble\n",
		"two verdicts": "# expect ok\n# expect safety\n", "in passing": "# this does not expect ok\n",
		"unknown mark":             "# expect ok\n# reaches the stars\n",
		"failure without a mutant": "# expect crash\n", "mutant without a failure": "# mutant canary expect ok\n",
	} {
		t.Run(name, func(t *testing.T) {
			_, err := Parse("x", comments+body)
			require.ErrorIs(t, err, ErrExpectation)
		})
	}
	_, err := Parse("x", "# expect ok\nplan 2\nseed\n")
	require.ErrorIs(t, err, plan.ErrInvalid)
}

func TestMismatchDescribesTheDifference(t *testing.T) {
	found := func(v judge.Verdict, oracles ...string) *judge.Judged {
		j := &judge.Judged{Verdict: v}
		for _, o := range oracles {
			j.Findings = append(j.Findings, judge.Finding{Oracle: o})
		}
		return j
	}
	ok, live := Plan{Verdict: judge.OK}, Plan{Oracles: []string{history.OracleLiveness}}
	assert.Empty(t, ok.mismatch(found(judge.OK)))
	assert.Contains(t, ok.mismatch(found(judge.Safety, history.OracleReferenceModel)), "safety instead of ok")
	assert.Empty(t, live.mismatch(found(judge.Safety, history.OracleReferenceModel, history.OracleLiveness)))
	assert.Contains(t, live.mismatch(found(judge.Safety, history.OracleReferenceModel)), "liveness found nothing, but reference-model did")
	assert.Contains(t, live.mismatch(found(judge.Undecided, history.OracleLiveness)), "nothing was found: the verdict is undecided")
	assert.Equal(t, "nothing was found: the verdict is ok", live.mismatch(found(judge.OK)))
	assert.Contains(t, Plan{Verdict: judge.Liveness, Oracles: live.Oracles}.mismatch(found(judge.Safety, history.OracleLiveness)), "safety instead")
}

// fakePlay runs a fake world. With a mutant, the liveness oracle has a finding in every third
// schedule, and the reference-model oracle in the first four. The marks "a" and "b" are reached in
// the schedules 2 and 5, and schedule 6 has a real bug.
func fakePlay(_ context.Context, p plan.Plan, opts judge.Options) (*judge.Judged, error) {
	j := &judge.Judged{Verdict: judge.OK}
	mutated := len(opts.Mutants) > 0
	for oracle, finds := range map[string]bool{
		history.OracleLiveness: mutated && p.Seed%3 == 0, history.OracleReferenceModel: mutated && p.Seed <= 4, history.OracleReplicaState: !mutated && p.Seed == 6,
	} {
		if finds && !slices.Contains(opts.Silent, oracle) {
			j.Verdict = judge.Safety
			j.Findings = append(j.Findings, judge.Finding{Oracle: oracle})
		}
	}
	// A guest reports all marks, including those that it has not reached.
	j.Result.Marks = []probe.Count{{Mark: "never"}, {Mark: map[uint64]string{2: "a", 5: "b"}[p.Seed], Times: 1}}
	return j, nil
}

func TestClaimsGetABudget(t *testing.T) {
	catches := func(oracle string, only bool) Plan {
		return Plan{Mutants: []string{"m"}, Oracles: []string{oracle}, Only: only}
	}
	reaches := func(marks ...string) Plan { return Plan{Verdict: judge.OK, Marks: marks} }
	for name, c := range map[string]struct {
		plan     Plan
		budget   Budget
		attempts int
		problems []string
	}{
		"stops at the first catch":   {catches(history.OracleLiveness, false), DefaultBudget(), 3, nil},
		"no other oracle may notice": {catches(history.OracleLiveness, true), DefaultBudget(), 6, nil},
		"never caught":               {catches(history.OracleWatches, false), DefaultBudget(), 16, []string{"caught in 0 of 16"}},
		"too rare to be admitted":    {catches(history.OracleLiveness, false), AdmissionBudget(), 20, []string{"caught in 6 of 20 schedules, want 10"}},
		"marks in different runs":    {reaches("a", "b"), DefaultBudget(), 5, nil},
		"all misses are listed":      {reaches("a", "b", "never"), Budget{1, 4}, 4, []string{`"b" was reached in 0`, `"never" was reached in 0`}},
		"a bug is not retried":       {reaches("never"), DefaultBudget(), 6, []string{"safety instead of ok with --schedule 6"}},
	} {
		t.Run(name, func(t *testing.T) {
			r, err := c.plan.CheckClaims(t.Context(), fakePlay, judge.Options{}, c.budget)
			require.NoError(t, err)
			assert.Equal(t, c.attempts, r.Attempts)
			require.Len(t, r.Problems, len(c.problems))
			for i, want := range c.problems {
				assert.Contains(t, r.Problems[i], want)
			}
		})
	}
}

func TestCheckIgnoresClaims(t *testing.T) {
	for seed, problems := range map[uint64]int{3: 0, 6: 1} {
		p := Plan{Plan: plan.Plan{Seed: seed}, Mutants: []string{"m"}, Marks: []string{"never"}}
		r, err := p.Check(t.Context(), fakePlay, judge.Options{})
		require.NoError(t, err)
		assert.Len(t, r.Problems, problems)
	}
}

func TestEveryOracleHasAPlanThatNeedsIt(t *testing.T) {
	plans, err := Read("../testdata/oracles")
	require.NoError(t, err)
	var needed []string
	for _, p := range plans {
		assert.True(t, p.Only, p.Name)
		require.Len(t, p.Oracles, 1, p.Name)
		needed = append(needed, p.Oracles[0])
	}
	assert.ElementsMatch(t, history.Oracles(), needed)
}

func TestReadTakesPlansInOrder(t *testing.T) {
	folder := t.TempDir()
	write := func(name, text string) {
		require.NoError(t, os.WriteFile(filepath.Join(folder, name), []byte(text), 0o600))
	}
	write("b.plan", "# expect ok\n"+body)
	write("a.plan", "# expect ok\n"+body)
	write("README.md", "?")
	plans, err := Read(folder)
	require.NoError(t, err)
	require.Len(t, plans, 2)
	assert.Equal(t, filepath.Join(folder, "a.plan"), plans[0].Name)
	write("c.plan", body)
	_, err = Read(folder)
	require.ErrorIs(t, err, ErrExpectation)
	require.ErrorContains(t, err, "c.plan")
}

// Every regression plan can be parsed.
func TestRegressionPlansAreSound(t *testing.T) {
	for _, folder := range []string{"../testdata/plans", "../testdata/chaos", "../../chaos/plan/directed"} {
		_, err := Read(folder)
		require.NoError(t, err)
	}
}
