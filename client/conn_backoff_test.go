package client

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"pgregory.net/rapid"
)

func TestBackoffGrowsToMaximum(t *testing.T) {
	most := func(n int64) int64 { return n - 1 }
	for name, c := range map[string]struct {
		n    int
		want time.Duration
	}{
		"first":            {0, 20 * time.Millisecond},
		"second":           {1, 40 * time.Millisecond},
		"sixth":            {5, 640 * time.Millisecond},
		"at the ceiling":   {7, 2 * time.Second},
		"beyond":           {30, 2 * time.Second},
		"absurdly far":     {1000, 2 * time.Second},
		"where it shifts":  {62, 2 * time.Second},
		"just below there": {61, 2 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			assert.Equal(t, c.want, jitteredBackoff(c.n, 20*time.Millisecond, 2*time.Second, most))
		})
	}
}

func TestProp_BackoffIsWithinLimits(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		lowest := time.Duration(rapid.Int64Range(1, int64(time.Hour)).Draw(t, "lowest"))
		highest := time.Duration(rapid.Int64Range(int64(lowest), int64(24*time.Hour)).Draw(t, "highest"))
		rng := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 0))
		got := jitteredBackoff(rapid.IntRange(0, 200).Draw(t, "n"), lowest, highest, rng.Int64N)
		if got < 0 || got > highest {
			t.Fatalf("pause %v is outside the range 0 to %v", got, highest)
		}
	})
}

func TestRandomFillCoversEveryByte(t *testing.T) {
	for n := range 20 {
		d := lockedRand{source: rand.New(rand.NewPCG(1, 2))}
		seen := make([]byte, n)
		for range 64 {
			b := make([]byte, n)
			d.fillBytes(b)
			for i := range b {
				seen[i] |= b[i]
			}
		}
		for i := range seen {
			assert.Equal(t, byte(0xff), seen[i], "byte %d of %d", i, n)
		}
	}
}
