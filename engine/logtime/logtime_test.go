package logtime

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"pgregory.net/rapid"
)

const s = Time(time.Second)

func TestDeadlinesSaturate(t *testing.T) {
	assert.Equal(t, 12*s, Add(2*s, 10*time.Second))
	assert.Equal(t, End, Add(End-1, time.Second))
	assert.Equal(t, End, Add(End, 0))
}

func TestPassed(t *testing.T) {
	assert.False(t, Passed(0, 5*s), "no deadline never passes")
	assert.False(t, Passed(5*s, 5*s-1))
	assert.True(t, Passed(5*s, 5*s), "a deadline takes effect at its time")
	assert.Equal(t, 3*time.Second, (5 * s).Sub(2*s))
}

// Checks the formula in exact arithmetic: grace (1+r) >= 2r TTL.
func TestProp_MinGraceIsTheSmallestThatFits(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		ttl := rapid.Int64Range(int64(time.Second), int64(24*time.Hour)).Draw(t, "ttl")
		fits := func(grace int64) bool { return grace*(Rate+1) >= 2*ttl }
		g := int64(MinGrace(time.Duration(ttl)))
		assert.True(t, fits(g))
		assert.False(t, fits(g-1))
		assert.Less(t, g, ttl*2/5, "the default of clients")
	})
}

func TestTakeoverWait(t *testing.T) {
	const ttl = 10 * time.Second
	for _, c := range []struct {
		name        string
		from        Time
		leaderships []Time
		complete    bool
		want        Time
	}{
		{"a TTL after the take-over", 100 * s, []Time{50 * s}, true, 110 * s},
		{"restarted by a new leadership", 100 * s, []Time{50 * s, 105 * s}, true, 115 * s},
		{"restarted again and again", 100 * s, []Time{105 * s, 114 * s, 120 * s}, true, 130 * s},
		{"not restarted once it has ended", 100 * s, []Time{50 * s, 110 * s}, true, 110 * s},
		{"not restarted after a gap", 100 * s, []Time{105 * s, 115 * s}, true, 115 * s},
		{"older leaderships do not matter", 100 * s, []Time{95 * s, 100 * s}, true, 110 * s},
		{"forgotten leaderships may have carried it on", 100 * s, []Time{150 * s, 155 * s}, false, 165 * s},
		{"but not over a gap", 100 * s, []Time{150 * s, 160 * s}, false, 160 * s},
		{"forgotten before the take-over", 100 * s, []Time{90 * s, 105 * s}, false, 115 * s},
		{"no leadership yet", 100 * s, nil, true, 110 * s},
	} {
		t.Run(c.name, func(t *testing.T) {
			assert.Equal(t, c.want, TakeoverWait(c.from, ttl, c.leaderships, c.complete))
		})
	}
}

// Forgetting leaderships may only lengthen a takeover wait.
func TestProp_ForgottenLeadershipsNeverShortenAnTakeoverWait(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var begins []Time
		now := Time(1)
		for range rapid.IntRange(0, 12).Draw(t, "leaderships") {
			now += Time(rapid.Int64Range(0, int64(12*s)).Draw(t, "gap"))
			begins = append(begins, now)
		}
		from := Time(rapid.Int64Range(1, int64(100*s)).Draw(t, "from"))
		keep := rapid.IntRange(0, len(begins)).Draw(t, "keep")
		exact := TakeoverWait(from, 10*time.Second, begins, true)
		kept := begins[len(begins)-keep:]
		if keep == 0 && len(begins) > 0 {
			return // an engine that has seen a leadership remembers at least one
		}
		assert.GreaterOrEqual(t, TakeoverWait(from, 10*time.Second, kept, keep == len(begins)), exact)
	})
}
