package main

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"lockstep/internal/ratelimit"
)

const (
	// Each message may be logged logBurstLimit times in a burst, then once per logRefillInterval.
	logBurstLimit     = 50
	logRefillInterval = time.Second
	// maxTrackedLogMessages is the maximum number of distinct messages that have their own rate limit. Any
	// additional messages share a single limit.
	maxTrackedLogMessages = 1000
)

// rateLimitedLogHandler rate limits log messages, because clients and unauthenticated peers can
// trigger some of them at will. The next line logged includes the number of suppressed repeats.
// Debug messages are not limited.
type rateLimitedLogHandler struct {
	slog.Handler
	limiter *logRateLimiter
}

type logRateLimiter struct {
	now func() time.Time

	mu               sync.Mutex
	bucketsByMessage map[string]*logTokenBucket
}

type logTokenBucket struct {
	ratelimit.TokenBucket
	suppressedCount int
}

func newRateLimitedLogHandler(h slog.Handler, now func() time.Time) slog.Handler {
	return &rateLimitedLogHandler{h, &logRateLimiter{now: now, bucketsByMessage: map[string]*logTokenBucket{}}}
}

// allow reports whether message may be logged, and how many repeats were suppressed since it was last logged.
func (l *logRateLimiter) allow(message string) (omitted int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	b := l.bucketsByMessage[message]
	if b == nil && len(l.bucketsByMessage) >= maxTrackedLogMessages {
		message = ""
		b = l.bucketsByMessage[message]
	}
	if b == nil {
		b = new(logTokenBucket)
		l.bucketsByMessage[message] = b
	}
	if !b.Allow(ratelimit.Limit{PerSecond: 1 / logRefillInterval.Seconds(), Burst: logBurstLimit}, 1, l.now()) {
		b.suppressedCount++
		return 0, false
	}
	omitted, b.suppressedCount = b.suppressedCount, 0
	return omitted, true
}

// Handle implements slog.Handler.
func (h *rateLimitedLogHandler) Handle(ctx context.Context, r slog.Record) error {
	if r.Level >= slog.LevelInfo {
		omitted, ok := h.limiter.allow(r.Message)
		if !ok {
			return nil
		}
		if omitted > 0 {
			r = r.Clone()
			r.AddAttrs(slog.Int("omitted", omitted))
		}
	}
	return h.Handler.Handle(ctx, r)
}

// WithAttrs implements slog.Handler.
func (h *rateLimitedLogHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &rateLimitedLogHandler{h.Handler.WithAttrs(attrs), h.limiter}
}

// WithGroup implements slog.Handler.
func (h *rateLimitedLogHandler) WithGroup(name string) slog.Handler {
	return &rateLimitedLogHandler{h.Handler.WithGroup(name), h.limiter}
}
