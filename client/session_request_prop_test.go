package client

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// TestProp_SequenceWindowMatchesModel checks the window's bitmap against a model that stores pending sequence
// numbers in a set.
func TestProp_SequenceWindowMatchesModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		used := rapid.Uint64Range(0, 1<<40).Draw(t, "used")
		w := sequenceWindow{ackedThrough: used, lastSequence: used}
		last, open := used, map[uint64]bool{}
		acked := func() uint64 {
			oldest := last + 1
			for s := range open {
				oldest = min(oldest, s)
			}
			return oldest - 1
		}
		t.Repeat(map[string]func(*rapid.T){
			"take": func(t *rapid.T) {
				got, ok := w.allocate()
				require.Equal(t, last-acked() < maxInFlightWrites, ok, "room")
				if ok {
					last++
					require.Equal(t, last, got)
					open[got] = true
				}
			},
			"answer": func(t *rapid.T) {
				s := rapid.Uint64Range(used, last+2).Draw(t, "sequence")
				w.markResponded(s)
				delete(open, s)
			},
			"": func(t *rapid.T) { require.Equal(t, acked(), w.ackedThrough) },
		})
	})
}

func TestSequenceWindowFillsAndDrains(t *testing.T) {
	w := newSequenceWindow()
	for want := uint64(1); want <= maxInFlightWrites; want++ {
		got, ok := w.allocate()
		require.True(t, ok)
		require.Equal(t, want, got)
	}
	_, ok := w.allocate()
	assert.False(t, ok, "the window is full")
	for s := uint64(2); s <= maxInFlightWrites; s++ {
		w.markResponded(s)
	}
	_, ok = w.allocate()
	assert.False(t, ok, "the oldest is still unanswered")
	w.markResponded(1)
	assert.EqualValues(t, maxInFlightWrites, w.ackedThrough)
	assert.Zero(t, w.respondedBits)
}
