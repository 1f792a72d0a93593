package mutants

import (
	"bytes"
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/chaos/plan"
	"lockstep/linearizability/history"
	"lockstep/sim/judge"
	"lockstep/sim/mutants/catalog"
	"lockstep/sim/swarm"
)

// catches returns the oracles that find a mutant in the run of a seed.
type catches func(bug string, seed uint64) []string

// play returns a fake world in which oracles find what catches says. It recognizes a seed by the schedule seed of its plan.
func (c catches) play(seeds ...uint64) swarm.Play {
	seedOf := map[uint64]uint64{}
	for _, s := range seeds {
		seedOf[plan.Draw(s, plan.Limits{}).Seed] = s
	}
	return func(_ context.Context, p plan.Plan, opts judge.Options) (*judge.Judged, error) {
		j := &judge.Judged{Plan: p, Verdict: judge.OK, Wall: time.Second, History: new(history.Log)}
		bug := "none"
		if len(opts.Mutants) > 0 {
			bug = opts.Mutants[0]
		}
		for _, o := range c(bug, seedOf[p.Seed]) {
			if !slices.Contains(opts.Silent, o) {
				j.Verdict = judge.Safety
				j.Findings = append(j.Findings, judge.Finding{Oracle: o, Says: o + " speaks"})
			}
		}
		return j, nil
	}
}

func describe(t *testing.T, names ...string) []catalog.Mutant {
	t.Helper()
	all := make([]catalog.Mutant, len(names))
	for i, name := range names {
		m, err := catalog.Find(name)
		require.NoError(t, err)
		all[i] = m
	}
	return all
}

func TestHuntGoesOnUntilABugIsCaught(t *testing.T) {
	play := catches(func(bug string, seed uint64) []string {
		switch {
		case bug == "retry-counts-again" && seed == 3, bug == "release-ignores-count" && seed == 1:
			return []string{history.OracleReferenceModel}
		case bug == "readers-pass-writer":
			return []string{history.OracleProtocolRules} // not the expected oracle
		}
		return nil
	}).play(1, 2, 3)
	var told []string
	cfg := Config{
		Mutants: describe(t, "retry-counts-again", "release-ignores-count", "readers-pass-writer", "dead-waiters-stay"),
		Seeds:   []uint64{1, 2, 3}, Workers: 2,
	}
	results, err := Hunt(t.Context(), cfg, play, func(r Trial) { told = append(told, r.Line()) })
	require.NoError(t, err)
	require.Len(t, results, 4)
	assert.Len(t, told, 4)
	third, first, wrongOracle, missed := results[0], results[1], results[2], results[3]
	assert.True(t, third.Caught)
	assert.Equal(t, uint64(3), third.Seed)
	assert.Equal(t, 3, third.Seeds)
	assert.Equal(t, 3*time.Second, third.Took)
	assert.True(t, first.Caught)
	assert.Equal(t, 1, first.Seeds)
	assert.False(t, wrongOracle.Caught, "an oracle that is not to catch it shows nothing of those that are")
	assert.Contains(t, wrongOracle.Line(), "SURVIVED (expected: reference-model, liveness, but found by protocol-rules in seed 1")
	assert.False(t, missed.Caught)
	assert.Contains(t, missed.Line(), "SURVIVED")
	assert.Equal(t, []string{"readers-pass-writer", "dead-waiters-stay"}, Report{Mutants: results}.Survivors())
	assert.Equal(t, "bin/lockstep-sim run --seed 3 --mutant retry-counts-again --time 6s", third.Replay)

	var table bytes.Buffer
	require.NoError(t, Report{Mutants: results}.WriteTable(&table))
	assert.Contains(t, table.String(), "2 of 4 mutants caught")
	assert.Contains(t, table.String(), "NONE")
}

func TestHuntWithoutHintsPlaysOrdinaryRuns(t *testing.T) {
	var played plan.Plan
	play := func(_ context.Context, p plan.Plan, opts judge.Options) (*judge.Judged, error) {
		if len(opts.Mutants) == 0 {
			return &judge.Judged{Verdict: judge.OK}, nil
		}
		played = p
		return &judge.Judged{Verdict: judge.Crash, Findings: []judge.Finding{{Oracle: judge.Program}}}, nil
	}
	cfg := Config{Mutants: describe(t, "readers-pass-writer"), Seeds: []uint64{1}, NoHints: true}
	results, err := Hunt(t.Context(), cfg, play, func(Trial) {})
	require.NoError(t, err)
	assert.True(t, results[0].Caught)
	assert.Equal(t, swarm.Recipe{}.Draw(results[0].Seed).String(), played.String())
}

