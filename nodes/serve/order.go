package serve

import (
	"context"
	"sync"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/internal/probe"
	"lockstep/nodes/wire"
)

// order keeps the frames for the sessions of one caller in log order.
type order struct {
	mu sync.Mutex
	// asked holds the caller's commands that are on their way to the log.
	asked map[requestKey]*request
	// holding is set from the instant of a session's state until that is sent. held has the frames that follow it.
	holding bool
	held    []*lockstepv1.NodeFrame
	// turn has an element while a state is prepared, so that at most one of them takes memory for which nobody is charged.
	turn chan struct{}
}

// requestKey identifies a request with a header, however often it is sent.
type requestKey struct {
	session     engine.SessionID
	incarnation uint32
	sequence    uint64
}

func keyOf(h *engine.Request) requestKey { return requestKey{h.Session, h.Incarnation, h.Sequence} }

// sendInOrder sends a frame, or keeps it until the state before it is sent.
func (c *Caller) sendInOrder(f *lockstepv1.NodeFrame) {
	c.order.mu.Lock()
	defer c.order.mu.Unlock()
	if c.order.holding {
		c.order.held = append(c.order.held, f)
		return
	}
	c.send(f)
}

// hold keeps later frames back while the caller of hold prepares and sends a state. It must have the turn, and call resume
// without waiting for anything else.
func (c *Caller) hold() {
	c.order.mu.Lock()
	defer c.order.mu.Unlock()
	c.order.holding = true
}

// roomWithin is how long frames wait for the outlet to begin with a state that fills it.
const roomWithin = 100 * time.Millisecond

// resume sends the frames that were held. If they met a full outlet, the client would count as a slow reader, and get the same
// state with the same result on its next connection.
func (c *Caller) resume(ctx context.Context) {
	for range roomWithin / time.Millisecond {
		if c.out.Pending() < answerBytes || !c.server.sleep(ctx, time.Millisecond) {
			break
		}
	}
	c.order.mu.Lock()
	defer c.order.mu.Unlock()
	for _, f := range c.order.held {
		c.send(f)
	}
	c.order.holding, c.order.held = false, nil
}

// expect lets the answer in the session's order have the request's ID.
func (q *request) expect() {
	header := engine.RequestOf(q.command)
	if header == nil {
		return
	}
	q.order.mu.Lock()
	defer q.order.mu.Unlock()
	if key := keyOf(header); q.order.asked[key] == nil {
		q.order.asked[key], q.expected = q, true
	}
}

// owed reports whether the request still needs a reply, which the caller of owed must then send. It needs none if it was
// answered in its session's order.
func (q *request) owed() bool {
	if !q.expected {
		return true
	}
	return q.take(keyOf(engine.RequestOf(q.command)), q) != nil
}

// take removes and returns the expected request with this key, or returns nil. If only is not nil, it takes no other one.
func (c *Caller) take(key requestKey, only *request) *request {
	c.order.mu.Lock()
	defer c.order.mu.Unlock()
	q := c.order.asked[key]
	if q == nil || only != nil && q != only {
		return nil
	}
	delete(c.order.asked, key)
	return q
}

// answer sends the result of a request of a session that the caller has bound, whoever sent that request. An earlier
// connection of the client may have sent it.
func (c *Caller) answer(header *engine.Request, result engine.Result) {
	f := c.answerFrame(header.Session, header.Sequence, result)
	if q := c.take(keyOf(header), nil); q != nil {
		f.Id = q.id
		if refused, is := result.(*engine.Refused); is {
			q.noteIfForbidden(refused)
		}
	} else {
		probe.Reached(probe.ServeAnsweredUnasked)
	}
	c.sendInOrder(f)
}

// answerFrame returns the frame for a result, without an ID, and without what the principal may not read.
func (c *Caller) answerFrame(session engine.SessionID, sequence uint64, result engine.Result) *lockstepv1.NodeFrame {
	if refused, is := result.(*engine.Refused); is {
		result = c.shown(refused)
	}
	f := wire.Answer(result)
	f.Session, f.Sequence = uint64(session), sequence
	return f
}
