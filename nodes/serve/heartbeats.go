package serve

import (
	"context"
	"sync"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/internal/probe"
	"lockstep/nodes/group/leadership"
	"lockstep/nodes/group/lease"
	"lockstep/nodes/peers"
	"lockstep/nodes/wire"
	"lockstep/transport"
)

// maxHeartbeats bounds the heartbeats in one request, because a reply is much larger than a
// heartbeat.
const maxHeartbeats = 1024

// maxBundles is how many requests of one stream may be pending before the node stops reading from
// it.
const maxBundles = 64

// bytesPerHeartbeat is more than a heartbeat takes in a frame. A longer frame counts for more heartbeats than it has.
const bytesPerHeartbeat = 20

// heartbeatBytes bounds the unsent data for one client.
const heartbeatBytes = 1 << 20

// beatStream is one stream of heartbeats.
type beatStream struct {
	server *Server
	conn   *conn
	out    streamOutlet
	relay  *relay
	// undecided holds one element for each pending request.
	undecided chan struct{}
}

func (s *Server) serveHeartbeats(ctx context.Context, in *peers.Inbound) {
	c := s.enter(ctx, in)
	defer s.conns.leave(c)
	b := &beatStream{server: s, conn: c, out: s.outletOf(in, heartbeatBytes), undecided: make(chan struct{}, maxBundles)}
	err := b.read(ctx, in.Frames)
	if b.relay != nil {
		b.relay.close()
	}
	b.out.end(err)
}

func (b *beatStream) read(ctx context.Context, frames *transport.FrameReader) error {
	for {
		payload, err := frames.Read()
		if err != nil {
			return err
		}
		bundle := &lockstepv1.HeartbeatRequest{}
		if err := transport.DecodeMessage(payload, bundle); err != nil {
			return err
		}
		if !b.rest(ctx, max(len(bundle.GetHeartbeats()), len(payload)/bytesPerHeartbeat)) {
			return context.Cause(ctx)
		}
		if n := len(bundle.GetHeartbeats()); n > maxHeartbeats {
			b.send(&lockstepv1.HeartbeatReply{Id: bundle.GetId(), Problem: invalid("%d heartbeats at once: send at most %d", n, maxHeartbeats)})
			continue
		}
		if len(bundle.GetHeartbeats()) == 0 { // the client asks whether this node still runs
			b.send(&lockstepv1.HeartbeatReply{Id: bundle.GetId()})
			continue
		}
		if t := b.server.tracker.Current(); t != nil {
			b.undecided <- struct{}{}
			b.lead(t, bundle)
			continue
		}
		b.forward(ctx, bundle, payload)
	}
}

// rest waits while the client's principal has sent more heartbeats than it may. The node to which the client is connected
// does this, also for the leader. It returns false if the stream has ended.
func (b *beatStream) rest(ctx context.Context, n int) (goesOn bool) {
	quota := b.conn.lookUp(b.server).quota.Requests
	if quota == 0 || b.conn.relay {
		return true
	}
	for {
		wait := b.server.meters.take(heartbeats+b.conn.key.principal, max(quota, heartbeatsPerSecond), max(n, 1), 1, b.server.clocks.Mono.Now())
		if wait == 0 {
			return true
		}
		if !b.server.sleep(ctx, wait) {
			return false
		}
	}
}

// lead handles a request as the leader. It replies when all heartbeats in the request are decided.
func (b *beatStream) lead(t *leadership.Leadership, bundle *lockstepv1.HeartbeatRequest) {
	reply := &bundleReply{
		stream: b, leadership: t,
		reply: &lockstepv1.HeartbeatReply{Id: bundle.GetId()},
		open:  len(bundle.GetHeartbeats()),
	}
	reply.reply.Results = make([]*lockstepv1.HeartbeatResult, reply.open)
	ids := make([]engine.SessionID, 0, reply.open)
	done := make([]leadership.HeartbeatDone, 0, reply.open)
	for i, h := range bundle.GetHeartbeats() {
		result := &lockstepv1.HeartbeatResult{Session: h.GetSession()}
		reply.reply.Results[i] = result
		id := engine.SessionID(h.GetSession())
		switch {
		case !b.conn.maySpeak(t, id, h.GetIncarnation()):
			result.State = lockstepv1.HeartbeatResult_STATE_NOT_BOUND
		case b.server.superseded(id, h.GetIncarnation()):
			probe.Reached(probe.ServeHeardAnOldProcess)
			result.State = lockstepv1.HeartbeatResult_STATE_SUPERSEDED
		}
		if result.GetState() != lockstepv1.HeartbeatResult_STATE_UNSPECIFIED {
			reply.settle(nil)
			continue
		}
		ids = append(ids, id)
		done = append(done, func(state lease.State, err error) { reply.decided(result, h.GetIncarnation(), state, err) })
	}
	t.Heartbeat(ids, done)
}

