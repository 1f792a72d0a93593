package sandbox

import (
	"context"
	"log/slog"
)

// Handler wraps a log handler with the gate. The simulation depends on it: hashicorp/raft runs on
// its own timers and logs each step before it acts. A paused leader whose lease has expired
// therefore stays leader until it is resumed, as a stopped process would.
func (g *Sandbox) Handler(h slog.Handler) slog.Handler { return &handler{g, h} }

type handler struct {
	gate *Sandbox
	slog.Handler
}

var _ slog.Handler = (*handler)(nil)

// Enabled implements slog.Handler. Lines below the log level pass the gate, too.
func (h *handler) Enabled(ctx context.Context, level slog.Level) bool {
	h.gate.Pass()
	return h.Handler.Enabled(ctx, level)
}

// Handle implements slog.Handler.
func (h *handler) Handle(ctx context.Context, r slog.Record) error {
	h.gate.Pass()
	return h.Handler.Handle(ctx, r)
}

// WithAttrs implements slog.Handler.
func (h *handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &handler{h.gate, h.Handler.WithAttrs(attrs)}
}

// WithGroup implements slog.Handler.
func (h *handler) WithGroup(name string) slog.Handler {
	return &handler{h.gate, h.Handler.WithGroup(name)}
}
