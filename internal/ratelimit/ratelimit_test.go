package ratelimit

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestTokenBucket(t *testing.T) {
	var b TokenBucket
	l, now := Limit{PerSecond: 10, Burst: 20}, time.Time{}
	assert.False(t, b.Allow(l, 21, now))
	assert.True(t, b.Allow(l, 20, now), "it starts full, and a rejection takes nothing")
	assert.Equal(t, 5*time.Second, b.Take(l, 50, now), "a debt may exceed the burst")
	assert.Equal(t, 4*time.Second, b.Take(l, -10, now), "a refund")
	for _, after := range []time.Duration{time.Second, 0, time.Second} {
		assert.Equal(t, 3*time.Second, b.Take(l, 0, now.Add(after)), "no time counts twice")
	}
	assert.False(t, b.IsFull(l, now.Add(5*time.Second)))
	assert.True(t, b.IsFull(l, now.Add(6*time.Second)))
	now = now.Add(time.Hour)
	assert.Zero(t, b.Take(l, -100, now))
	assert.Equal(t, l.Burst, b.Tokens(l, now), "neither time nor a refund overfills it")
}

func TestThrottlePausesAfterEachSlice(t *testing.T) {
	var pauses []time.Duration
	now := time.Unix(1000, 0)
	throttle := CPUThrottle{TimeSlice: 10, MaxPause: 50, Now: func() time.Time { return now }, Sleep: func(d time.Duration) {
		pauses = append(pauses, d)
		now = now.Add(d)
	}}
	for _, work := range []time.Duration{0, 5, 5, 9, 3, 1000, 9} {
		now = now.Add(work)
		throttle.Yield()
	}
	assert.Equal(t, []time.Duration{20, 24, 50}, pauses)
}
