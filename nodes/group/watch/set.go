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

// SendFunc delivers a frame to a watcher that does not use a transport stream. It must return when ctx is
// canceled, which happens after WriteTimeout.
type SendFunc func(ctx context.Context, frame *lockstepv1.WatchFrame) error

// CheckWatchSet validates the fields that apply to a whole WatchSet. Individual watches are validated when
// they start, and fail independently.
func CheckWatchSet(set *lockstepv1.WatchSet) error {
	switch {
	case len(set.GetWatches()) == 0:
		return errors.New(`watches is empty: specify at least one watch, for example {"watches": [{"prefix": "/"}]}`)
	case freshnessCheckInterval(set) < minFreshnessInterval:
		return fmt.Errorf("invalid confirmIntervalMs %d: must be 0 or at least %d",
			set.GetConfirmIntervalMs(), minFreshnessInterval.Milliseconds())
	case len(set.GetStreamId()) > maxStreamIDBytes:
		return fmt.Errorf("streamId is too long (%d bytes, maximum %d)", len(set.GetStreamId()), maxStreamIDBytes)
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

// ServeWatchSet is like Serve for a fixed set of watches, which must pass CheckWatchSet. Confirmations are sent
// periodically, since the watcher cannot request them. It returns nil once all watches have ended.
// It returns an error if send fails, ctx is canceled or the stream is replaced.
func (h *Hub) ServeWatchSet(ctx context.Context, deps Deps, set *lockstepv1.WatchSet, send SendFunc) error {
	dst := &sendFuncStream{send: send, clock: deps.Clock, openWatchCount: len(set.GetWatches())}
	dst.ctx, dst.cancel = context.WithCancelCause(ctx)
	interval := freshnessCheckInterval(set)
	due := deps.Clock.NewTicker(interval)
	defer due.Stop()
	p := newEventPump(h, deps, dst)
	p.initialWatches = set.GetWatches()
	// maxAge lets many streams share one check
	p.freshnessCheck = freshnessCheck{pendingRequests: 1, nextCheckCh: due.Chan(), maxAge: interval / 4}
	if id := set.GetStreamId(); id != "" {
		unregister := h.registerNamedStream(streamKey{deps.Principal, id}, &namedStream{&p.watchCounter, dst.cancel})
		defer unregister()
	}
	p.run(dst.ctx, nil /* requests */)
	if dst.openWatchCount == 0 {
		return nil
	}
	return context.Cause(dst.ctx)
}

type streamKey struct{ principal, id string }

// namedStream is a stream with a client-chosen ID. Opening another stream with the same ID closes it.
type namedStream struct {
	watchCounter *streamWatchCounter
	cancel       context.CancelCauseFunc
}

// registerNamedStream registers a stream and closes any previous stream with the same key. The old stream stops
// counting toward the quota immediately, because it may be blocked writing to a dead connection.
func (h *Hub) registerNamedStream(key streamKey, s *namedStream) (unregister func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if old := h.namedStreams[key]; old != nil {
		old.cancel(errStreamReplaced)
		h.releaseWatchCountLocked(old.watchCounter)
	}
	h.namedStreams[key] = s
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		if h.namedStreams[key] == s {
			delete(h.namedStreams, key)
		}
	}
}

type sendFuncStream struct {
	ctx           context.Context
	cancel        context.CancelCauseFunc
	send          SendFunc
	clock         clockwork.Clock
	writeDeadline time.Time
	// openWatchCount is the number of watches for which no WatchEnded frame has been sent yet.
	openWatchCount int
}

// Write implements io.Writer. data must contain whole frames.
func (s *sendFuncStream) Write(data []byte) (int, error) {
	ctx, cancel := clockwork.WithDeadline(s.ctx, s.clock, s.writeDeadline)
	defer cancel()
	frames := transport.NewFrameReader(bytes.NewReader(data), transport.MaxFrameSize)
	for f := new(lockstepv1.WatchFrame); s.ctx.Err() == nil && transport.ReadMessage(frames, f) == nil; f = new(lockstepv1.WatchFrame) {
		ends := f.GetEnded() != nil
		err := s.send(ctx, f)
		if err == nil && ends {
			s.openWatchCount--
		}
		if err != nil || s.openWatchCount == 0 {
			s.cancel(err)
		}
	}
	return len(data), s.ctx.Err()
}

func (s *sendFuncStream) SetWriteDeadline(t time.Time) error {
	s.writeDeadline = t
	return nil
}

func (s *sendFuncStream) CloseWrite() error { return nil }

// Reset is called when event delivery stops. The context should already be canceled by then, so any
// other case is reported as an internal error.
func (s *sendFuncStream) Reset() { s.cancel(errInternal) }
