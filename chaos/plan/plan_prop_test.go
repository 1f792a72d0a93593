package plan

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"lockstep/chaos/fault"
	"lockstep/chaos/planfield"
)

// genPlan generates an arbitrary valid plan.
func genPlan() *rapid.Generator[Plan] {
	return rapid.Custom(func(t *rapid.T) Plan {
		p := Plan{Seed: rapid.Uint64().Draw(t, "seed"), Settings: DefaultSettings()}
		fill := func(fields []planfield.Field) {
			for _, f := range fields {
				if rapid.Bool().Draw(t, "said "+f.Name) {
					text := f.SampleText(rapid.Uint64().Draw(t, f.Name))
					if err := f.Set(text); err != nil {
						t.Fatalf("%s=%s is drawn and rejected: %v", f.Name, text, err)
					}
				}
			}
		}
		fill(p.Settings.fields())
		for _, name := range []string{"n1", "c2"}[:rapid.IntRange(0, 2).Draw(t, "clocks")] {
			c := ClockSkew{Process: name}
			fill(c.fields())
			p.ClockSkews = append(p.ClockSkews, c)
		}
		for _, namespace := range []string{"/", "/b"}[:rapid.IntRange(0, 2).Draw(t, "namespaces")] {
			ns := NamespaceRules{Path: namespace}
			fill(ns.fields())
			p.Namespaces = append(p.Namespaces, ns)
		}
		for i := range rapid.IntRange(0, 3).Draw(t, "workers") {
			w := Worker{Client: "c1", Name: fmt.Sprintf("w%d", i+1), Iterations: 1}
			fill(w.fields())
			for range rapid.IntRange(0, 4).Draw(t, "steps") {
				s := Step{Action: newAction(rapid.SampledFrom(actionKeywords()).Draw(t, "action"))}
				fill(s.fields())
				fill(s.Action.fields())
				w.Steps = append(w.Steps, s)
			}
			p.Workers = append(p.Workers, w)
		}
		for i := range rapid.IntRange(0, 5).Draw(t, "faults") {
			f := Fault{ID: i + 1, Effect: fault.NewEffect(rapid.SampledFrom(faultKindNames()).Draw(t, "kind"))}
			f.Duration = f.minDuration()
			fill(f.fields())
			fill(f.Effect.Fields())
			p.Faults = append(p.Faults, f)
		}
		return p
	})
}

func TestProp_PrintParseRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := genPlan().Draw(t, "plan")
		require.NoError(t, p.Validate())
		text := p.String()
		reparsed, err := Parse(text)
		require.NoError(t, err, text)
		require.Equal(t, p, reparsed)
		require.Equal(t, text, reparsed.String())
	})
}

// Removing lines leaves the rest intact, except for lines that depend on them.
func TestProp_WithoutLinesKeepsTheRest(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := genPlan().Draw(t, "plan")
		lines := p.TextLines()
		require.Equal(t, p.String(), fmt.Sprintf("plan 2\nseed %d\n", p.Seed)+strings.Join(append(lines, ""), "\n"))
		before := p.String()
		dropped := map[int]bool{}
		var kept []string
		for i, line := range lines {
			dropped[i] = rapid.Bool().Draw(t, "drop")
			if !dropped[i] {
				kept = append(kept, line)
			}
		}
		reduced := p.WithoutLines(func(i int) bool { return dropped[i] })
		require.NoError(t, reduced.Validate())
		require.Equal(t, kept, append([]string(nil), reduced.TextLines()...))
		require.Equal(t, before, p.String(), "the plan itself does not change")
	})
}

func TestProp_ClonesShareNothing(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := genPlan().Draw(t, "plan")
		before := p.String()
		c := p.Clone()
		require.Equal(t, p, c)
		for _, line := range c.lines() {
			for _, f := range line.fields() {
				f.Reset()
			}
		}
		require.Equal(t, before, p.String())
	})
}

// TestProp_FieldShrinkingTerminates checks that simplified values are valid and different, and that
// simplification terminates.
func TestProp_FieldShrinkingTerminates(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := genPlan().Draw(t, "plan")
		for _, line := range p.lines() {
			for _, f := range line.fields() {
				for steps := 0; ; steps++ {
					require.Less(t, steps, 400, "%s=%s", f.Name, f.Text())
					texts := f.ShrinkCandidates()
					if len(texts) == 0 {
						break
					}
					before := f.Text()
					require.NoError(t, f.Set(rapid.SampledFrom(texts).Draw(t, "simpler")))
					require.NotEqual(t, before, f.Text())
				}
			}
		}
	})
}

func FuzzParse(f *testing.F) {
	f.Add("plan 2\nseed 7\nset voters=5\nstep c1/w1 acquire path=/a\nfault 1 at=1s for=3s partition shape=isolate-leader\n")
	f.Add("plan 2\nclock n1 rate=-1% wall=3s # slow\nworker c1/w2 rounds=0\nstep c1/w2 think=5ms list stale=forever")
	f.Add("plan 2\nstep c1/w2 open ttl=4s grace=smallest\nfault 12 crash-loop every=1s unsynced=torn")
	f.Add("plan 2\ntree /a hierarchy=on queue=hybrid step=1s\n" +
		"step c1/w1 acquire path=/a/b permits=2 of=3\nstep c1/w1 rules path=/a queue=fifo")
	f.Fuzz(func(t *testing.T, text string) {
		p, err := Parse(text)
		if err != nil {
			require.ErrorIs(t, err, ErrInvalid)
			return
		}
		require.NoError(t, p.Validate())
		reparsed, err := Parse(p.String())
		require.NoError(t, err, p.String())
		assert.Equal(t, p, reparsed)
	})
}
