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

// Send passes a frame on to a watcher without a stream. It must return when ctx ends, which it does after WriteTimeout.
type Send func(ctx context.Context, frame *lockstepv1.WatchFrame) error

// CheckSet validates a set as a whole. An invalid watch in it only ends that watch.
func CheckSet(set *lockstepv1.WatchSet) error {
	switch {
	case len(set.GetWatches()) == 0:
		return errors.New(`watches is empty: send at least one, such as {"watches": [{"prefix": "/"}]}`)
	case confirmInterval(set) < minConfirmInterval:
		return fmt.Errorf("confirmMs is %d: want 0, or at least %d", set.GetConfirmMs(), minConfirmInterval.Milliseconds())
	case len(set.GetStreamId()) > maxStreamID:
		return fmt.Errorf("streamId has %d bytes: at most %d are allowed", len(set.GetStreamId()), maxStreamID)
	}
	seen := make(map[uint64]bool)
	for _, start := range set.GetWatches() {
		if seen[start.GetWatch()] {
			return fmt.Errorf("two watches have the ID %d: give each its own number in `watch`", start.GetWatch())
		}
		seen[start.GetWatch()] = true
	}
	return nil
}

// Watch serves a fixed set of watches like Serve, with the same checks. The set must pass CheckSet.
// Such a watcher cannot ask for confirmations, so it gets them periodically. Watch returns nil after it
// has sent the frame that ends the last watch, and otherwise the error of send, the cause of ctx, or an
// error that says that the stream was replaced.
func (h *Hub) Watch(ctx context.Context, deps Deps, set *lockstepv1.WatchSet, send Send) error {
	dst := &sender{send: send, clock: deps.Clock, open: len(set.GetWatches())}
	dst.ctx, dst.end = context.WithCancelCause(ctx)
	interval := confirmInterval(set)
	due := deps.Clock.NewTicker(interval)
	defer due.Stop()
	p := newPump(h, deps, dst)
	p.initial = set.GetWatches()
	p.confirmation = confirmation{owed: 1, due: due.Chan(), maxAge: interval / 4} // so thousands of streams share a few proofs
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

// namedStream is a stream that its client can replace.
type namedStream struct {
	usage *usage
	end   context.CancelCauseFunc
}

// replace registers a stream and ends the previous one with its key. That stream stops counting toward
// the quota immediately, because it may be blocked in a write to a dead connection.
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

// sender is the Stream of a watcher without one.
type sender struct {
	ctx      context.Context
	end      context.CancelCauseFunc
	send     Send
	clock    clockwork.Clock
	deadline time.Time
	// open counts the watches whose last frame has not been sent.
	open int
}

// Write takes whole frames.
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

// Reset is the pump's last call. Only a bug lets it stop before ctx has ended.
func (s *sender) Reset() { s.end(errBug) }
