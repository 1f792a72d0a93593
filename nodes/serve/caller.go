package serve

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/transport"
)

// Caller is a sequence of requests of one principal at one node, with their answers and the events of the sessions that
// it has bound. Each stream of requests is one, and Server.Admit returns one for a client of another protocol.
type Caller struct {
	server *Server
	conn   *conn
	out    outlet
	// purpose is that of the caller's stream, and of its relay.
	purpose transport.Purpose
	// inbox is the outlet of a caller from Admit. It is nil for a stream.
	inbox *inbox
	// Only the goroutine in submit touches these. relay leads to the leader, and is nil until needed. pause is how long
	// submit rests, because the caller has sent more than it may. ignored counts the refusals since the last request
	// that was not refused for this reason. unlead is nil until this node has served the caller as leader; see lead.
	relay   *relay
	unlead  func() bool
	pause   time.Duration
	ignored int
	// reads holds one element for each pending read or bundle of heartbeats. answering is held while a large reply is
	// prepared.
	reads     chan struct{}
	answering sync.Mutex
	// pushed holds the sessions whose events go to this caller. ended is set when the caller has
	// ended. pushes.mu guards both.
	pushed map[engine.SessionID]struct{}
	ended  bool
	order  order
}

// outlet takes the answers and events of a caller, and keeps their order. No method blocks. All but end are those of
// transport.FrameWriter, for NodeFrames.
type outlet interface {
	TryEnqueueMessage(frame proto.Message) error
	TryEnqueue(payload []byte) error
	Pending() int
	Err() error
	// end drops what is pending, and ends the caller.
	end(why error)
}

// newCaller returns a caller on a connection that was entered for it. leave must follow.
func (s *Server) newCaller(c *conn, out outlet) *Caller {
	return &Caller{
		server: s, conn: c, out: out, purpose: transport.PurposeOps, reads: make(chan struct{}, maxReads),
		pushed: map[engine.SessionID]struct{}{}, order: order{asked: map[requestKey]*request{}, turn: make(chan struct{}, 1)},
	}
}

// leave is called after the last submit.
func (c *Caller) leave() {
	c.server.pushes.remove(c)
	if c.unlead != nil {
		c.unlead()
	}
	if c.relay != nil {
		c.relay.close()
	}
	c.server.conns.leave(c.conn)
}

// Principal returns whose requests the caller makes.
func (c *Caller) Principal() string { return c.conn.key.principal }

// operator reports whether the caller's principal is an operator.
func (c *Caller) operator() bool { return c.server.operators.Operator(c.Principal()) }

// rest pauses if the client has sent more than it may. Refusals take time, too: without a pause, a client that ignores
// them could keep the node busy. The more streams of a principal pause, the longer each of them does, so that more
// streams do not mean more refusals. It never pauses for a relayed stream, because what the node does not read there
// would block its connection with the other node. It ends such a stream after many refusals.
func (c *Caller) rest(ctx context.Context) {
	pause := c.pause
	c.pause = 0
	switch {
	case pause == 0:
		c.ignored = 0
		return
	case c.conn.relay:
		c.ignored++
		if c.ignored == maxIgnored {
			c.check(errIgnoresRefusals)
		}
		return
	}
	pausing := c.conn.account.Pause(1)
	defer c.conn.account.Pause(-1)
	c.server.sleep(ctx, min(pause*time.Duration(pausing), longestPause))
}

func (c *Caller) problem(id uint64, p *lockstepv1.Problem) {
	c.send(&lockstepv1.NodeFrame{Id: id, Body: &lockstepv1.NodeFrame_Problem{Problem: p}})
}

// send passes on all answers and events that this node makes. It never blocks, because it is called from goroutines that
// serve all clients.
func (c *Caller) send(f *lockstepv1.NodeFrame) {
	if c.conn.greedy(c.out) {
		c.check(transport.ErrFull)
		return
	}
	c.check(c.out.TryEnqueueMessage(f))
}

// check ends the caller if a frame could not be queued, because the client would miss it.
func (c *Caller) check(err error) {
	if err == nil || c.out.Err() != nil {
		return // nothing failed, or the caller has already ended
	}
	if errors.Is(err, transport.ErrFull) {
		err = errSlowReader
	}
	c.server.logger.Warn("client cut off", "principal", c.Principal(), "reason", err)
	c.out.end(err)
}
