package ratelimit

import (
	"math"
	"sync"
	"time"
)

// Limit specifies the refill rate and capacity of a TokenBucket. Both must be positive.
type Limit struct {
	PerSecond float64
	Burst     float64
}

// RefillTime returns how long it takes to refill n tokens, or 0 if n is not positive.
func (l Limit) RefillTime(n float64) time.Duration {
	return time.Duration(math.Round(max(n, 0) / l.PerSecond * float64(time.Second)))
}

// TokenBucket is a rate limiter that allows bursts. The Limit is passed to each call, so it can change
// at any time. The zero value is a full bucket. It is safe for concurrent use.
type TokenBucket struct {
	mu          sync.Mutex
	initialized bool
	// tokens is the balance as of the last update. It is negative if the bucket is overdrawn.
	tokens    float64
	updatedAt time.Time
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

// Take consumes n tokens, even if that overdraws the bucket, and returns the time until the balance is
// back to zero. A negative n refunds tokens.
func (b *TokenBucket) Take(l Limit, n float64, now time.Time) (wait time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.refill(l, now)
	b.tokens -= n
	return l.RefillTime(-b.tokens)
}

// Tokens returns the current balance, which is negative if the bucket is overdrawn.
func (b *TokenBucket) Tokens(l Limit, now time.Time) float64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.refill(l, now)
	return b.tokens
}

// IsFull reports whether the bucket is full. Its owner may then drop it, because a new one would behave the same.
func (b *TokenBucket) IsFull(l Limit, now time.Time) bool { return b.Tokens(l, now) >= l.Burst }

// IsOverdrawn reports whether the bucket was in debt when it was last used. Dropping it would let a
// client clear the debt by reconnecting.
func (b *TokenBucket) IsOverdrawn() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.tokens < 0
}

func (b *TokenBucket) refill(l Limit, now time.Time) {
	if !b.initialized {
		b.initialized = true
		b.tokens, b.updatedAt = l.Burst, now
	}
	if elapsed := now.Sub(b.updatedAt); elapsed > 0 { // concurrent callers may arrive out of order
		b.tokens += elapsed.Seconds() * l.PerSecond
		b.updatedAt = now
	}
	b.tokens = min(b.tokens, l.Burst)
}
