package client

import (
	"cmp"
	"errors"
	"slices"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/probe"
)

// take removes the call with this ID from the calls in flight on n. It returns nil if there is
// none.
func (l *link) take(n *conn, id uint64) *call {
	l.mu.Lock()
	defer l.mu.Unlock()
	n.hearLocked()
	c := n.pending[id]
	if c == nil {
		return nil
	}
	delete(n.pending, id)
	c.conn = nil
	c.via = n
	c.heard = true
	return c
}

// errAwaitingState is why a request is undecided although its answer has arrived.
var errAwaitingState = errors.New("the node has answered, but has not sent the state of the session yet")

// dispatch delivers an answer to its handler, or sends the call again.
func (l *link) dispatch(c *call, n *conn, f *lockstepv1.NodeFrame) {
	if positionOf(f) != nil {
		// The session waits for its state, which will have this answer.
		l.again(c, nil, errAwaitingState, true /* uncertain */)
		return
	}
	l.observeAnswer(c, n, f)
	p := f.GetProblem()
	if c.showsService(p) {
		l.noteServed()
	}
	if p == nil {
		if l.settle(c) {
			c.handler.answered(c, f, nil)
		}
		return
	}
	what, err := classify(p)
	switch what {
	case actionRetry, actionRebind:
		l.again(c, p, err, false /* uncertain */)
	case actionRetryUncertain:
		probe.Reached(probe.ClientOutcomeUnknown)
		l.again(c, p, err, true /* uncertain */)
	case actionFail:
		if l.settle(c) {
			c.handler.answered(c, nil, err)
		}
	case actionEndSession:
		if s := c.session; s != nil {
			s.over(&Error{Op: "session", Err: ErrSessionExpired, Detail: p.GetDetail(), Reason: ReasonNewEpoch})
		}
		n.close(err)
		l.again(c, p, err, false /* uncertain */)
	}
	if what == actionRebind && c.session != nil {
		l.rebind(c.session, n)
	}
	l.handleProblem(n, p)
}

// again sends the call again after a pause.
func (l *link) again(c *call, p *lockstepv1.Problem, why error, uncertain bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.settled {
		return
	}
	now := l.cluster.mono().Now()
	c.problem, c.heard = why, false
	c.uncertain = c.uncertain || uncertain
	c.notBefore = now.Add(max(l.cluster.backoffFor(c.tries), time.Duration(p.GetRetryAfterNs())))
	if _, probes := c.handler.(*breakerProbe); !probes || c.tries < maxProbeTries {
		c.tries++
	}
	if l.failOrphanLocked(c) || l.closed {
		return
	}
	l.waiting = append(l.waiting, c)
	l.wakeAtLocked(c.notBefore)
}

// renew resets a call that was answered, so that it can be sent as a new one.
func (l *link) renew(c *call) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c.callState = callState{}
}

// settle marks the call as settled. It returns false if it already was.
func (l *link) settle(c *call) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.settled {
		return false
	}
	c.settled = true
	return true
}

// giveUp drops the call if it can have had no effect, and reports whether that is so.
func (l *link) giveUp(c *call) (harmless bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	harmless = !c.settled && !c.uncertain && c.conn == nil && !c.heard
	if harmless {
		l.discardLocked(c)
	}
	return harmless
}

// discard drops the call: nobody needs its answer any more.
func (l *link) discard(c *call) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.discardLocked(c)
}

func (l *link) discardLocked(c *call) {
	c.settled = true
	if c.conn != nil {
		delete(c.conn.pending, c.wireID())
		c.conn = nil
		return
	}
	l.waiting = slices.DeleteFunc(l.waiting, func(w *call) bool { return w == c })
}

// feed passes a frame on if it is one of the events of a session that is bound to n. It reports whether the session has
// applied it.
func (l *link) feed(n *conn, f *lockstepv1.NodeFrame) (applied bool) {
	id := SessionID(cmp.Or(f.GetSession(), f.GetSessionEvents().GetSession()))
	if id == 0 || f.GetProblem() != nil {
		return false
	}
	l.mu.Lock()
	n.hearLocked()
	l.breaker.servedLocked()
	s := l.sessions[id]
	bound := s != nil && s.bound == n
	l.mu.Unlock()
	if bound && f.GetSessionEvents().GetInterrupted() {
		l.rebind(s, n)
		return true
	}
	return bound && s.feed.receive(f, n)
}
