package sandbox

import (
	"context"
	"log/slog"
)

// WrapLogHandler wraps h so that logging blocks while the process is paused. This is how the simulator pauses
// hashicorp/raft, which uses its own timers but logs before each step. Like a real stopped process, a
// paused leader does not step down until it resumes, even if its lease expires.
func (s *Sandbox) WrapLogHandler(h slog.Handler) slog.Handler { return &gatedLogHandler{s, h} }

type gatedLogHandler struct {
	sandbox *Sandbox
	slog.Handler
}

var _ slog.Handler = (*gatedLogHandler)(nil)

// Enabled implements slog.Handler. It blocks while the process is paused, even for disabled levels.
func (h *gatedLogHandler) Enabled(ctx context.Context, level slog.Level) bool {
	h.sandbox.WaitIfPaused()
	return h.Handler.Enabled(ctx, level)
}

// Handle implements slog.Handler.
func (h *gatedLogHandler) Handle(ctx context.Context, r slog.Record) error {
	h.sandbox.WaitIfPaused()
	return h.Handler.Handle(ctx, r)
}

// WithAttrs implements slog.Handler.
func (h *gatedLogHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &gatedLogHandler{h.sandbox, h.Handler.WithAttrs(attrs)}
}

// WithGroup implements slog.Handler.
func (h *gatedLogHandler) WithGroup(name string) slog.Handler {
	return &gatedLogHandler{h.sandbox, h.Handler.WithGroup(name)}
}
