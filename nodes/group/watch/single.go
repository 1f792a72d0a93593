package watch

import (
	"bytes"
	"context"
	"time"

	"github.com/jonboulle/clockwork"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/transport"
)

// Send passes a frame on to a watcher without a stream. It must return when ctx ends, which it does after WriteTimeout.
type Send func(ctx context.Context, frame *lockstepv1.WatchFrame) error

// Watch serves one watch like Serve, with the same checks. It returns nil after it has sent the frame that ends the watch,
// and otherwise the error of send or the cause of ctx. Such a watcher cannot ask for confirmations, so it gets them periodically.
func (h *Hub) Watch(ctx context.Context, deps Deps, start *lockstepv1.StartWatch, send Send) error {
	dst := &sender{send: send, clock: deps.Clock}
	dst.ctx, dst.end = context.WithCancelCause(ctx)
	orders := make(chan *lockstepv1.WatchRequest, 1)
	orders <- &lockstepv1.WatchRequest{Body: &lockstepv1.WatchRequest_Start{Start: start}}
	interval := max(confirmInterval(start), minConfirmInterval) // the pump rejects a shorter one
	due := deps.Clock.NewTicker(interval)
	defer due.Stop()
	p := newPump(h, deps, dst)
	p.confirmation = confirmation{due: due.Chan(), maxAge: interval / 4} // so thousands of watches share a few proofs
	p.run(dst.ctx, orders)
	if dst.ended {
		return nil
	}
	return context.Cause(dst.ctx)
}

// sender is the Stream of a watcher without one.
type sender struct {
	ctx      context.Context
	end      context.CancelCauseFunc
	send     Send
	clock    clockwork.Clock
	deadline time.Time
	// ended is set when the last frame was sent.
	ended bool
}

// Write takes whole frames.
func (s *sender) Write(data []byte) (int, error) {
	ctx, cancel := clockwork.WithDeadline(s.ctx, s.clock, s.deadline)
	defer cancel()
	frames := transport.NewFrameReader(bytes.NewReader(data), transport.MaxFrame)
	for f := new(lockstepv1.WatchFrame); s.ctx.Err() == nil && transport.ReadMessage(frames, f) == nil; f = new(lockstepv1.WatchFrame) {
		ends := f.GetEnded() != nil
		if err := s.send(ctx, f); err != nil || ends {
			s.ended = err == nil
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
