package validity_test

import (
	"math/big"
	"testing"
	"time"

	"pgregory.net/rapid"

	"lockstep/client/validity"
)

// driftingClock runs at ratePPM parts per million of the true rate.
type driftingClock struct{ offset, ratePPM int64 }

func generateDriftingClock(t *rapid.T, label string) driftingClock {
	return driftingClock{
		offset:  rapid.Int64Range(0, int64(time.Hour)).Draw(t, label+" offset"),
		ratePPM: rapid.Int64Range(1_000_000-validity.MaxDriftPercent*10_000, 1_000_000+validity.MaxDriftPercent*10_000).Draw(t, label+" rate"),
	}
}

// nanosAt returns the clock's reading at an instant of true time, rounded down.
func (c driftingClock) nanosAt(trueTime int64) int64 {
	product := new(big.Int).Mul(big.NewInt(trueTime), big.NewInt(c.ratePPM))
	return c.offset + product.Div(product, big.NewInt(1_000_000)).Int64()
}

// trueTimeAfter returns the first instant of true time at which the clock has advanced by d since from.
func (c driftingClock) trueTimeAfter(from int64, d time.Duration) int64 {
	target := new(big.Int).Mul(big.NewInt(c.nanosAt(from)-c.offset+int64(d)), big.NewInt(1_000_000))
	quotient, rest := target.DivMod(target, big.NewInt(c.ratePPM), new(big.Int))
	if rest.Sign() > 0 {
		quotient.Add(quotient, big.NewInt(1))
	}
	return quotient.Int64()
}

func (c driftingClock) readingAt(trueTime int64) validity.ClockReading {
	now := c.nanosAt(trueTime)
	return validity.ClockReading{Mono: time.Unix(0, now), Boot: time.Duration(now), Wall: time.Unix(0, now)}
}

// heartbeat describes a heartbeat's send time, network delays and delivery, all in true time.
type heartbeat struct {
	sentAt, requestDelay, responseDelay int64
	requestLost, responseLost           bool
}

// Simulate heartbeats with arbitrary delays, losses and permitted clock drift. The client must become
// invalid before the server's deadline, which is measured from receipt.
func TestProp_NeverValidWhenServiceMayExpire(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		ttl := time.Duration(rapid.Int64Range(int64(3*time.Second), int64(24*time.Hour)).Draw(t, "ttl"))
		grace := time.Duration(rapid.Int64Range(int64(validity.MinGrace(ttl)), int64(ttl)-1).Draw(t, "grace"))
		client, server := generateDriftingClock(t, "client"), generateDriftingClock(t, "server")
		length := validity.SessionLength(ttl, grace)

		span := validity.NewSpan(client.readingAt(0), length)
		expiry := server.trueTimeAfter(0, ttl)
		trueTime := int64(0)
		for range rapid.IntRange(0, 20).Draw(t, "beats") {
			trueTime += rapid.Int64Range(0, int64(ttl)).Draw(t, "pause")
			b := heartbeat{
				sentAt:        trueTime,
				requestDelay:  rapid.Int64Range(0, int64(ttl)).Draw(t, "there"),
				responseDelay: rapid.Int64Range(0, int64(2*ttl)).Draw(t, "back"),
				requestLost:   rapid.Bool().Draw(t, "lost"),
				responseLost:  rapid.Bool().Draw(t, "answer lost"),
			}
			arrives := b.sentAt + b.requestDelay
			if b.requestLost || arrives >= expiry {
				continue // never acknowledged
			}
			expiry = max(expiry, server.trueTimeAfter(arrives, ttl))
			if !b.responseLost {
				// Responses can be reordered, so the client keeps the later expiry.
				now := client.readingAt(arrives + b.responseDelay)
				span = validity.LaterSpan(span, validity.NewSpan(client.readingAt(b.sentAt), length), now)
			}
		}
		for _, late := range []int64{0, 1, int64(time.Millisecond), int64(ttl)} {
			// Readings are rounded to the nanosecond; this test ignores that error.
			now := client.readingAt(expiry + 2 + late)
			if left := span.Remaining(now); left > 0 {
				t.Fatalf("ttl %v grace %v: considers valid for another %v when the service expired it %v ago", ttl, grace, left, time.Duration(late))
			}
		}
	})
}

// Check the same property for timed holds, which start on the server some time after the request is sent.
func TestProp_NeverValidPastTheHold(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		hold := time.Duration(rapid.Int64Range(1, int64(24*time.Hour)).Draw(t, "hold"))
		client, server := generateDriftingClock(t, "client"), generateDriftingClock(t, "server")
		sent := rapid.Int64Range(0, int64(time.Hour)).Draw(t, "sent")
		granted := sent + rapid.Int64Range(0, int64(time.Hour)).Draw(t, "delay")

		span := validity.NewSpan(client.readingAt(sent), validity.HoldLength(hold))
		end := server.trueTimeAfter(granted, hold)
		if left := span.Remaining(client.readingAt(end + 2)); left > 0 {
			t.Fatalf("hold %v: considers valid for another %v after its end", hold, left)
		}
	})
}

// TestProp_OtherClocksOnlyShorten checks that a span never lasts longer than it would with only the
// monotonic clock.
func TestProp_OtherClocksOnlyShorten(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		length := time.Duration(rapid.Int64Range(0, int64(time.Hour)).Draw(t, "length"))
		jump := rapid.Int64Range(-int64(time.Hour), int64(time.Hour))
		now := baseReading
		all, monoSpan := validity.NewSpan(baseReading, length), validity.NewSpan(baseReading, length)
		last := length
		for range rapid.IntRange(1, 10).Draw(t, "queries") {
			passed := time.Duration(rapid.Int64Range(0, int64(10*time.Minute)).Draw(t, "passed"))
			suspended := time.Duration(rapid.Int64Range(0, int64(time.Minute)).Draw(t, "suspended"))
			now.Mono = now.Mono.Add(passed)
			now.Boot += passed + suspended
			now.Wall = now.Wall.Add(time.Duration(jump.Draw(t, "jump")))
			left := all.Remaining(now)
			monoOnly := validity.ClockReading{Mono: now.Mono, Boot: baseReading.Boot, Wall: baseReading.Wall}
			if monoLeft := monoSpan.Remaining(monoOnly); left > monoLeft {
				t.Fatalf("considers valid for %v, Mono alone for %v", left, monoLeft)
			}
			if last == 0 && left > 0 {
				t.Fatalf("validity came back for %v", left)
			}
			last = left
		}
	})
}

// TestProp_MinGraceIsTight checks that MinGrace is no longer than necessary. Shortening it by about a
// nanosecond is unsafe under worst-case clock drift.
func TestProp_MinGraceIsTight(t *testing.T) {
	slow := driftingClock{ratePPM: 1_000_000 - validity.MaxDriftPercent*10_000}
	fast := driftingClock{ratePPM: 1_000_000 + validity.MaxDriftPercent*10_000}
	rapid.Check(t, func(t *rapid.T) {
		ttl := time.Duration(rapid.Int64Range(int64(3*time.Second), int64(24*time.Hour)).Draw(t, "ttl"))
		span := validity.NewSpan(slow.readingAt(0), validity.SessionLength(ttl, validity.MinGrace(ttl)-10))
		if span.Remaining(slow.readingAt(fast.trueTimeAfter(0, ttl))) == 0 {
			t.Fatal("a grace 10 ns below the minimum is safe: the minimum is larger than needed")
		}
	})
}