// superseded reports whether the log has a newer incarnation of the session. A heartbeat from an
// older one must not keep the session alive.
func (s *Server) superseded(id engine.SessionID, incarnation uint32) (yes bool) {
	s.replica.Read(func(e *engine.Engine) {
		info, ok := e.Session(id)
		yes = ok && incarnation < info.Incarnation
	})
	return yes
}

// bundleReply collects the results of the heartbeats in one request.
type bundleReply struct {
	stream     *beatStream
	leadership *leadership.Leadership

	mu    sync.Mutex
	reply *lockstepv1.HeartbeatReply
	open  int
}

// decided fills in the result for one session. It reads the session's state now, after the
// heartbeat took effect.
func (r *bundleReply) decided(result *lockstepv1.HeartbeatResult, incarnation uint32, state lease.State, err error) {
	if err != nil {
		result.State = lockstepv1.HeartbeatResult_STATE_UNDECIDED
		r.settle(err)
		return
	}
	switch state {
	case lease.Fine:
		r.describe(result, incarnation)
	case lease.Expiring:
		result.State = lockstepv1.HeartbeatResult_STATE_UNDECIDED
	case lease.Unknown:
		result.State = lockstepv1.HeartbeatResult_STATE_GONE
	case lease.NeedsAlive:
		result.State = lockstepv1.HeartbeatResult_STATE_UNDECIDED
	}
	r.settle(nil)
}

func (r *bundleReply) describe(result *lockstepv1.HeartbeatResult, incarnation uint32) {
	r.stream.server.replica.Read(func(e *engine.Engine) {
		s, ok := e.Session(engine.SessionID(result.GetSession()))
		switch {
		case !ok || s.State == engine.SessionExpired:
			result.State = lockstepv1.HeartbeatResult_STATE_GONE
		case incarnation < s.Incarnation:
			result.State = lockstepv1.HeartbeatResult_STATE_SUPERSEDED
		default:
			offer, sound := r.leadership.Terms(&s)
			if !sound {
				result.State = lockstepv1.HeartbeatResult_STATE_UNDECIDED
				return
			}
			result.State = lockstepv1.HeartbeatResult_STATE_ALIVE
			result.OfferedTtlNs, result.OfferedGraceNs = int64(offer.TTL), int64(offer.Grace)
			result.TtlNs, result.GraceNs = int64(s.TTL), int64(s.Grace)
			result.GrantsPosition, result.TtlVersion = wire.Position(s.GrantsChanged), s.TTLVersion
		}
	})
}

func (r *bundleReply) settle(err error) {
	r.mu.Lock()
	if err != nil && r.reply.Problem == nil {
		r.reply.Problem = r.stream.server.problem(err)
	}
	r.open--
	last := r.open == 0
	r.mu.Unlock()
	if last {
		r.send()
	}
}

func (r *bundleReply) send() {
	r.stream.send(r.reply)
	<-r.stream.undecided
}

func (b *beatStream) send(reply *lockstepv1.HeartbeatReply) {
	if b.conn.greedy(b.out) || b.out.TryEnqueueMessage(reply) != nil {
		b.out.stream.Reset()
	}
}

// forward relays a request to the leader, which knows the bound sessions.
func (b *beatStream) forward(ctx context.Context, bundle *lockstepv1.HeartbeatRequest, payload []byte) {
	if p := b.server.forward(ctx, b.conn, transport.PurposeHeartbeat, &b.relay, payload, b.backward); p != nil {
		b.send(&lockstepv1.HeartbeatReply{Id: bundle.GetId(), Problem: p})
	}
}

func (b *beatStream) backward(r *relay) {
	defer b.out.stream.Reset()
	for {
		payload, err := r.out.Read()
		if err != nil {
			return
		}
		if b.conn.greedy(b.out) || b.out.TryEnqueue(payload) != nil {
			return
		}
	}
}
