package logtime

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"pgregory.net/rapid"
)

const second = Time(time.Second)

func TestDeadlinesSaturate(t *testing.T) {
	assert.Equal(t, 12*second, Add(2*second, 10*time.Second))
	assert.Equal(t, MaxTime, Add(MaxTime-1, time.Second))
	assert.Equal(t, MaxTime, Add(MaxTime, 0))
}

func TestPassed(t *testing.T) {
	assert.False(t, HasPassed(0, 5*second), "no deadline never passes")
	assert.False(t, HasPassed(5*second, 5*second-1))
	assert.True(t, HasPassed(5*second, 5*second), "a deadline takes effect at its time")
	assert.Equal(t, 3*time.Second, (5 * second).Sub(2*second))
}

// MinGrace must return the smallest value that satisfies grace*(1+r) >= 2r*TTL in exact arithmetic.
func TestProp_MinGraceIsSmallestSafeValue(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		ttl := rapid.Int64Range(int64(time.Second), int64(24*time.Hour)).Draw(t, "ttl")
		fits := func(grace int64) bool { return grace*(DriftDivisor+1) >= 2*ttl }
		g := int64(MinGrace(time.Duration(ttl)))
		assert.True(t, fits(g))
		assert.False(t, fits(g-1))
		assert.Less(t, g, ttl*2/5, "the default of clients")
	})
}
