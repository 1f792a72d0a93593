package raftwire

import (
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/jonboulle/clockwork"
)

var _ hclog.Logger = (*raftLogger)(nil)

// raftLogger forwards Raft's logs to slog. It lowers their severity, because most Raft warnings and
// errors are routine, and rate-limits repeated messages.
type raftLogger struct {
	// Logger is a null logger. It provides the methods that Raft does not call.
	hclog.Logger
	target  *slog.Logger
	limiter *logRateLimiter
}

type logRateLimiter struct {
	clock        clockwork.Clock
	mu           sync.Mutex
	lastLoggedAt map[string]time.Time
}

// NewLogger returns a logger for hashicorp's libraries that writes to l.
func NewLogger(l *slog.Logger, clock clockwork.Clock) hclog.Logger {
	return &raftLogger{
		Logger:  hclog.NewNullLogger(),
		target:  l,
		limiter: &logRateLimiter{clock: clock, lastLoggedAt: make(map[string]time.Time)},
	}
}

// allow reports whether a message may be logged again. The map stays small because the library only uses
// constant messages.
func (r *logRateLimiter) allow(text string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.clock.Now()
	if last, ok := r.lastLoggedAt[text]; ok && now.Sub(last) < repeatedLogInterval {
		return false
	}
	r.lastLoggedAt[text] = now
	return true
}

// Trace discards the message.
func (l *raftLogger) Trace(string, ...any) {}

// Debug discards the message.
func (l *raftLogger) Debug(string, ...any) {}

// Info logs the message at debug level.
func (l *raftLogger) Info(text string, args ...any) {
	if l.target.Enabled(nil, slog.LevelDebug) { //nolint:staticcheck // handlers take a nil context
		l.target.Debug(text, formatLazyArgs(args)...)
	}
}

// Warn logs the message at debug level.
func (l *raftLogger) Warn(text string, args ...any) { l.Info(text, args...) }

// Error logs a warning, unless the same message was logged recently.
func (l *raftLogger) Error(text string, args ...any) {
	if l.limiter.allow(text) {
		l.target.Warn(text, formatLazyArgs(args)...)
	}
}

// Log calls the logging method for the given level.
func (l *raftLogger) Log(level hclog.Level, text string, args ...any) {
	switch level {
	case hclog.Error:
		l.Error(text, args...)
	case hclog.Info, hclog.Warn:
		l.Info(text, args...)
	case hclog.NoLevel, hclog.Trace, hclog.Debug, hclog.Off:
	}
}

// With returns a logger that adds the given attributes to every message.
func (l *raftLogger) With(args ...any) hclog.Logger {
	return &raftLogger{Logger: l.Logger, target: l.target.With(formatLazyArgs(args)...), limiter: l.limiter}
}

// Named returns the logger unchanged, because the slog attributes already identify the component.
func (l *raftLogger) Named(string) hclog.Logger { return l }

func formatLazyArgs(args []any) []any {
	for i, arg := range args {
		if f, ok := arg.(hclog.Format); ok && len(f) > 0 {
			args[i] = fmt.Sprintf(fmt.Sprint(f[0]), f[1:]...)
		}
	}
	return args
}
