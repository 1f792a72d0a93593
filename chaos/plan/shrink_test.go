package plan

import (
	"context"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/chaos/fault"
	"lockstep/internal/testenv"
)

// needing returns a failure predicate that holds while the plan contains all of the given line prefixes.
func needing(lines ...string) func(context.Context, Plan) bool {
	return func(_ context.Context, p Plan) bool {
		text := p.String()
		for _, l := range lines {
			if !strings.Contains(text, l) {
				return false
			}
		}
		return true
	}
}

// Shrinking must keep exactly the decisions that cause the failure.
func TestShrinkFindsMinimalPlan(t *testing.T) {
	testenv.Slow(t, "shrinks large plans")
	for seed := range uint64(6) {
		p := Generate(seed, Limits{})
		lines := p.Decisions()
		r := rand.New(rand.NewPCG(seed, 1))
		var needed []string
		for range min(1+r.IntN(6), len(lines)) {
			needed = append(needed, lines[r.IntN(len(lines))]+"\n")
		}
		small := Shrink(t.Context(), p, needing(needed...), Budget{Runs: 5000})
		left := map[string]bool{}
		for _, l := range small.Decisions() {
			left[l+"\n"] = true
		}
		for _, l := range needed {
			delete(left, l)
		}
		assert.Empty(t, left, "seed %d needs %q", seed, needed)
		require.NoError(t, small.Validate())
	}
}

// Shrink must find the threshold for the value that causes the failure, and reset all other values.
func TestShrinkSimplifiesValues(t *testing.T) {
	p, err := Parse(`
		plan 2
		set voters=5
		set duration=10m3s
		clock c1 rate=-0.9% wall=+3h
		worker c1/w1 rounds=0
		step c1/w1 think=317ms acquire path=/x/y keep=4.3s hold=2.3s again=3 validate=yes end=abandon
		step c1/w1 think=20ms idle
		fault 3 at=17.3s for=9.1s partition shape=isolate-leader clients=yes
		fault 4 at=1s for=1s partition shape=blackout
	`)
	require.NoError(t, err)
	small := Shrink(t.Context(), p, func(_ context.Context, p Plan) bool {
		holds, isolated := false, false
		for _, w := range p.Workers {
			for _, s := range w.Steps {
				a, is := s.Do.(*Acquire)
				holds = holds || is && a.Hold >= 700*time.Millisecond && a.Again > 0
			}
		}
		for _, f := range p.Faults {
			isolated = isolated || f.Kind() == "partition shape=isolate-leader" && f.For >= 2*time.Second
		}
		return holds && isolated && p.Clock("c1").Rate < -1000
	}, Budget{Runs: 2000})
	lines := small.Decisions()
	require.Len(t, lines, 3, "%v", small)
	c := small.Clock("c1")
	assert.Zero(t, c.Wall)
	assert.GreaterOrEqual(t, c.Rate, fault.Rate(-2000))
	step := small.Workers[0].Steps[0]
	assert.Zero(t, step.Think)
	a := step.Do.(*Acquire)
	assert.Equal(t, &Acquire{
		Path: "/a", Mode: Exclusive, Wait: Forever, Through: Handle, End: EndRelease,
		Hold: a.Hold, Again: 1,
	}, a)
	assert.Less(t, a.Hold, time.Second)
	f := small.Faults[0]
	assert.Equal(t, 3, f.ID, "a fault keeps its number")
	assert.Zero(t, f.At)
	assert.Less(t, f.For, 3*time.Second)
	assert.Equal(t, effect(t, "partition shape=isolate-leader"), f.What)
}

func TestShrinkRespectsBudget(t *testing.T) {
	testenv.Slow(t, "shrinks large plans")
	p := Generate(3, Limits{})
	var runs atomic.Int64
	told := 0
	fails := func(_ context.Context, p Plan) bool {
		runs.Add(1)
		return len(p.Decisions()) > 2
	}
	for _, parallel := range []int{1, 2, 7} {
		runs.Store(0)
		small := Shrink(t.Context(), p, fails, Budget{Runs: 20, Parallel: parallel, Progress: func(g Progress) {
			told++
			assert.LessOrEqual(t, g.Runs, 20)
			assert.Len(t, g.Plan.Decisions(), g.Decisions)
		}})
		assert.LessOrEqual(t, runs.Load(), int64(20))
		assert.True(t, fails(t.Context(), small))
	}
	assert.NotZero(t, told)

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	assert.Equal(t, p, Shrink(ctx, p, fails, Budget{Runs: 20}), "nothing is tried when the time is up")
	assert.Equal(t, p, Shrink(t.Context(), p, func(context.Context, Plan) bool { return false }, Budget{Runs: 100}),
		"a plan of which nothing smaller fails stays as it is")
}

// Parallelism may change the number of runs, but not the resulting plan.
func TestShrinkDoesNotDependOnParallelism(t *testing.T) {
	p := Generate(5, Limits{})
	lines := p.Decisions()
	fails := needing(lines[3]+"\n", lines[len(lines)/2]+"\n")
	one := Shrink(t.Context(), p, fails, Budget{Runs: 5000})
	many := Shrink(t.Context(), p, fails, Budget{Runs: 5000, Parallel: 5})
	assert.Equal(t, one.String(), many.String())
}

func TestShrinkDropsEventsThatDoNotMatter(t *testing.T) {
	p, err := Parse("plan 2\nfault 1 at=3s for=4s since=vote-taken on=quorum-check delay=3ms depose how=freeze with=1")
	require.NoError(t, err)
	small := Shrink(t.Context(), p, func(_ context.Context, p Plan) bool {
		return len(p.Faults) > 0 && p.Faults[0].On == fault.EventQuorumCheck
	}, Budget{Runs: 100})
	assert.Equal(t, []string{"fault 1 on=quorum-check depose how=freeze"}, small.Decisions())
}

func TestShrinkKeepsGrantLimit(t *testing.T) {
	p, err := Parse("plan 2\nset grant-within=9s\n")
	require.NoError(t, err)
	small := Shrink(t.Context(), p, needing("set grant-within="), Budget{Runs: 100})
	assert.Equal(t, 9*time.Second, small.Settings.GrantWithin)
}
