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

// failsIfContains returns a failure predicate that holds while the plan contains all of the given line prefixes.
func failsIfContains(lines ...string) func(context.Context, Plan) bool {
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

// Shrinking must keep exactly the lines that cause the failure.
func TestShrinkFindsMinimalPlan(t *testing.T) {
	testenv.SkipIfShort(t, "shrinks large plans")
	for seed := range uint64(6) {
		p := Generate(seed, GenerateOptions{})
		lines := p.TextLines()
		r := rand.New(rand.NewPCG(seed, 1))
		var needed []string
		for range min(1+r.IntN(6), len(lines)) {
			needed = append(needed, lines[r.IntN(len(lines))]+"\n")
		}
		small := Shrink(t.Context(), p, failsIfContains(needed...), ShrinkBudget{MaxRuns: 5000})
		extra := map[string]bool{}
		for _, l := range small.TextLines() {
			extra[l+"\n"] = true
		}
		for _, l := range needed {
			delete(extra, l)
		}
		assert.Empty(t, extra, "seed %d needs %q", seed, needed)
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
				a, ok := s.Action.(*Acquire)
				holds = holds || ok && a.HoldLimit >= 700*time.Millisecond && a.ReentryCount > 0
			}
		}
		for _, f := range p.Faults {
			isolated = isolated || f.KindName() == "partition shape=isolate-leader" && f.Duration >= 2*time.Second
		}
		return holds && isolated && p.ClockSkewOf("c1").Rate < -1000
	}, ShrinkBudget{MaxRuns: 2000})
	lines := small.TextLines()
	require.Len(t, lines, 3, "%v", small)
	c := small.ClockSkewOf("c1")
	assert.Zero(t, c.WallOffset)
	assert.GreaterOrEqual(t, c.Rate, fault.ClockRate(-2000))
	step := small.Workers[0].Steps[0]
	assert.Zero(t, step.ThinkTime)
	a := step.Action.(*Acquire)
	assert.Equal(t, &Acquire{
		Path: "/a", Mode: ModeExclusive, MaxWait: Forever, API: APILockHandle, EndAction: EndActionRelease,
		HoldLimit: a.HoldLimit, ReentryCount: 1,
	}, a)
	assert.Less(t, a.HoldLimit, time.Second)
	f := small.Faults[0]
	assert.Equal(t, 3, f.ID, "a fault keeps its number")
	assert.Zero(t, f.StartAt)
	assert.Less(t, f.Duration, 3*time.Second)
	assert.Equal(t, newEffectWith(t, "partition shape=isolate-leader"), f.Effect)
}

func TestShrinkRespectsBudget(t *testing.T) {
	testenv.SkipIfShort(t, "shrinks large plans")
	p := Generate(3, GenerateOptions{})
	var runs atomic.Int64
	progressCalls := 0
	fails := func(_ context.Context, p Plan) bool {
		runs.Add(1)
		return len(p.TextLines()) > 2
	}
	for _, parallel := range []int{1, 2, 7} {
		runs.Store(0)
		small := Shrink(t.Context(), p, fails, ShrinkBudget{MaxRuns: 20, Parallelism: parallel, OnProgress: func(progress ShrinkProgress) {
			progressCalls++
			assert.LessOrEqual(t, progress.RunCount, 20)
			assert.Len(t, progress.SmallestPlan.TextLines(), progress.LineCount)
		}})
		assert.LessOrEqual(t, runs.Load(), int64(20))
		assert.True(t, fails(t.Context(), small))
	}
	assert.NotZero(t, progressCalls)

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	assert.Equal(t, p, Shrink(ctx, p, fails, ShrinkBudget{MaxRuns: 20}), "nothing is tried when the time is up")
	assert.Equal(t, p, Shrink(t.Context(), p, func(context.Context, Plan) bool { return false }, ShrinkBudget{MaxRuns: 100}),
		"a plan of which nothing smaller fails stays as it is")
}

// Parallelism may change the number of runs, but not the resulting plan.
func TestShrinkDoesNotDependOnParallelism(t *testing.T) {
	p := Generate(5, GenerateOptions{})
	lines := p.TextLines()
	fails := failsIfContains(lines[3]+"\n", lines[len(lines)/2]+"\n")
	serial := Shrink(t.Context(), p, fails, ShrinkBudget{MaxRuns: 5000})
	parallel := Shrink(t.Context(), p, fails, ShrinkBudget{MaxRuns: 5000, Parallelism: 5})
	assert.Equal(t, serial.String(), parallel.String())
}

func TestShrinkDropsEventsThatDoNotMatter(t *testing.T) {
	p, err := Parse("plan 2\nfault 1 at=3s for=4s since=vote-taken on=quorum-check delay=3ms depose how=freeze with=1")
	require.NoError(t, err)
	small := Shrink(t.Context(), p, func(_ context.Context, p Plan) bool {
		return len(p.Faults) > 0 && p.Faults[0].Trigger == fault.EventQuorumCheck
	}, ShrinkBudget{MaxRuns: 100})
	assert.Equal(t, []string{"fault 1 on=quorum-check depose how=freeze"}, small.TextLines())
}

func TestShrinkKeepsMaxGrantGap(t *testing.T) {
	p, err := Parse("plan 2\nset grant-within=9s\n")
	require.NoError(t, err)
	small := Shrink(t.Context(), p, failsIfContains("set grant-within="), ShrinkBudget{MaxRuns: 100})
	assert.Equal(t, 9*time.Second, small.Settings.MaxGrantGap)
}
