package mutants

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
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

// play returns a fake world in which oracles find what catches says. It recognizes the seed of a
// plan because it has drawn the plans of all seeds.
func (c catches) play(t *testing.T, seeds ...uint64) swarm.Play {
	t.Helper()
	drawn, begun := map[string]uint64{}, map[string]bool{}
	var mu sync.Mutex
	seedOf := func(bug string, p plan.Plan) uint64 {
		mu.Lock()
		defer mu.Unlock()
		if !begun[bug] {
			begun[bug] = true
			for _, s := range seeds {
				drawn[bug+RecipeOf(bug, 0, 0).Draw(s).String()] = s
				drawn[bug+RecipeOf(bug, canaryUntil, 0).Draw(s).String()] = s
			}
		}
		return drawn[bug+p.String()]
	}
	return func(_ context.Context, p plan.Plan, opts judge.Options) (*judge.Judged, error) {
		j := &judge.Judged{Plan: p, Verdict: judge.OK, Wall: time.Second, History: new(history.Log)}
		bug := "none"
		if len(opts.Mutants) > 0 {
			bug = opts.Mutants[0]
		}
		for _, o := range c(bug, seedOf(bug, p)) {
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

func seedsOf(all ...Reproducer) map[string]Reproducer {
	seeds := map[string]Reproducer{}
	for _, w := range all {
		seeds[w.Mutant] = w
	}
	return seeds
}

func TestHuntGoesOnUntilABugIsCaught(t *testing.T) {
	play := catches(func(bug string, seed uint64) []string {
		switch {
		case bug == "retry-counts-again" && seed == 3, bug == "release-ignores-count" && seed == 9:
			return []string{catalog.WIT}
		case bug == "readers-pass-writer":
			return []string{catalog.RAFT} // not the expected oracle
		}
		return nil
	}).play(t, 1, 2, 3, 9)
	var told []string
	cfg := Config{
		Bugs:  describe(t, "retry-counts-again", "release-ignores-count", "readers-pass-writer", "dead-waiters-stay"),
		Fresh: []uint64{1, 2, 3}, Workers: 2,
		Known: Known{Seeds: seedsOf(Reproducer{"release-ignores-count", 9, 0})},
	}
	results, err := Hunt(t.Context(), cfg, play, func(r Trial) { told = append(told, r.Line()) })
	require.NoError(t, err)
	require.Len(t, results, 4)
	assert.Len(t, told, 4)
	m05, m06, m07, m13 := results[0], results[1], results[2], results[3]
	assert.True(t, m05.Caught && !m05.Known)
	assert.Equal(t, uint64(3), m05.Seed)
	assert.Equal(t, 3, m05.Seeds)
	assert.Equal(t, 3*time.Second, m05.Took)
	assert.True(t, m06.Caught && m06.Known)
	assert.Equal(t, 1, m06.Seeds)
	assert.False(t, m07.Caught, "an oracle that is not to catch it shows nothing of those that are")
	assert.Contains(t, m07.Line(), "LIVES (expected: WIT, LIVE, but found by RAFT in seed 1")
	assert.False(t, m13.Caught)
	assert.Contains(t, m13.Line(), "LIVES")
	assert.Equal(t, []string{"readers-pass-writer", "dead-waiters-stay"}, Report{Mutants: results}.Alive())
	assert.Equal(t, "bin/lockstep-sim run --seed 3 --mutant retry-counts-again", m05.Replay)

	var table bytes.Buffer
	require.NoError(t, Report{Mutants: results}.WriteTable(&table))
	assert.Contains(t, table.String(), "2 of 4 mutants caught")
	assert.Contains(t, table.String(), "NOBODY")
}

// The runs to keep are short, and catch a mutant repeatedly and fast.
func TestBestSeedIsKept(t *testing.T) {
	const bug = "retry-counts-again"
	seeds := swarm.SeedsFrom(1, 5)
	walls := map[uint64]time.Duration{1: 9 * time.Second, 2: time.Second, 3: 2 * time.Second, 4: 3 * time.Second, 5: time.Millisecond}
	plays := map[string]int{}
	play := func(_ context.Context, p plan.Plan, opts judge.Options) (*judge.Judged, error) {
		seed := seeds[slices.IndexFunc(seeds, func(s uint64) bool { return RecipeOf(bug, 0, 0).Draw(s).Seed == p.Seed })]
		j := &judge.Judged{Verdict: judge.OK, Wall: walls[seed]}
		plays[p.String()]++
		if len(opts.Mutants) > 0 && p.Settings.Duration > 3*time.Second && (seed != 2 || plays[p.String()] == 1) {
			j.Verdict, j.Findings = judge.Safety, []judge.Finding{{Oracle: catalog.WIT}}
		}
		return j, nil
	}
	for best, want := range map[int]string{
		0: "--seed 1 --mutant " + bug, 2: "--seed 1 --mutant " + bug + " --time 6s", 4: "--seed 3 --mutant " + bug + " --time 6s",
	} {
		clear(plays)
		results, err := Hunt(t.Context(), Config{Bugs: describe(t, bug), Fresh: seeds, Best: best}, play, func(Trial) {})
		require.NoError(t, err)
		assert.Equal(t, "bin/lockstep-sim run "+want, results[0].Replay, "of the best of %d", best)
	}
	stale := Known{Seeds: seedsOf(Reproducer{bug, 4, 2 * time.Second})}
	results, err := Hunt(t.Context(), Config{Bugs: describe(t, bug), Fresh: seeds, Known: stale}, play, func(Trial) {})
	require.NoError(t, err)
	assert.Equal(t, Reproducer{bug, 4, 6 * time.Second}, results[0].Reproducer, "a known run that misses is played for longer")
}

// A seed that fails without the mutant shows nothing about it.
func TestSeedThatFailsAnywayCatchesNothing(t *testing.T) {
	play := catches(func(bug string, seed uint64) []string {
		switch {
		case bug == "retry-counts-again" && seed == 2:
			return []string{catalog.LIVE, catalog.WIT}
		case seed < 3:
			return []string{catalog.LIVE}
		}
		return nil
	}).play(t, 1, 2, 3)
	results, err := Hunt(t.Context(), Config{Bugs: describe(t, "retry-counts-again"), Fresh: []uint64{1, 2, 3}}, play, func(Trial) {})
	require.NoError(t, err)
	assert.True(t, results[0].Caught)
	assert.Equal(t, []uint64{1}, results[0].Faulty)
	assert.Equal(t, uint64(2), results[0].Seed)
	assert.Equal(t, []string{catalog.WIT}, results[0].By, "LIVE finds the same without the bug")
}

func TestHuntHasAnEnd(t *testing.T) {
	cfg := Config{Bugs: describe(t, "retry-counts-again"), Fresh: swarm.SeedsFrom(1, 100), Within: 5 * time.Second}
	results, err := Hunt(t.Context(), cfg, catches(func(string, uint64) []string { return nil }).play(t, 1), func(Trial) {})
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

// An oracle is needed if it is the only one that catches some mutant.
func TestOracleIsNeededIfABugLivesWithoutIt(t *testing.T) {
	play := catches(func(bug string, seed uint64) []string {
		switch bug {
		case "watch-skips-event":
			return []string{catalog.WATCH}
		case "guard-accepts-floor":
			return []string{catalog.FENCE, catalog.WIT} // WIT finds all that FENCE does
		case "dead-waiters-stay":
			if seed == 2 {
				return []string{catalog.LIVE}
			}
			return []string{catalog.LIVE, catalog.WIT}
		}
		return nil
	}).play(t, 1, 2)
	cfg := Config{Bugs: describe(t, "watch-skips-event", "guard-accepts-floor", "dead-waiters-stay"), Fresh: []uint64{1, 2}, Workers: 2}
	results, err := Hunt(t.Context(), cfg, play, func(Trial) {})
	require.NoError(t, err)
	needs, err := Needs(t.Context(), cfg, results, play, func(Need) {})
	require.NoError(t, err)
	require.Len(t, needs, len(catalog.Oracles()))
	by := map[string]Need{}
	for _, n := range needs {
		by[n.Oracle] = n
	}
	assert.Equal(t, Reproducer{"watch-skips-event", 1, 0}, by[catalog.WATCH].Reproducer)
	assert.True(t, by[catalog.WATCH].Lives)
	assert.Equal(t, Reproducer{"dead-waiters-stay", 2, 0}, by[catalog.LIVE].Reproducer, "seed 1 is found by WIT as well")
	assert.False(t, by[catalog.FENCE].Lives)
	assert.Contains(t, by[catalog.FENCE].Line(), "NOT NEEDED")
	assert.Contains(t, Report{Oracles: needs}.NotNeeded(), catalog.FENCE)
	assert.NotContains(t, Report{Oracles: needs}.NotNeeded(), catalog.LIVE)
}

func TestSwarmReportsTheCanary(t *testing.T) {
	for _, c := range []struct {
		name  string
		known uint64
		sings uint64
		finds string
		want  bool
	}{
		{"a known seed", 50, 50, catalog.FENCE, true},
		{"another one", 50, 12, catalog.FENCE, true},
		{"none", 50, 99, catalog.FENCE, false},
		{"another failure", 50, 50, catalog.LIVE, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			seeds := append(swarm.SeedsFrom(48, 5), swarm.SeedsFrom(1, 30)...)
			play := catches(func(_ string, seed uint64) []string {
				if seed == c.sings {
					return []string{c.finds}
				}
				return nil
			}).play(t, seeds...)
			cfg := Config{Known: Known{Seeds: seedsOf(Reproducer{catalog.Canary, c.known, 0})}, Fresh: swarm.SeedsFrom(1, 30), Workers: 2}
			r, err := Canary(t.Context(), cfg, swarm.Deps{Play: play, Now: clockwork.NewRealClock().Now})
			require.NoError(t, err)
			assert.Equal(t, c.want, r.Caught)
			if c.want {
				assert.Equal(t, c.sings, r.Seed)
				assert.Equal(t, c.sings == c.known, r.Known)
			}
		})
	}
}

func TestKnownPrintsWhatItReads(t *testing.T) {
	k := Known{
		Seeds: seedsOf(Reproducer{"retry-counts-again", 3, 2 * time.Second}, Reproducer{"guard-accepts-floor", 1 << 40, 0}),
		Needs: map[string]Reproducer{catalog.WATCH: {"watch-skips-event", 5, time.Minute}},
	}
	back, err := ReadKnown(k.String())
	require.NoError(t, err)
	assert.Equal(t, k, back)
	for _, text := range []string{
		"M99 1", "retry-counts-again", "retry-counts-again x", "only retry-counts-again 1", "only WOT retry-counts-again 1",
		"only WIT retry-counts-again x", "retry-counts-again 1 2", "retry-counts-again 1 -2s", "retry-counts-again 1 2s 2s",
	} {
		_, err := ReadKnown(text)
		require.ErrorIs(t, err, ErrKnown, text)
	}
}

func TestWhatIsKnownCanBeRead(t *testing.T) {
	k, err := TheKnown()
	require.NoError(t, err)
	assert.Equal(t, knownText, k.String(), "the file is as --write writes it")
}

func TestReportTeachesNewSeeds(t *testing.T) {
	old, stays := Reproducer{"retry-counts-again", 3, 0}, Reproducer{"release-ignores-count", 4, 0}
	found := Reproducer{"retry-counts-again", 8, time.Second}
	before := Known{Seeds: seedsOf(old, stays), Needs: map[string]Reproducer{catalog.WIT: old}}
	after := Report{
		Mutants: []Trial{{Reproducer: found, Caught: true}, {Reproducer: Reproducer{Mutant: stays.Mutant}}},
		Oracles: []Need{{Oracle: catalog.LIVE, Lives: true, Reproducer: Reproducer{"dead-waiters-stay", 2, 0}}},
	}.Learned(before)
	assert.Equal(t, seedsOf(found, stays), after.Seeds)
	assert.Equal(t, map[string]Reproducer{catalog.WIT: {"retry-counts-again", 3, 0}, catalog.LIVE: {"dead-waiters-stay", 2, 0}}, after.Needs)
	assert.Equal(t, old, before.Seeds["retry-counts-again"], "what was known before is left alone")
}

// Every recipe draws valid plans.
func TestRecipesDrawSoundPlans(t *testing.T) {
	if testing.Short() {
		t.Skip("not with -short: a long search of a single goroutine")
	}
	for _, d := range catalog.All() {
		assert.Equal(t, []string{d.Name}, RecipeOf(d.Name, 0, 0).Mutants)
		for seed, until := range []time.Duration{0, 0, 0, 0, 0, cuts[0]} {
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
