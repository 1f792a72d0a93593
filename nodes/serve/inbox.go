package serve

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/peers"
	"lockstep/transport"
)

// gatewayInbox is the sink for gateway callers. It delivers each response to the waiting HandleRequest call and
// queues events for NextEvent.
type gatewayInbox struct {
	peer transport.Peer
	// ctx is canceled when the caller is closed.
	ctx    context.Context
	cancel context.CancelCauseFunc
	// submitMutex is held while a goroutine submits a request. It is a channel, not a mutex, so that waiting for it can be canceled.
	submitMutex    chan struct{}
	eventArrivedCh chan struct{}
	// onQueueResize is called with the change in bytes whenever the event queue grows or shrinks.
	onQueueResize func(change int)
	ignoresEvents bool
	// queueTimeout is how long a request can wait to be submitted before it is rejected. Zero means no limit.
	queueTimeout time.Duration

	// mu guards the fields below.
	mu               sync.Mutex
	lastRequestID    uint64
	pendingByID      map[uint64]*pendingGatewayCall
	events           []*lockstepv1.NodeFrame
	queuedEventBytes int
}

// pendingGatewayCall is an in-flight HandleRequest call. respondedCh is signaled once response is set.
type pendingGatewayCall struct {
	request     *lockstepv1.ClientFrame
	response    *lockstepv1.NodeFrame
	respondedCh chan struct{}
}

var (
	_ frameSink        = (*gatewayInbox)(nil)
	_ peers.ClientConn = (*gatewayInbox)(nil)
)

func newGatewayInbox(peer transport.Peer) *gatewayInbox {
	in := &gatewayInbox{
		peer: peer, submitMutex: make(chan struct{}, 1), eventArrivedCh: make(chan struct{}, 1), pendingByID: map[uint64]*pendingGatewayCall{},
	}
	in.ctx, in.cancel = context.WithCancelCause(context.Background())
	return in
}

// registerCall assigns an ID to a request. The caller must call finishCall.
func (b *gatewayInbox) registerCall(request *lockstepv1.ClientFrame) *pendingGatewayCall {
	call := &pendingGatewayCall{respondedCh: make(chan struct{}, 1)}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.lastRequestID++
	call.request = &lockstepv1.ClientFrame{Id: b.lastRequestID, TraceContext: request.GetTraceContext(), Body: request.GetBody()}
	b.pendingByID[b.lastRequestID] = call
	return call
}

// finishCall unregisters a request and returns its response, or nil. Late responses are dropped.
func (b *gatewayInbox) finishCall(call *pendingGatewayCall) *lockstepv1.NodeFrame {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.pendingByID, call.request.GetId())
	return call.response
}

// acquireSubmitMutex acquires submitMutex. It returns false if ctx is canceled first.
func (b *gatewayInbox) acquireSubmitMutex(ctx context.Context) bool {
	select {
	case b.submitMutex <- struct{}{}: // fast path: a single-case select is cheaper
		return true
	default:
	}
	select {
	case b.submitMutex <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

// TryEnqueueMessage implements sink.
func (b *gatewayInbox) TryEnqueueMessage(frame proto.Message) error {
	f := frame.(*lockstepv1.NodeFrame)
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := b.Err(); err != nil {
		return err
	}
	if call := b.pendingByID[f.GetId()]; call != nil && call.response == nil {
		call.response = f
		call.respondedCh <- struct{}{}
	}
	isSessionFrame := f.GetSessionEvents() != nil || f.GetSession() != 0
	if f.GetId() != 0 || !isSessionFrame || b.ignoresEvents {
		return nil
	}
	if b.queuedEventBytes >= maxUnsentBytes {
		return transport.ErrQueueFull
	}
	b.events = append(b.events, f)
	b.adjustQueuedBytes(proto.Size(f))
	select {
	case b.eventArrivedCh <- struct{}{}:
	default:
	}
	return nil
}

// TryEnqueue implements sink.
func (b *gatewayInbox) TryEnqueue(payload []byte) error {
	f := new(lockstepv1.NodeFrame)
	if err := transport.DecodeMessage(payload, f); err != nil {
		return err
	}
	return b.TryEnqueueMessage(f)
}

// popEvent removes and returns the oldest queued frame, or nil if there is none.
func (b *gatewayInbox) popEvent() *lockstepv1.NodeFrame {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.events) == 0 || b.Err() != nil {
		return nil
	}
	events := b.events[0]
	b.events[0], b.events = nil, b.events[1:]
	b.adjustQueuedBytes(-proto.Size(events))
	return events
}

func (b *gatewayInbox) discardEvents() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.events = nil
	b.adjustQueuedBytes(-b.queuedEventBytes)
}

func (b *gatewayInbox) adjustQueuedBytes(bytes int) {
	b.queuedEventBytes += bytes
	b.onQueueResize(bytes)
}

// PendingBytes implements sink.
func (b *gatewayInbox) PendingBytes() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.queuedEventBytes
}

// Err implements sink.
func (b *gatewayInbox) Err() error { return context.Cause(b.ctx) }

func (b *gatewayInbox) disconnect(cause error) {
	b.cancel(fmt.Errorf("%w: %w", ErrCallerClosed, cause))
}

// Peer implements peers.ClientConn.
func (b *gatewayInbox) Peer() transport.Peer { return b.peer }

// Close implements peers.ClientConn.
func (b *gatewayInbox) Close(reason string) error {
	b.disconnect(errors.New(reason))
	return nil
}
