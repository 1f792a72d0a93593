package serve

import (
	"sync"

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
	// behind holds the frames from the first reserved place on. It is empty unless the state of a session is being prepared.
	behind []*place
}

// requestKey identifies a request with a header, however often it is sent.
type requestKey struct {
	session     engine.SessionID
	incarnation uint32
	sequence    uint64
}

func keyOf(h *engine.Request) requestKey { return requestKey{h.Session, h.Incarnation, h.Sequence} }

// place is a place in the order of frames. Once it is filled, a nil frame means that it stays empty.
type place struct {
	frame  *lockstepv1.NodeFrame
	filled bool
}

// sendInOrder sends a frame after those of all reserved places.
func (c *Caller) sendInOrder(f *lockstepv1.NodeFrame) {
	c.order.mu.Lock()
	defer c.order.mu.Unlock()
	if len(c.order.behind) > 0 {
		c.order.behind = append(c.order.behind, &place{frame: f, filled: true})
		return
	}
	c.send(f)
}

// reserve returns a place for a frame that takes long to prepare. fill must follow without waiting for anything else.
func (c *Caller) reserve() *place {
	c.order.mu.Lock()
	defer c.order.mu.Unlock()
	p := new(place)
	c.order.behind = append(c.order.behind, p)
	return p
}

// fill sends the frame of a reserved place, and those that have waited for it. f may be nil.
func (c *Caller) fill(p *place, f *lockstepv1.NodeFrame) {
	o := &c.order
	o.mu.Lock()
	defer o.mu.Unlock()
	p.frame, p.filled = f, true
	for ; len(o.behind) > 0 && o.behind[0].filled; o.behind = o.behind[1:] {
		if next := o.behind[0].frame; next != nil {
			c.send(next)
		}
		o.behind[0] = nil
	}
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
