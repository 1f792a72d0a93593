package once

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
)

func TestTheLargestRecordFitsIntoAValue(t *testing.T) {
	r := record{forgotten: timeShape}
	for i := range 2 * MaxRuns {
		_, err := r.start(fmt.Sprintf("%0*d", MaxID, i), strings.Repeat("h", maxHost), false)
		require.NoError(t, err)
	}
	assert.Len(t, r.runs, MaxRuns)
	assert.LessOrEqual(t, len(r.encode()), client.MaxValue)
}

func TestDroppedTimesDoNotRunAgain(t *testing.T) {
	for _, futureEvery := range []int{1, 7, 1000} {
		var r record
		start := func(year int) bool {
			due, _ := r.start(fmt.Sprintf("%d-01-01T00:00:00Z", year), "host", false)
			return due
		}
		for year := 2000; year < 2100; year++ {
			if year%futureEvery == 0 {
				require.True(t, start(year+5000))
			}
			require.True(t, start(year), "a clock in the future blocks %d", year)
			for old := 2000; old <= year; old++ {
				require.False(t, start(old), "%d runs again in %d", old, year)
			}
		}
		_, err := r.start("2000-01-01T00:00:00Z", "host", true)
		assert.ErrorIs(t, err, ErrTooOld)
	}
}

func FuzzRecord(f *testing.F) {
	f.Add("100")
	f.Add(header + "\nforgotten 2027-01-01T00:00:00Z\ndone a b\nstarted c d\n")
	f.Add(header + "\ndone a b\nfailed a b")
	f.Fuzz(func(t *testing.T, text string) {
		r, err := parse([]byte(text))
		if err != nil {
			require.ErrorIs(t, err, ErrNoRecord)
			return
		}
		require.Equal(t, strings.TrimSuffix(cmp.Or(text, header), "\n")+"\n", string(r.encode()))
		_, _ = r.start("new", "host", true)
		again, err := parse(r.encode())
		require.NoError(t, err)
		require.Equal(t, r, again)
	})
}
