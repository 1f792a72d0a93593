package watch_test

import (
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"lockstep/engine"
	"lockstep/nodes/group/replica"
	"lockstep/nodes/group/watch"
)

func smallConfig() watch.Config {
	cfg := watch.DefaultConfig()
	cfg.MaxHistoryEvents, cfg.MaxFrameEvents = 100, 4
	return cfg
}

func newHub(t require.TestingT, cfg watch.Config) *watch.Hub {
	h, err := watch.New(cfg)
	require.NoError(t, err)
	return h
}

// applyEvents applies an entry with one event for each path.
func applyEvents(h *watch.Hub, index uint64, paths ...string) {
	applied := &replica.AppliedEntry{Entry: engine.Entry{Index: index}}
	for i, path := range paths {
		applied.Outcome.Events = append(applied.Outcome.Events, engine.Event{
			Position: engine.Position{Index: index, Ordinal: uint32(i + 1)}, Kind: engine.EventGranted, Path: path,
		})
	}
	h.OnApply(nil, applied)
}

func position(index uint64, n uint32) engine.Position {
	return engine.Position{Index: index, Ordinal: n}
}

func readAll(t require.TestingT, h *watch.Hub, from uint64) []engine.Position {
	var got []engine.Position
	buffer := make([]engine.Event, 0, 3)
	for {
		events, next, _, err := h.ReadEvents(from, buffer)
		require.NoError(t, err)
		for _, e := range events {
			got = append(got, e.Position)
		}
		if next == from {
			return got
		}
		from = next
	}
}

func TestResumeReturnsLaterEvents(t *testing.T) {
	h := newHub(t, smallConfig())
	applyEvents(h, 5, "/a", "/b", "/c")
	applyEvents(h, 6)
	applyEvents(h, 9, "/d")
	all := []engine.Position{position(5, 1), position(5, 2), position(5, 3), position(9, 1)}
	for name, c := range map[string]struct {
		after engine.Position
		want  []engine.Position
	}{
		"from the beginning":           {position(0, 0), all},
		"before an entry":              {position(5, 0), all},
		"inside an entry":              {position(5, 2), all[2:]},
		"at the end of an entry":       {position(5, 3), all[3:]},
		"after the end of an entry":    {position(5, math.MaxUint32), all[3:]},
		"at an entry without events":   {position(6, 0), all[3:]},
		"at the last event":            {position(9, 1), nil},
		"further than this node knows": {position(50, 1), nil},
	} {
		t.Run(name, func(t *testing.T) {
			from, err := h.Seek(c.after)
			require.NoError(t, err)
			assert.Equal(t, c.want, readAll(t, h, from))
		})
	}
}

func TestCompactedErrorIncludesOldestPosition(t *testing.T) {
	cfg := smallConfig()
	cfg.MaxHistoryEvents = 4
	h := newHub(t, cfg)
	for index := uint64(1); index <= 6; index++ {
		applyEvents(h, index, "/a")
	}
	_, err := h.Seek(position(1, 1))
	var gone *watch.HistoryGoneError
	require.ErrorAs(t, err, &gone)
	assert.Equal(t, position(2, 1), gone.OldestPosition)
	from, err := h.Seek(gone.OldestPosition)
	require.NoError(t, err, "the oldest position can be resumed after")
	assert.Equal(t, []engine.Position{position(3, 1), position(4, 1), position(5, 1), position(6, 1)}, readAll(t, h, from))
}

func TestHistoryByteLimit(t *testing.T) {
	cfg := smallConfig()
	cfg.MaxHistoryBytes = 1000
	h := newHub(t, cfg)
	for index := uint64(1); index <= 50; index++ {
		applyEvents(h, index, "/a/rather/long/path")
	}
	assert.LessOrEqual(t, h.Stats().BufferedBytes, cfg.MaxHistoryBytes)
	assert.NotZero(t, h.Stats().BufferedEvents)
	h.OnApply(nil, &replica.AppliedEntry{
		Entry: engine.Entry{Index: 51}, Outcome: engine.ApplyResult{Events: []engine.Event{{
			Position: position(51, 1), Kind: engine.EventValueSet, Path: "/a", Value: &engine.Value{Data: strings.Repeat("v", 500), Version: 1},
		}}},
	})
	assert.EqualValues(t, 2, h.Stats().BufferedEvents, "values count toward the limit")
}

func TestSlowReaderDetectsGap(t *testing.T) {
	cfg := smallConfig()
	cfg.MaxHistoryEvents = 4
	h := newHub(t, cfg)
	applyEvents(h, 1, "/a")
	from, err := h.Seek(position(0, 0))
	require.NoError(t, err)
	for index := uint64(2); index <= 9; index++ {
		applyEvents(h, index, "/a")
	}
	_, _, _, err = h.ReadEvents(from, make([]engine.Event, 0, 8))
	require.ErrorIs(t, err, watch.ErrEventsDropped)
}

func TestSnapshotRestoreInvalidatesReaders(t *testing.T) {
	h := newHub(t, smallConfig())
	applyEvents(h, 1, "/a")
	from, err := h.Seek(position(1, 1))
	require.NoError(t, err)
	e := engine.New(engine.DefaultConfig(1))
	e.AdvanceIndex(100)
	h.OnRestore(e)
	_, _, _, err = h.ReadEvents(from, make([]engine.Event, 0, 8))
	require.ErrorIs(t, err, watch.ErrEventsDropped, "what happened between 1 and 100 is unknown")
	_, err = h.Seek(position(99, 7))
	require.Error(t, err)
	from, err = h.Seek(position(100, math.MaxUint32))
	require.NoError(t, err)
	applyEvents(h, 101, "/b")
	assert.Equal(t, []engine.Position{position(101, 1)}, readAll(t, h, from))
}

func TestWaitWakesOnNewEvents(t *testing.T) {
	h := newHub(t, smallConfig())
	changed := h.NotifyOnEvent(0)
	require.NotNil(t, changed)
	applyEvents(h, 1, "/a")
	select {
	case <-changed:
	default:
		t.Fatal("not woken")
	}
	assert.Nil(t, h.NotifyOnEvent(0), "there is something to read")
}

// For any limits and resume position, a reader either sees each event exactly once and in order, or
// gets an error that the history is gone.
func TestProp_NoGapsOrDuplicates(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		cfg := smallConfig()
		cfg.MaxHistoryEvents = rapid.IntRange(1, 40).Draw(t, "kept")
		h := newHub(t, cfg)
		var all []engine.Position
		index, told, seen := uint64(0), engine.Position{}, 0
		for range rapid.IntRange(1, 30).Draw(t, "steps") {
			if rapid.Bool().Draw(t, "feed") {
				index += uint64(rapid.IntRange(1, 3).Draw(t, "skip"))
				n := rapid.IntRange(0, 5).Draw(t, "events")
				applyEvents(h, index, make([]string, n)...)
				for i := range n {
					all = append(all, position(index, uint32(i+1)))
				}
				continue
			}
			from, err := h.Seek(told)
			if err != nil {
				require.Greater(t, len(all)-seen, cfg.MaxHistoryEvents, "history is only gone when more was fed than is kept")
				told, seen = h.HeadPosition(), len(all)
				continue
			}
			events, _, through, err := h.ReadEvents(from, make([]engine.Event, 0, rapid.IntRange(1, 8).Draw(t, "buffer")))
			require.NoError(t, err)
			for _, e := range events {
				require.Equal(t, all[seen], e.Position)
				seen++
			}
			told = through
		}
	})
}
