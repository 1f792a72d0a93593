package serve

import (
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/transport"
)

// Caller represents a client's ordered stream of requests to this node. It receives the responses,
// along with events for the sessions it has bound. The native protocol uses one Caller per stream, and
// gateways create them with Server.AdmitGatewayClient.
type Caller struct {
	server    *Server
	conn      *clientConn
	frameSink frameSink
	// streamPurpose is the stream type, either ops or heartbeats. The relay uses the same type.
	streamPurpose transport.StreamPurpose
	// gatewayInbox is the sink for callers created by AdmitGatewayClient. It is nil for streams.
	gatewayInbox *gatewayInbox
	// meteredSink is the stream's sink if request metrics are enabled, and nil otherwise.
	meteredSink *meteredSink
	// The next four fields are only accessed by the goroutine that calls submit.
	//
	// leaderRelay is nil until a request has to be relayed.
	leaderRelay *leaderRelay
	// stopLeadershipWatch unregisters the callback set up by disconnectOnStepDown. It is nil until this
	// node has handled one of the caller's requests as leader.
	stopLeadershipWatch func() bool
	// pendingThrottleDelay is how long pauseIfOverLimit sleeps. It is set when the client exceeds a
	// limit.
	pendingThrottleDelay time.Duration
	limitViolationStreak int
	// pendingReadSem is a semaphore for pending reads and heartbeat batches. callerReplySem admits one
	// large reply at a time. It is not a mutex, because its holder may sleep.
	pendingReadSem chan struct{}
	callerReplySem chan struct{}
	// subscribedSessions holds the sessions whose events are sent to this caller. It and closed are
	// guarded by sessionEventPusher.mu.
	subscribedSessions map[engine.SessionID]struct{}
	closed             bool
	responseSequencer  responseSequencer
}

// frameSink receives a caller's responses and events, in order. No method blocks. All methods except
// disconnect behave as in transport.FrameWriter.
type frameSink interface {
	TryEnqueueMessage(frame proto.Message) error
	TryEnqueue(payload []byte) error
	PendingBytes() int
	Err() error
	// disconnect closes the caller and discards pending frames. If cause is errSendBufferFull, a stream
	// flushes them first.
	disconnect(cause error)
}

// newCaller returns a Caller for a connection obtained from connRegistry.refConn.
// Caller.releaseResources releases both.
func (s *Server) newCaller(c *clientConn, out frameSink) *Caller {
	return &Caller{
		server: s, conn: c, frameSink: out, streamPurpose: transport.PurposeOps, pendingReadSem: make(chan struct{}, maxPendingReads),
		callerReplySem:     make(chan struct{}, 1),
		subscribedSessions: map[engine.SessionID]struct{}{},
		responseSequencer:  responseSequencer{inFlightCommands: map[requestKey]*request{}, sessionStateMutex: make(chan struct{}, 1)},
	}
}

// releaseResources must be called last. No requests may be submitted afterward.
func (c *Caller) releaseResources() {
	c.server.sessionPusher.unsubscribeCaller(c)
	if c.stopLeadershipWatch != nil {
		c.stopLeadershipWatch()
	}
	if c.leaderRelay != nil {
		c.leaderRelay.close()
	}
	c.server.clientConns.unrefConn(c.conn)
}

// Principal returns the authenticated identity of the caller.
func (c *Caller) Principal() string { return c.conn.key.principal }

func (c *Caller) isOperator() bool { return c.server.accessControl.IsOperator(c.Principal()) }

// pauseIfOverLimit pauses a client that has exceeded a limit, so that it cannot keep the node busy by ignoring
// rejections. The pause scales with the number of the principal's paused streams, so opening more
// streams does not help. Relayed streams are never paused, because their unread data would block the
// connection between the nodes. They are closed after maxLimitViolationStreak rejections instead.
func (c *Caller) pauseIfOverLimit(ctx context.Context) {
	pause := c.pendingThrottleDelay
	c.pendingThrottleDelay = 0
	switch {
	case pause == 0:
		c.limitViolationStreak = 0
		return
	case c.conn.isRelayed:
		c.limitViolationStreak++
		if c.limitViolationStreak == maxLimitViolationStreak {
			c.disconnectOnSendError(errTooManyLimitViolations)
		}
		return
	}
	if c.gatewayInbox != nil {
		ctx = c.gatewayInbox.ctx // canceling the request must not cut the pause short
	}
	pausedStreams := c.conn.usageAccount.AdjustPausedStreams(1)
	defer c.conn.usageAccount.AdjustPausedStreams(-1)
	c.server.sleep(ctx, min(pause*time.Duration(pausedStreams), maxOverLimitPause))
}

func (c *Caller) sendProblem(id uint64, p *lockstepv1.Problem) {
	c.sendFrame(&lockstepv1.NodeFrame{Id: id, Body: &lockstepv1.NodeFrame_Problem{Problem: p}})
}

// sendFrame queues a response or an event. It never blocks, because it is called from goroutines
// that serve all clients.
func (c *Caller) sendFrame(f *lockstepv1.NodeFrame) {
	if c.conn.isSlowReader(c.frameSink) {
		c.disconnectOnSendError(errSlowReader)
		return
	}
	c.disconnectOnSendError(c.frameSink.TryEnqueueMessage(f))
}

// disconnectOnSendError disconnects the caller if a frame could not be queued, so that the client never silently
// misses one.
func (c *Caller) disconnectOnSendError(err error) {
	if err == nil || c.frameSink.Err() != nil {
		return // nothing failed, or the caller has already ended
	}
	if errors.Is(err, transport.ErrQueueFull) {
		err = errSendBufferFull
	}
	c.server.logger.Warn("disconnected client", "principal", c.Principal(), "reason", err)
	c.frameSink.disconnect(err)
}
