package validity_test

import (
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"

	"lockstep/client/validity"
)

var baseReading = validity.ClockReading{Mono: time.Unix(1_000_000, 0), Boot: time.Hour, Wall: time.Unix(2_000_000_000, 0)}

// readingAfter returns baseReading with each clock advanced by the given time.
func readingAfter(mono, boot, wall time.Duration) validity.ClockReading {
	return validity.ClockReading{Mono: baseReading.Mono.Add(mono), Boot: baseReading.Boot + boot, Wall: baseReading.Wall.Add(wall)}
}

func TestRemaining(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		now  validity.ClockReading
		want time.Duration
	}{
		"at the start":                     {readingAfter(0, 0, 0), 6 * s},
		"all clocks agree":                 {readingAfter(2*s, 2*s, 2*s), 4 * s},
		"a nanosecond before the end":      {readingAfter(6*s-1, 6*s-1, 6*s-1), 1},
		"at the end":                       {readingAfter(6*s, 6*s, 6*s), 0},
		"long after":                       {readingAfter(time.Hour, time.Hour, time.Hour), 0},
		"suspended meanwhile":              {readingAfter(1*s, 5*s, 5*s), 1 * s},
		"suspended past the end":           {readingAfter(1*s, 7*s, 7*s), 0},
		"wall jumped forward":              {readingAfter(1*s, 1*s, 3*s), 3 * s},
		"wall jumped forward past the end": {readingAfter(1*s, 1*s, time.Hour), 0},
		"wall jumped back":                 {readingAfter(2*s, 2*s, -time.Hour), 4 * s},
		"suspended, wall set back":         {readingAfter(1*s, 5*s, -time.Hour), 1 * s},
	} {
		t.Run(name, func(t *testing.T) {
			span := validity.NewSpan(baseReading, 6*s)
			assert.Equal(t, c.want, span.Remaining(c.now))
		})
	}
}

func TestExpiredSpanStaysExpired(t *testing.T) {
	span := validity.NewSpan(baseReading, 6*time.Second)
	assert.Zero(t, span.Remaining(readingAfter(time.Second, time.Second, time.Hour)), "the wall clock jumped forward")
	assert.Zero(t, span.Remaining(readingAfter(2*time.Second, 2*time.Second, 2*time.Second)), "and back")
}

func TestZeroSpanIsNeverValid(t *testing.T) {
	var none validity.Span
	assert.Zero(t, none.Remaining(baseReading))
	empty := validity.NewSpan(baseReading, 0)
	assert.Zero(t, empty.Remaining(baseReading))
	negative := validity.NewSpan(baseReading, -time.Second)
	assert.Zero(t, negative.Remaining(baseReading))
}

func TestElapsedDetectsWallClockJump(t *testing.T) {
	start := validity.ClockReading{Mono: baseReading.Mono, Boot: baseReading.Boot, Wall: clockwork.NewRealClock().Now()}
	// Simulate a forward wall clock jump, which a monotonic reading would hide.
	jumped := start
	jumped.Wall = time.Unix(0, start.Wall.Add(time.Hour).UnixNano())
	assert.InDelta(t, time.Hour, start.Elapsed(jumped), float64(time.Second))
}

func TestLaterSpan(t *testing.T) {
	short, long := validity.NewSpan(baseReading, time.Second), validity.NewSpan(baseReading, time.Minute)
	now := readingAfter(0, 0, 0)
	for name, got := range map[string]validity.Span{
		"longer first":  validity.LaterSpan(long, short, now),
		"longer second": validity.LaterSpan(short, long, now),
	} {
		t.Run(name, func(t *testing.T) { assert.Equal(t, time.Minute, got.Remaining(now)) })
	}
}

func TestMinGrace(t *testing.T) {
	for ttl, want := range map[time.Duration]time.Duration{
		0:                       0,
		101 * time.Second:       2 * time.Second,
		101*time.Second + 1:     2*time.Second + 1,
		10 * time.Second:        198019802,
		24 * time.Hour:          1710891089109,
		1<<63 - 1:               182641030432767838,
		3 * time.Second:         59405941,
		100 * time.Microsecond:  1981,
		202 * time.Nanosecond:   4,
		101 * time.Nanosecond:   2,
		time.Nanosecond:         1,
		2020 * time.Millisecond: 40 * time.Millisecond,
	} {
		t.Run(ttl.String(), func(t *testing.T) { assert.Equal(t, want, validity.MinGrace(ttl)) })
	}
}
