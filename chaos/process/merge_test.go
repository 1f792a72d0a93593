//go:build unix

package process

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"lockstep/linearizability/history"
)

func at(ns int64, e history.Event) timedEvent { return timedEvent{time.Duration(ns), e} }

func call(op uint64) history.Event { return history.Call{Op: op} }
func ret(op uint64) history.Event  { return history.Return{Op: op} }

// is reports whether a line contains the event.
func is(l history.Line, e history.Event) bool { return reflect.DeepEqual(l.Event, e) }

// TestMergeIsByTime checks that lines are ordered by time, not by source, and numbered
// consecutively.
func TestMergeIsByTime(t *testing.T) {
	log := merge(history.Header{Version: history.FormatVersion},
		[]timedEvent{at(10, call(1)), at(40, ret(1))}, []timedEvent{at(20, call(2)), at(30, ret(2))})
	var got []history.Event
	for i, l := range log.Lines {
		require.EqualValues(t, i+1, l.Seq)
		got = append(got, l.Event)
	}
	assert.Equal(t, []history.Event{history.Header{Version: history.FormatVersion}, call(1), call(2), ret(2), ret(1)}, got)
}

// Operations whose return and call have the same timestamp must be recorded as concurrent.
func TestMergeInventsNoOrder(t *testing.T) {
	for name, sources := range map[string][][]timedEvent{
		"the return first": {{at(1, call(1)), at(5, ret(1))}, {at(5, call(2)), at(9, ret(2))}},
		"the call first":   {{at(5, call(2)), at(9, ret(2))}, {at(1, call(1)), at(5, ret(1))}},
	} {
		t.Run(name, func(t *testing.T) {
			log := merge(history.Header{}, sources...)
			called := slices.IndexFunc(log.Lines, func(l history.Line) bool { return is(l, call(2)) })
			returned := slices.IndexFunc(log.Lines, func(l history.Line) bool { return is(l, ret(1)) })
			assert.Less(t, called, returned)
		})
	}
}

// If the merged history orders one operation before another, their timestamps must agree.
func TestProp_MergedOrderIsTrue(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var sources [][]timedEvent
		called, returned := map[uint64]time.Duration{}, map[uint64]time.Duration{}
		op := uint64(0)
		for range rapid.IntRange(1, 4).Draw(t, "sources") {
			var source []timedEvent
			now := int64(0)
			for range rapid.IntRange(0, 5).Draw(t, "operations") {
				op++
				now += rapid.Int64Range(1, 3).Draw(t, "pause")
				source = append(source, at(now, call(op)))
				called[op] = time.Duration(now)
				now += rapid.Int64Range(1, 3).Draw(t, "took")
				source = append(source, at(now, ret(op)))
				returned[op] = time.Duration(now)
			}
			sources = append(sources, source)
		}
		log := merge(history.Header{}, sources...)
		for i, l := range log.Lines[1:] {
			r, returns := l.Event.(history.Return)
			if !returns {
				continue
			}
			for _, later := range log.Lines[i+2:] {
				if c, calls := later.Event.(history.Call); calls && called[c.Op] <= returned[r.Op] {
					t.Fatalf("%d returns at %v and %d is called at %v, and stands after it", r.Op, returned[r.Op], c.Op, called[c.Op])
				}
			}
		}
	})
}

func TestAppliedLog(t *testing.T) {
	const (
		one   = `{"seq":3,"at":70,"kind":"entry","index":3,"term":2,"time_ns":1}`
		same  = `{"seq":3,"at":50,"kind":"entry","index":3,"term":2,"time_ns":1}`
		other = `{"seq":3,"at":90,"kind":"entry","index":3,"term":2,"time_ns":2}`
	)
	read := func(t *testing.T, lines ...string) *appliedLog {
		t.Helper()
		said := newTestimony()
		for _, l := range lines {
			require.NoError(t, said.line("n1", []byte(l)))
		}
		require.NoError(t, said.finish())
		return said
	}
	t.Run("an entry stands where it was applied first", func(t *testing.T) {
		said := read(t, one, same)
		require.Len(t, said.events, 1)
		assert.Equal(t, time.Duration(50), said.events[0].at)
		assert.Empty(t, said.disagreements)
		assert.EqualValues(t, 1, said.checks)
	})
	t.Run("another entry at its index is noticed", func(t *testing.T) {
		require.Len(t, read(t, one, other).disagreements, 1)
	})
	t.Run("so is another state", func(t *testing.T) {
		const is, was = `{"seq":3,"at":70,"kind":"applied","node":"n1","index":3,"digest":"aa"}`,
			`{"seq":3,"at":71,"kind":"applied","node":"n2","index":3,"digest":"bb"}`
		require.Len(t, read(t, is, was).events, 2)
		require.Len(t, read(t, is, is).events, 1)
	})
	t.Run("what makes no sense is rejected", func(t *testing.T) {
		for _, l := range []string{"", "{", `{"seq":1,"at":1,"kind":"call","op":1}`, `{"at":1,"kind":"entry","index":3}`} {
			require.Error(t, newTestimony().line("n1", []byte(l)), l)
		}
	})
}

// Every generated plan must be supported by this target and include the standard leader faults.
func TestRandomPlansFit(t *testing.T) {
	for seed := range uint64(20) {
		plan := GeneratePlan(seed, time.Minute)
		require.NoError(t, plan.Validate())
		require.Equal(t, plan.String(), GeneratePlan(seed, time.Minute).String(), "a seed has one plan")
		var kinds []string
		for _, f := range plan.Faults {
			kinds = append(kinds, f.KindName())
		}
		for _, k := range always {
			require.True(t, slices.Contains(kinds, k), "seed %d: %s is missing", seed, k)
		}
		require.GreaterOrEqual(t, plan.Settings.Voters, 3)
		require.Zero(t, plan.Settings.Spares+plan.Settings.Nonvoters)
	}
}
