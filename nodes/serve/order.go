package serve

import (
	"context"
	"sync"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/internal/testprobe"
	"lockstep/nodes/protoconv"
)

// responseSequencer ensures that session responses and events are sent to a caller in log order.
type responseSequencer struct {
	mu sync.Mutex
	// inFlightCommands holds the commands that have been proposed but not yet applied.
	inFlightCommands map[requestKey]*request
	// isBuffering is set from the moment a session's state is captured until it is sent. bufferedFrames
	// holds the frames that must follow it.
	isBuffering    bool
	bufferedFrames []*lockstepv1.NodeFrame
	// sessionStateMutex limits a caller to building one session state at a time, because that memory is not
	// charged to the principal.
	sessionStateMutex chan struct{}
}

type requestKey struct {
	session  engine.SessionID
	sequence uint64
}

func requestKeyOf(h *engine.Request) requestKey { return requestKey{h.Session, h.Sequence} }

// sendInOrder sends a frame, or buffers it if a session state has to be sent first.
func (c *Caller) sendInOrder(f *lockstepv1.NodeFrame) {
	c.responseSequencer.mu.Lock()
	defer c.responseSequencer.mu.Unlock()
	if c.responseSequencer.isBuffering {
		c.responseSequencer.bufferedFrames = append(c.responseSequencer.bufferedFrames, f)
		return
	}
	c.sendFrame(f)
}

// startBuffering buffers later frames while a session's state is prepared and sent. The goroutine
// must hold sessionStateMutex, and must call flushBuffered without blocking on anything else.
func (c *Caller) startBuffering() {
	c.responseSequencer.mu.Lock()
	defer c.responseSequencer.mu.Unlock()
	c.responseSequencer.isBuffering = true
}

// sendBufferSpaceTimeout is how long to wait for buffer space after a large session state has filled the sink.
const sendBufferSpaceTimeout = 100 * time.Millisecond

// flushBuffered sends the buffered frames. It waits for space first, because otherwise the client
// would be dropped as a slow reader on every reconnect.
func (c *Caller) flushBuffered(ctx context.Context) {
	c.awaitSendBufferSpace(ctx, sendBufferSpaceTimeout)
	c.responseSequencer.mu.Lock()
	defer c.responseSequencer.mu.Unlock()
	for _, f := range c.responseSequencer.bufferedFrames {
		c.sendFrame(f)
	}
	c.responseSequencer.isBuffering, c.responseSequencer.bufferedFrames = false, nil
}

// awaitSendBufferSpace returns when the sink would accept a frame, or after timeout.
func (c *Caller) awaitSendBufferSpace(ctx context.Context, timeout time.Duration) {
	for waited := time.Duration(0); waited < timeout && c.frameSink.PendingBytes() >= maxUnsentBytes; {
		pause := time.Millisecond + waited/8
		if !c.server.sleep(ctx, pause) {
			return
		}
		waited += pause
	}
}

// registerInFlight registers the request so that its ID can be attached to the response, which is
// pushed in log order.
func (req *request) registerInFlight() {
	header := engine.RequestOf(req.command)
	if header == nil {
		return
	}
	req.responseSequencer.mu.Lock()
	defer req.responseSequencer.mu.Unlock()
	if key := requestKeyOf(header); req.responseSequencer.inFlightCommands[key] == nil {
		req.responseSequencer.inFlightCommands[key], req.repliesInLogOrder = req, true
	}
}

// claimReply reports whether the caller must send the reply. It returns false if the response was
// already pushed in log order.
func (req *request) claimReply() bool {
	if !req.repliesInLogOrder {
		return true
	}
	return req.removeInFlight(requestKeyOf(engine.RequestOf(req.command)), req) != nil
}

// removeInFlight removes and returns the in-flight request for key, or nil if there is none. If a specific
// request is passed, it ignores any other request with the same key.
func (c *Caller) removeInFlight(key requestKey, only *request) *request {
	c.responseSequencer.mu.Lock()
	defer c.responseSequencer.mu.Unlock()
	req := c.responseSequencer.inFlightCommands[key]
	if req == nil || only != nil && req != only {
		return nil
	}
	delete(c.responseSequencer.inFlightCommands, key)
	return req
}

// pushResponse sends a result for a session bound to this caller. The request may have been sent on an
// earlier connection.
func (c *Caller) pushResponse(header *engine.Request, result engine.Result) {
	f := c.responseFrame(header.Session, header.Sequence, result)
	if req := c.removeInFlight(requestKeyOf(header), nil); req != nil {
		f.Id = req.id
		if rejected, ok := result.(*engine.Rejected); ok {
			req.auditIfForbidden(rejected)
			req.addWriteAdvice(f.GetRejection())
		}
	} else {
		testprobe.Reached(testprobe.ServeSentUnsolicitedResponse)
	}
	c.sendInOrder(f)
}

// responseFrame builds a redacted frame for a result, leaving the ID unset.
func (c *Caller) responseFrame(session engine.SessionID, sequence uint64, result engine.Result) *lockstepv1.NodeFrame {
	var f *lockstepv1.NodeFrame
	if rejected, ok := result.(*engine.Rejected); ok {
		f = c.rejectionFrame(rejected)
	} else {
		f = protoconv.Response(result)
	}
	f.Session, f.Sequence = uint64(session), sequence
	return f
}
