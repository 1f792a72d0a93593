package swarm

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/internal/probe"
	"lockstep/sim/judge"
	"lockstep/sim/mutants/catalog"
)

func TestChosenSeedsAreReadBack(t *testing.T) {
	c := Chosen{7, 5, 9}
	back, err := ReadChosen("# why\n\n" + c.String())
	require.NoError(t, err)
	assert.Equal(t, c, back)
	for name, text := range map[string]string{
		"nothing": "# 7\n", "no number": "seven\n", "another word": "7 half\n", "one twice": "7\n8\n7\n",
	} {
		t.Run(name, func(t *testing.T) {
			_, err := ReadChosen(text)
			require.ErrorIs(t, err, ErrChosen)
		})
	}
}

func TestChooseCoversEverythingOnceThenTwice(t *testing.T) {
	all := []Covered{
		{Seed: 1, Features: []string{"a", "b"}, Wall: time.Second},
		{Seed: 2, Features: []string{"a", "b"}, Wall: 10 * time.Second},
		{Seed: 3, Features: []string{"a"}, Wall: time.Second},
		{Seed: 4, Features: []string{"c"}, Wall: time.Minute},
		{Seed: 5, Features: nil},
	}
	assert.Equal(t, Chosen{1, 4}, Choose(all, 2), "what is rare is chosen although it is slow")
	assert.Equal(t, Chosen{1, 4}, Choose(all, 1), "every feature is covered, however few seeds are wanted")
	assert.Equal(t, Chosen{1, 4, 3}, Choose(all, 3))
	assert.Equal(t, Chosen{1, 4, 3, 2}, Choose(all, 9), "a seed without any feature is never chosen")
}

// A feature that a seed shows natively may be missing from its run in the guest.
func TestConfirmTrustsOnlyExactRuns(t *testing.T) {
	marks := probe.AllCoverage()
	always, lucky, rare := "mark "+marks[0].String(), "mark "+marks[1].String(), "mark "+marks[2].String()
	is := func(j *judge.Judged, seed uint64) bool { return j.Plan.Seed == (Recipe{}).Draw(seed).Seed }
	w := newWorld(func(j *judge.Judged, play int) {
		j.Result.World.Faults = nil
		if play == 2 {
			j.Result.Marks[1].Times = 0
		}
		if !is(j, 2) && (play == 2 || !is(j, 1)) {
			j.Result.Marks[2].Times = 0
		}
		if is(j, 3) {
			fails(j, judge.Safety, catalog.WIT, "wrong")
		}
	})
	told := 0
	cfg, tell := Config{Seeds: SeedsFrom(1, 3), Workers: 2}, func(Covered) { told++ }
	all, err := Cover(t.Context(), cfg, w.play, tell)
	require.NoError(t, err)
	assert.Equal(t, 3, told)
	require.Len(t, all, 3)
	require.NotNil(t, all[2].Failed)
	assert.Equal(t, judge.Safety, all[2].Failed.Verdict)
	assert.Equal(t, Chosen{1, 2}, Choose(all, 3), "a seed that fails is not chosen")
	assert.Equal(t, Chosen{1}, Choose(all, 1))

	sure, err := Confirm(t.Context(), cfg, w.play, nil, all, 1, tell)
	require.NoError(t, err)
	require.Len(t, sure, 2, "seed 1 was lucky")
	assert.Equal(t, Chosen{2}, Choose(sure, 1))
	assert.Subset(t, sure[1].Features, []string{always, rare, "oracle WIT"})
	assert.Contains(t, NotCovered(sure), lucky)
	assert.NotContains(t, NotCovered(sure), always)
	assert.NotContains(t, NotCovered(sure), rare)
}
