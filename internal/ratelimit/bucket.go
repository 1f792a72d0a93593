package ratelimit

import (
	"math"
	"sync"
	"time"
)

// Limit is the refill rate and the capacity of a TokenBucket. Both must be positive.
type Limit struct {
	PerSecond float64
	Burst     float64
}

// TimeFor returns how long it takes to refill n tokens, or 0 if n is not positive.
func (l Limit) TimeFor(n float64) time.Duration {
	return time.Duration(math.Round(max(n, 0) / l.PerSecond * float64(time.Second)))
}

// TokenBucket limits a rate, and allows a burst. Each call passes the Limit, so it may change at any time.
// The zero value is a full bucket. A TokenBucket is safe for concurrent use.
type TokenBucket struct {
	mu      sync.Mutex
	started bool
	// tokens is the balance at the time updated. It is negative for a debt.
	tokens  float64
	updated time.Time
}

// Allow takes n tokens if the bucket has them, and reports whether it did.
func (b *TokenBucket) Allow(l Limit, n float64, now time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.refill(l, now)
	if b.tokens < n {
		return false
	}
	b.tokens -= n
	return true
}

// Take takes n tokens, even if that leaves a debt. A negative n is a refund. Take returns the time until the bucket is out of debt.
func (b *TokenBucket) Take(l Limit, n float64, now time.Time) (wait time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.refill(l, now)
	b.tokens -= n
	return l.TimeFor(-b.tokens)
}

// Tokens returns the balance, which is negative for a debt.
func (b *TokenBucket) Tokens(l Limit, now time.Time) float64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.refill(l, now)
	return b.tokens
}

// Full reports whether the bucket is full. Its owner may then drop it, because a new one would behave the same.
func (b *TokenBucket) Full(l Limit, now time.Time) bool { return b.Tokens(l, now) >= l.Burst }

// Overdrawn reports whether the bucket was in debt when it was last used. Dropping it would let a
// client clear the debt by reconnecting.
func (b *TokenBucket) Overdrawn() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.tokens < 0
}

func (b *TokenBucket) refill(l Limit, now time.Time) {
	if !b.started {
		b.started = true
		b.tokens, b.updated = l.Burst, now
	}
	if elapsed := now.Sub(b.updated); elapsed > 0 { // concurrent callers may arrive out of order
		b.tokens += elapsed.Seconds() * l.PerSecond
		b.updated = now
	}
	b.tokens = min(b.tokens, l.Burst)
}
