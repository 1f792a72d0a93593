package regression

import (
	"context"
	"os"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/chaos/plan"
	"lockstep/internal/probe"
	"lockstep/sim/judge"
	"lockstep/sim/mutants/catalog"
	"lockstep/sim/program"
)

const body = "plan 2\nseed 7\n"

func TestPlansSayWhatIsExpected(t *testing.T) {
	for _, c := range []struct {
		name, comments string
		want           Plan
	}{
		{"nothing is found", "# expect ok\n", Plan{Verdict: judge.OK}},
		{"an oracle", "# mutant readers-pass-writer expect LIVE\n", Plan{
			Mutants: []string{"readers-pass-writer"}, Oracles: []string{catalog.LIVE},
		}},
		{"a verdict and oracles", "# mutant readers-pass-writer dead-waiters-stay\n# expect liveness LIVE WIT\n", Plan{
			Mutants: []string{"readers-pass-writer", "dead-waiters-stay"}, Verdict: judge.Liveness, Oracles: []string{catalog.LIVE, catalog.WIT},
		}},
		{"a mark", "# expect ok\n# reaches engine: an owner acquired a lock that it already held\n", Plan{
			Verdict: judge.OK, Marks: []string{"engine: an owner acquired a lock that it already held"},
		}},
		{"among other comments", "# found by hand; plant it where you like\n# expect crash\n", Plan{Verdict: judge.Crash}},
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
		"unknown bug": "# mutant M99 expect LIVE\n", "unknown word": "# expect trouble\n",
		"two verdicts": "# expect ok\n# expect safety\n", "in passing": "# this does not expect ok\n",
		"unknown mark": "# expect ok\n# reaches the stars\n",
	} {
		t.Run(name, func(t *testing.T) {
			_, err := Parse("x", comments+body)
			require.ErrorIs(t, err, ErrExpectation)
		})
	}
	_, err := Parse("x", "# expect ok\nplan 2\nseed\n")
	require.ErrorIs(t, err, plan.ErrInvalid)
}

func TestWrongSaysInWhat(t *testing.T) {
	found := func(v judge.Verdict, oracles ...string) *judge.Judged {
		j := &judge.Judged{Verdict: v}
		for _, o := range oracles {
			j.Findings = append(j.Findings, judge.Finding{Oracle: o})
		}
		return j
	}
	ok, live := Plan{Verdict: judge.OK}, Plan{Oracles: []string{catalog.LIVE}}
	assert.Empty(t, ok.Wrong(found(judge.OK)))
	assert.Contains(t, ok.Wrong(found(judge.Safety, catalog.WIT)), "safety instead of ok")
	assert.Empty(t, live.Wrong(found(judge.Safety, catalog.WIT, catalog.LIVE)))
	assert.Contains(t, live.Wrong(found(judge.Safety, catalog.WIT)), "LIVE found nothing, but WIT did")
	assert.Contains(t, live.Wrong(found(judge.Undecided, catalog.LIVE)), "nothing was found: the verdict is undecided")
	assert.Equal(t, "nothing was found: the verdict is ok", live.Wrong(found(judge.OK)))
	marked := Plan{Verdict: judge.OK, Marks: []string{"a"}}
	reached := func(times uint64) *judge.Judged { // a guest reports all marks, including unreached ones
		return &judge.Judged{Verdict: judge.OK, Result: program.RunResult{Marks: []probe.Count{{Mark: "a", Times: times}, {Mark: "b", Times: 1}}}}
	}
	assert.Equal(t, `"a" was not reached`, marked.Wrong(reached(0)))
	assert.Empty(t, marked.Wrong(reached(1)))
	assert.Contains(t, Plan{Verdict: judge.Liveness, Oracles: live.Oracles}.Wrong(found(judge.Safety, catalog.LIVE)), "safety instead")
}

func TestPlayPlants(t *testing.T) {
	p, err := Parse("x", "# mutant readers-pass-writer expect LIVE\n"+body)
	require.NoError(t, err)
	_, err = p.Play(t.Context(), func(_ context.Context, played plan.Plan, opts judge.Options) (*judge.Judged, error) {
		assert.Equal(t, p.Plan, played)
		assert.Equal(t, []string{"readers-pass-writer"}, opts.Mutants)
		assert.True(t, opts.SmallIsFine)
		return &judge.Judged{}, nil
	}, judge.Options{})
	require.NoError(t, err)
}

func TestReadTakesPlansInOrder(t *testing.T) {
	folder := fstest.MapFS{
		"b.plan": {Data: []byte("# expect ok\n" + body)}, "a.plan": {Data: []byte("# expect ok\n" + body)}, "README.md": {Data: []byte("?")},
	}
	plans, err := Read(folder)
	require.NoError(t, err)
	require.Len(t, plans, 2)
	assert.Equal(t, "a", plans[0].Name)
	folder["c.plan"] = &fstest.MapFile{Data: []byte(body)}
	_, err = Read(folder)
	require.ErrorIs(t, err, ErrExpectation)
	require.ErrorContains(t, err, "c.plan")
}

// Every regression plan can be parsed.
func TestRegressionPlansAreSound(t *testing.T) {
	for _, folder := range []string{"../testdata/plans", "../../chaos/plan/directed"} {
		_, err := Read(os.DirFS(folder))
		require.NoError(t, err)
	}
}
