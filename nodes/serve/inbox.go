package serve

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/peers"
	"lockstep/transport"
)

// inbox is the outlet of a caller without a stream. It passes each answer to the call of Handle that waits for it, and keeps
// events for Next.
type inbox struct {
	peer transport.Peer
	// ctx ends with the caller.
	ctx    context.Context
	cancel context.CancelCauseFunc
	// turn holds an element while a goroutine submits a request. It is not a mutex because callers may give up.
	turn chan struct{}
	// arrived holds one signal: there may be events.
	arrived chan struct{}
	// held is told by how many bytes the events grow or shrink.
	held func(change int)
	// deaf is set if events are dropped.
	deaf bool

	mu      sync.Mutex
	last    uint64
	waiting map[uint64]*awaited
	events  []*lockstepv1.SessionEvents
	bytes   int
}

// awaited is a request whose answer Handle waits for. answered holds a signal when that is there.
type awaited struct {
	request  *lockstepv1.ClientFrame
	answer   *lockstepv1.NodeFrame
	answered chan struct{}
}

var (
	_ outlet       = (*inbox)(nil)
	_ peers.Client = (*inbox)(nil)
)

func newInbox(peer transport.Peer) *inbox {
	in := &inbox{peer: peer, turn: make(chan struct{}, 1), arrived: make(chan struct{}, 1), waiting: map[uint64]*awaited{}}
	in.ctx, in.cancel = context.WithCancelCause(context.Background())
	return in
}

// expect gives a request its ID. collect must follow.
func (in *inbox) expect(request *lockstepv1.ClientFrame) *awaited {
	a := &awaited{answered: make(chan struct{}, 1)}
	in.mu.Lock()
	defer in.mu.Unlock()
	in.last++
	a.request = &lockstepv1.ClientFrame{Id: in.last, Body: request.GetBody()}
	in.waiting[in.last] = a
	return a
}

// collect returns the answer to a request, or nil. An answer that comes later is dropped.
func (in *inbox) collect(a *awaited) *lockstepv1.NodeFrame {
	in.mu.Lock()
	defer in.mu.Unlock()
	delete(in.waiting, a.request.GetId())
	return a.answer
}

// awaitTurn reports whether the caller has got the turn before ctx has ended.
func (in *inbox) awaitTurn(ctx context.Context) bool {
	select {
	case in.turn <- struct{}{}: // cheaper without a second case
		return true
	default:
	}
	select {
	case in.turn <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

// TryEnqueueMessage implements outlet.
func (in *inbox) TryEnqueueMessage(frame proto.Message) error {
	f := frame.(*lockstepv1.NodeFrame)
	in.mu.Lock()
	defer in.mu.Unlock()
	if err := in.Err(); err != nil {
		return err
	}
	if a := in.waiting[f.GetId()]; a != nil && a.answer == nil {
		a.answer = f
		a.answered <- struct{}{}
	}
	events := f.GetSessionEvents()
	if events == nil || in.deaf {
		return nil
	}
	if in.bytes >= answerBytes {
		return transport.ErrFull
	}
	in.events = append(in.events, events)
	in.grow(proto.Size(events))
	select {
	case in.arrived <- struct{}{}:
	default:
	}
	return nil
}

// TryEnqueue implements outlet.
func (in *inbox) TryEnqueue(payload []byte) error {
	f := new(lockstepv1.NodeFrame)
	if err := transport.DecodeMessage(payload, f); err != nil {
		return err
	}
	return in.TryEnqueueMessage(f)
}

// take returns the oldest events, or nil.
func (in *inbox) take() *lockstepv1.SessionEvents {
	in.mu.Lock()
	defer in.mu.Unlock()
	if len(in.events) == 0 || in.Err() != nil {
		return nil
	}
	events := in.events[0]
	in.events[0], in.events = nil, in.events[1:]
	in.grow(-proto.Size(events))
	return events
}

// drop drops the events of a caller that has ended.
func (in *inbox) drop() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.events = nil
	in.grow(-in.bytes)
}

func (in *inbox) grow(bytes int) {
	in.bytes += bytes
	in.held(bytes)
}

// Pending implements outlet.
func (in *inbox) Pending() int {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.bytes
}

// Err implements outlet.
func (in *inbox) Err() error { return context.Cause(in.ctx) }

func (in *inbox) end(why error) { in.cancel(fmt.Errorf("%w: %w", ErrEnded, why)) }

// Peer implements peers.Client.
func (in *inbox) Peer() transport.Peer { return in.peer }

// Close implements peers.Client.
func (in *inbox) Close(why string) error {
	in.end(errors.New(why))
	return nil
}
