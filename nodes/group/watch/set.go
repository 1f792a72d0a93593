package watch

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jonboulle/clockwork"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/transport"
)

// Send delivers a frame to a watcher that does not use a transport stream. It must return when ctx is
// canceled, which happens after WriteTimeout.
type Send func(ctx context.Context, frame *lockstepv1.WatchFrame) error

// CheckSet validates the fields that apply to a whole WatchSet. Individual watches are validated when
// they start, and fail independently.
func CheckSet(set *lockstepv1.WatchSet) error {
	switch {
	case len(set.GetWatches()) == 0:
		return errors.New(`watches is empty: specify at least one watch, for example {"watches": [{"prefix": "/"}]}`)
	case confirmInterval(set) < minConfirmInterval:
		return fmt.Errorf("invalid confirmIntervalMs %d: must be 0 or at least %d", set.GetConfirmIntervalMs(), minConfirmInterval.Milliseconds())
	case len(set.GetStreamId()) > maxStreamID:
		return fmt.Errorf("streamId is too long (%d bytes, maximum %d)", len(set.GetStreamId()), maxStreamID)
	}
	seen := make(map[uint64]bool)
	for _, start := range set.GetWatches() {
		if seen[start.GetWatch()] {
			return fmt.Errorf("duplicate watch ID %d: the `watch` field must be unique", start.GetWatch())
		}
		seen[start.GetWatch()] = true
	}
	return nil
}

// Watch is like Serve for a fixed set of watches, which must pass CheckSet. Confirmations are sent
// periodically, since the watcher cannot request them. Watch returns nil once all watches have ended.
// It returns an error if send fails, ctx is canceled or the stream is replaced.
func (h *Hub) Watch(ctx context.Context, deps Deps, set *lockstepv1.WatchSet, send Send) error {
	dst := &sender{send: send, clock: deps.Clock, open: len(set.GetWatches())}
	dst.ctx, dst.end = context.WithCancelCause(ctx)
	interval := confirmInterval(set)
	due := deps.Clock.NewTicker(interval)
	defer due.Stop()
	p := newPump(h, deps, dst)
	p.initial = set.GetWatches()
	p.confirmation = confirmation{owed: 1, due: due.Chan(), maxAge: interval / 4} // maxAge lets many streams share one check
	if id := set.GetStreamId(); id != "" {
		forget := h.replace(streamKey{deps.Principal, id}, &namedStream{&p.usage, dst.end})
		defer forget()
	}
	p.run(dst.ctx, nil /* orders */)
	if dst.open == 0 {
		return nil
	}
	return context.Cause(dst.ctx)
}

type streamKey struct{ principal, id string }

// namedStream is a stream with a client-chosen ID. Opening another stream with the same ID closes it.
type namedStream struct {
	usage *usage
	end   context.CancelCauseFunc
}

// replace registers a stream and closes any previous stream with the same key. The old stream stops
// counting toward the quota immediately, because it may be blocked writing to a dead connection.
func (h *Hub) replace(key streamKey, s *namedStream) (forget func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if old := h.named[key]; old != nil {
		old.end(errReplaced)
		h.releaseLocked(old.usage)
	}
	h.named[key] = s
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		if h.named[key] == s {
			delete(h.named, key)
		}
	}
}

// sender adapts a Send function to the Stream interface.
type sender struct {
	ctx      context.Context
	end      context.CancelCauseFunc
	send     Send
	clock    clockwork.Clock
	deadline time.Time
	// open is the number of watches for which no WatchEnded frame has been sent yet.
	open int
}

// Write implements io.Writer. data must contain whole frames.
func (s *sender) Write(data []byte) (int, error) {
	ctx, cancel := clockwork.WithDeadline(s.ctx, s.clock, s.deadline)
	defer cancel()
	frames := transport.NewFrameReader(bytes.NewReader(data), transport.MaxFrame)
	for f := new(lockstepv1.WatchFrame); s.ctx.Err() == nil && transport.ReadMessage(frames, f) == nil; f = new(lockstepv1.WatchFrame) {
		ends := f.GetEnded() != nil
		err := s.send(ctx, f)
		if err == nil && ends {
			s.open--
		}
		if err != nil || s.open == 0 {
			s.end(err)
		}
	}
	return len(data), s.ctx.Err()
}

func (s *sender) SetWriteDeadline(t time.Time) error {
	s.deadline = t
	return nil
}

func (s *sender) CloseWrite() error { return nil }

// Reset is called when event delivery stops. The context should already be canceled by then, so any
// other case is reported as an internal error.
func (s *sender) Reset() { s.end(errBug) }