// A seed that fails without the mutant shows nothing about it.
func TestSeedThatFailsAnywayCatchesNothing(t *testing.T) {
	play := catches(func(bug string, seed uint64) []string {
		switch {
		case bug == "retry-counts-again" && seed == 2:
			return []string{history.OracleLiveness, history.OracleReferenceModel}
		case seed < 3:
			return []string{history.OracleLiveness}
		}
		return nil
	}).play(1, 2, 3)
	results, err := Hunt(t.Context(), Config{Mutants: describe(t, "retry-counts-again"), Seeds: []uint64{1, 2, 3}}, play, func(Trial) {})
	require.NoError(t, err)
	assert.True(t, results[0].Caught)
	assert.Equal(t, []uint64{1}, results[0].Faulty)
	assert.Equal(t, uint64(2), results[0].Seed)
	assert.Equal(t, []string{history.OracleReferenceModel}, results[0].By, "liveness finds the same without the bug")
}

func TestHuntHasAnEnd(t *testing.T) {
	cfg := Config{Mutants: describe(t, "retry-counts-again"), Seeds: swarm.SeedsFrom(1, 5)}
	results, err := Hunt(t.Context(), cfg, catches(func(string, uint64) []string { return nil }).play(1), func(Trial) {})
	require.NoError(t, err)
	assert.Equal(t, 5, results[0].Seeds)
	assert.False(t, results[0].Caught)
}

func TestWhatTookTooLongIsNotCaught(t *testing.T) {
	finding := []judge.Finding{{Oracle: judge.Program}}
	assert.False(t, Caught(&judge.Judged{Verdict: judge.Crash, Stopped: true, Findings: finding}))
	assert.False(t, Caught(&judge.Judged{Verdict: judge.Vacuous, Findings: finding}))
	assert.False(t, Caught(&judge.Judged{Verdict: judge.Safety}), "nobody found anything")
	assert.True(t, Caught(&judge.Judged{Verdict: judge.Crash, Findings: finding}))
}

func TestSwarmReportsTheCanary(t *testing.T) {
	for _, c := range []struct {
		name  string
		acts  uint64
		finds string
		want  bool
	}{
		{"in the first swarm", 12, history.OracleFencing, true},
		{"in a later swarm", 27, history.OracleFencing, true},
		{"none", 99, history.OracleFencing, false},
		{"another failure", 12, history.OracleLiveness, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			seeds := swarm.SeedsFrom(1, 30)
			play := catches(func(_ string, seed uint64) []string {
				if seed == c.acts {
					return []string{c.finds}
				}
				return nil
			}).play(seeds...)
			cfg := Config{Seeds: seeds, Workers: 2}
			r, err := Canary(t.Context(), cfg, swarm.Deps{Play: play, Now: clockwork.NewRealClock().Now})
			require.NoError(t, err)
			assert.Equal(t, c.want, r.Caught)
			if c.want {
				assert.Equal(t, c.acts, r.Seed)
			}
		})
	}
}

// A hint or a plan with a wrong name would be ignored.
func TestHintsAndPlansNameMutants(t *testing.T) {
	files, err := plans.ReadDir("plans")
	require.NoError(t, err)
	names := slices.Collect(maps.Keys(hints))
	for _, f := range files {
		name := strings.TrimSuffix(f.Name(), ".plan")
		assert.NotContains(t, names, name, "a written plan replaces the hint")
		names = append(names, name)
	}
	describe(t, names...)
}

// Every recipe draws valid plans.
func TestRecipesDrawSoundPlans(t *testing.T) {
	if testing.Short() {
		t.Skip("not with -short: a long search of a single goroutine")
	}
	for _, d := range catalog.All() {
		assert.Equal(t, []string{d.Name}, RecipeOf(d.Name, 0, 0).Mutants)
		for seed, until := range []time.Duration{0, 0, 0, 0, 0, shortRuns[0]} {
			p := RecipeOf(d.Name, until, 0).Draw(uint64(seed))
			require.NoError(t, p.Validate(), "%s, seed %d", d.Name, seed)
			back, err := plan.Parse(p.String())
			require.NoError(t, err)
			require.Equal(t, p.String(), back.String())
		}
	}
}

// A mutant that is not hunted names an existing test.
func TestMutantsThatAreNotHuntedHaveATest(t *testing.T) {
	for _, m := range catalog.All() {
		if m.Test == "" {
			continue
		}
		pkg, test, _ := strings.Cut(m.Test, " ")
		files, err := filepath.Glob(filepath.Join("../..", strings.TrimPrefix(pkg, "lockstep/"), "*_test.go"))
		require.NoError(t, err, m.Name)
		assert.True(t, slices.ContainsFunc(files, func(file string) bool {
			text, err := os.ReadFile(file)
			require.NoError(t, err, m.Name)
			return strings.Contains(string(text), "func "+test+"(t *testing.T)")
		}), "%s: no test %s in %v", m.Name, test, files)
	}
}
