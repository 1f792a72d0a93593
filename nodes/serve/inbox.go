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
func (in *gatewayInbox) registerCall(request *lockstepv1.ClientFrame) *pendingGatewayCall {
	call := &pendingGatewayCall{respondedCh: make(chan struct{}, 1)}
	in.mu.Lock()
	defer in.mu.Unlock()
	in.lastRequestID++
	call.request = &lockstepv1.ClientFrame{Id: in.lastRequestID, TraceContext: request.GetTraceContext(), Body: request.GetBody()}
	in.pendingByID[in.lastRequestID] = call
	return call
}

// finishCall unregisters a request and returns its response, or nil. Late responses are dropped.
func (in *gatewayInbox) finishCall(call *pendingGatewayCall) *lockstepv1.NodeFrame {
	in.mu.Lock()
	defer in.mu.Unlock()
	delete(in.pendingByID, call.request.GetId())
	return call.response
}

// acquireSubmitMutex acquires submitMutex. It returns false if ctx is canceled first.
func (in *gatewayInbox) acquireSubmitMutex(ctx context.Context) bool {
	select {
	case in.submitMutex <- struct{}{}: // fast path: a single-case select is cheaper
		return true
	default:
	}
	select {
	case in.submitMutex <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

// TryEnqueueMessage implements sink.
func (in *gatewayInbox) TryEnqueueMessage(frame proto.Message) error {
	f := frame.(*lockstepv1.NodeFrame)
	in.mu.Lock()
	defer in.mu.Unlock()
	if err := in.Err(); err != nil {
		return err
	}
	if call := in.pendingByID[f.GetId()]; call != nil && call.response == nil {
		call.response = f
		call.respondedCh <- struct{}{}
	}
	isSessionFrame := f.GetSessionEvents() != nil || f.GetSession() != 0
	if f.GetId() != 0 || !isSessionFrame || in.ignoresEvents {
		return nil
	}
	if in.queuedEventBytes >= maxUnsentBytes {
		return transport.ErrQueueFull
	}
	in.events = append(in.events, f)
	in.adjustQueuedBytes(proto.Size(f))
	select {
	case in.eventArrivedCh <- struct{}{}:
	default:
	}
	return nil
}

// TryEnqueue implements sink.
func (in *gatewayInbox) TryEnqueue(payload []byte) error {
	f := new(lockstepv1.NodeFrame)
	if err := transport.DecodeMessage(payload, f); err != nil {
		return err
	}
	return in.TryEnqueueMessage(f)
}

// popEvent removes and returns the oldest queued frame, or nil if there is none.
func (in *gatewayInbox) popEvent() *lockstepv1.NodeFrame {
	in.mu.Lock()
	defer in.mu.Unlock()
	if len(in.events) == 0 || in.Err() != nil {
		return nil
	}
	events := in.events[0]
	in.events[0], in.events = nil, in.events[1:]
	in.adjustQueuedBytes(-proto.Size(events))
	return events
}

func (in *gatewayInbox) discardEvents() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.events = nil
	in.adjustQueuedBytes(-in.queuedEventBytes)
}

func (in *gatewayInbox) adjustQueuedBytes(bytes int) {
	in.queuedEventBytes += bytes
	in.onQueueResize(bytes)
}

// PendingBytes implements sink.
func (in *gatewayInbox) PendingBytes() int {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.queuedEventBytes
}

// Err implements sink.
func (in *gatewayInbox) Err() error { return context.Cause(in.ctx) }

func (in *gatewayInbox) disconnect(cause error) {
	in.cancel(fmt.Errorf("%w: %w", ErrCallerClosed, cause))
}

// Peer implements peers.ClientConn.
func (in *gatewayInbox) Peer() transport.Peer { return in.peer }

// Close implements peers.ClientConn.
func (in *gatewayInbox) Close(reason string) error {
	in.disconnect(errors.New(reason))
	return nil
}
