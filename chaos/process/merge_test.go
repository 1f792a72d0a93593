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

func eventAt(ns int64, e history.Event) timedEvent { return timedEvent{time.Duration(ns), e} }

func callEvent(op uint64) history.Event   { return history.Call{Op: op} }
func returnEvent(op uint64) history.Event { return history.Return{Op: op} }

func lineHasEvent(l history.Line, e history.Event) bool { return reflect.DeepEqual(l.Event, e) }

// TestMergeOrdersByTimestamp checks that lines are ordered by time, not by source, and numbered
// consecutively.
func TestMergeOrdersByTimestamp(t *testing.T) {
	log := mergeHistories(history.Header{Version: history.FormatVersion},
		[]timedEvent{eventAt(10, callEvent(1)), eventAt(40, returnEvent(1))},
		[]timedEvent{eventAt(20, callEvent(2)), eventAt(30, returnEvent(2))})
	var got []history.Event
	for i, l := range log.Lines {
		require.EqualValues(t, i+1, l.Seq)
		got = append(got, l.Event)
	}
	assert.Equal(t, []history.Event{
		history.Header{Version: history.FormatVersion}, callEvent(1), callEvent(2), returnEvent(2), returnEvent(1),
	}, got)
}

// Operations whose return and call have the same timestamp must be recorded as concurrent.
func TestMergeSortsCallsBeforeReturnsOnTies(t *testing.T) {
	for name, sources := range map[string][][]timedEvent{
		"the return first": {{eventAt(1, callEvent(1)), eventAt(5, returnEvent(1))}, {eventAt(5, callEvent(2)), eventAt(9, returnEvent(2))}},
		"the call first":   {{eventAt(5, callEvent(2)), eventAt(9, returnEvent(2))}, {eventAt(1, callEvent(1)), eventAt(5, returnEvent(1))}},
	} {
		t.Run(name, func(t *testing.T) {
			log := mergeHistories(history.Header{}, sources...)
			called := slices.IndexFunc(log.Lines, func(l history.Line) bool { return lineHasEvent(l, callEvent(2)) })
			returned := slices.IndexFunc(log.Lines, func(l history.Line) bool { return lineHasEvent(l, returnEvent(1)) })
			assert.Less(t, called, returned)
		})
	}
}

// If the merged history orders one operation before another, their timestamps must agree.
func TestProp_MergedOrderMatchesTimestamps(t *testing.T) {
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
				source = append(source, eventAt(now, callEvent(op)))
				called[op] = time.Duration(now)
				now += rapid.Int64Range(1, 3).Draw(t, "took")
				source = append(source, eventAt(now, returnEvent(op)))
				returned[op] = time.Duration(now)
			}
			sources = append(sources, source)
		}
		log := mergeHistories(history.Header{}, sources...)
		for i, l := range log.Lines[1:] {
			r, isReturn := l.Event.(history.Return)
			if !isReturn {
				continue
			}
			for _, later := range log.Lines[i+2:] {
				if c, isCall := later.Event.(history.Call); isCall && called[c.Op] <= returned[r.Op] {
					t.Fatalf("%d returns at %v and %d is called at %v, and stands after it", r.Op, returned[r.Op], c.Op, called[c.Op])
				}
			}
		}
	})
}

func TestAppliedLogMergesAndComparesEntries(t *testing.T) {
	const (
		entry       = `{"seq":3,"at":70,"kind":"entry","index":3,"term":2,"time_ns":1}`
		sameEarlier = `{"seq":3,"at":50,"kind":"entry","index":3,"term":2,"time_ns":1}`
		conflicting = `{"seq":3,"at":90,"kind":"entry","index":3,"term":2,"time_ns":2}`
	)
	read := func(t *testing.T, lines ...string) *appliedEntryLog {
		t.Helper()
		log := newAppliedEntryLog()
		for _, l := range lines {
			require.NoError(t, log.addLine("n1", []byte(l)))
		}
		require.NoError(t, log.emitEntryEvents())
		return log
	}
	t.Run("an entry stands where it was applied first", func(t *testing.T) {
		log := read(t, entry, sameEarlier)
		require.Len(t, log.events, 1)
		assert.Equal(t, time.Duration(50), log.events[0].timestamp)
		assert.Empty(t, log.mismatches)
		assert.EqualValues(t, 1, log.comparisonCount)
	})
	t.Run("another entry at its index is noticed", func(t *testing.T) {
		require.Len(t, read(t, entry, conflicting).mismatches, 1)
	})
	t.Run("so is another state", func(t *testing.T) {
		const digestA, digestB = `{"seq":3,"at":70,"kind":"applied","node":"n1","index":3,"digest":"aa"}`,
			`{"seq":3,"at":71,"kind":"applied","node":"n2","index":3,"digest":"bb"}`
		require.Len(t, read(t, digestA, digestB).events, 2)
		require.Len(t, read(t, digestA, digestA).events, 1)
	})
	t.Run("what makes no sense is rejected", func(t *testing.T) {
		for _, l := range []string{"", "{", `{"seq":1,"at":1,"kind":"call","op":1}`, `{"at":1,"kind":"entry","index":3}`} {
			require.Error(t, newAppliedEntryLog().addLine("n1", []byte(l)), l)
		}
	})
}

// Every generated plan must be supported by this target and include the standard leader faults.
func TestGeneratedPlansAreValidAndHaveRequiredFaults(t *testing.T) {
	for seed := range uint64(20) {
		plan := GeneratePlan(seed, time.Minute)
		require.NoError(t, plan.Validate())
		require.Equal(t, plan.String(), GeneratePlan(seed, time.Minute).String(), "a seed has one plan")
		var kinds []string
		for _, f := range plan.Faults {
			kinds = append(kinds, f.KindName())
		}
		for _, k := range requiredFaultKinds {
			require.True(t, slices.Contains(kinds, k), "seed %d: %s is missing", seed, k)
		}
		require.GreaterOrEqual(t, plan.Settings.Voters, 3)
		require.Zero(t, plan.Settings.Spares+plan.Settings.Nonvoters)
	}
}
