package swarm

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/internal/probe"
	"lockstep/sim/judge"
	"lockstep/sim/mutants/catalog"
)

func TestChosenSeedsAreReadBack(t *testing.T) {
	c := Chosen{Seeds: []uint64{7, 5, 9}, Full: []uint64{5}}
	back, err := ReadChosen(strings.NewReader("# why\n\n" + c.String()))
	require.NoError(t, err)
	assert.Equal(t, c, back)
	assert.True(t, back.IsFull(5))
	assert.False(t, back.IsFull(7))
	for name, text := range map[string]string{
		"nothing": "# 7\n", "no number": "seven\n", "another word": "7 half\n", "too much": "7 full full\n", "one twice": "7\n8\n7 full\n",
	} {
		t.Run(name, func(t *testing.T) {
			_, err := ReadChosen(strings.NewReader(text))
			require.ErrorIs(t, err, ErrChosen)
		})
	}
}

func TestChooseCoversEverythingOnceThenTwice(t *testing.T) {
	all := []Covered{
		{Seed: 1, Features: []string{"a", "b"}, Wall: time.Second},
		{Seed: 2, Features: []string{"a", "b"}, Wall: 10 * time.Second},
		{Seed: 3, Features: []string{"a"}, Wall: time.Second},
		{Seed: 4, Features: []string{"c"}, Wall: time.Minute, Full: true},
		{Seed: 5, Features: nil},
	}
	assert.Equal(t, Chosen{Seeds: []uint64{1, 4}, Full: []uint64{4}}, Choose(all, 2), "what is rare is chosen although it is slow")
	assert.Equal(t, []uint64{1, 4, 3}, Choose(all, 3).Seeds)
	assert.Equal(t, []uint64{1, 4, 3, 2}, Choose(all, 9).Seeds, "a seed without any feature is never chosen")
}

// A feature that only one of two runs of a seed shows may disappear with the next change.
func TestCoverKeepsWhatHappensEveryTime(t *testing.T) {
	w := newWorld(func(j *judge.Judged, play int) {
		if play == 2 {
			j.Result.Marks[1].Times = 0
		}
		if j.Plan.Seed == (Recipe{}).Draw(3).Seed {
			fails(j, judge.Safety, catalog.WIT, "wrong")
		}
	})
	told := 0
	all, err := Cover(t.Context(), Config{Seeds: SeedsFrom(1, 3), Workers: 2}, w.play, 2, func(int, Covered) { told++ })
	require.NoError(t, err)
	assert.Equal(t, 3, told)
	require.Len(t, all, 3)
	require.NotNil(t, all[2].Failed)
	assert.Equal(t, judge.Safety, all[2].Failed.Verdict)
	assert.Equal(t, []uint64{1, 2}, Choose(all, 3).Seeds, "a seed that fails is not chosen")
	marks := probe.AllCoverage()
	always, sometimes := "mark "+marks[0].String(), "mark "+marks[1].String()
	for i, c := range all[:2] {
		assert.Equal(t, uint64(i+1), c.Seed)
		assert.True(t, slices.Contains(c.Features, always))
		assert.True(t, slices.Contains(c.Features, "oracle WIT"))
		assert.False(t, slices.Contains(c.Features, sometimes))
	}
	assert.True(t, slices.Contains(NotCovered(all), sometimes))
	assert.False(t, slices.Contains(NotCovered(all), always))
}
