package client

import (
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
	c.conn, c.via, c.heard = nil, n, true
	return c
}

// dispatch delivers an answer to its asker, or sends the call again.
func (l *link) dispatch(c *call, n *conn, f *lockstepv1.NodeFrame) {
	l.observeAnswer(c, n, f)
	p := f.GetProblem()
	if p == nil {
		if l.settle(c) {
			c.asker.answered(c, f, nil)
		}
		return
	}
	what, err := judge(p)
	switch what {
	case fateRetry, fateRebind:
		l.again(c, p, err, false /* uncertain */)
	case fateRetryUncertain:
		probe.Reached(probe.ClientOutcomeUnknown)
		l.again(c, p, err, true /* uncertain */)
	case fateFail:
		if l.settle(c) {
			c.asker.answered(c, nil, err)
		}
	case fateEpoch:
		if s := c.session; s != nil {
			s.over(&Error{Op: "session", Err: ErrSessionExpired, Detail: p.GetDetail(), Reason: ReasonNewEpoch})
		}
		n.close(err)
		l.again(c, p, err, false /* uncertain */)
	}
	if what == fateRebind && c.session != nil {
		l.rebind(c.session, n)
	}
	l.troubled(n, p)
}

// again sends the call again after a pause.
func (l *link) again(c *call, p *lockstepv1.Problem, why error, uncertain bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.settled {
		return
	}
	now := l.client.mono().Now()
	c.problem, c.heard = why, false
	c.uncertain = c.uncertain || uncertain
	c.notBefore = now.Add(max(l.client.pauseFor(c.tries), time.Duration(p.GetRetryAfterNs())))
	c.tries++
	if l.strandedLocked(c) || l.closed {
		return
	}
	l.waiting = append(l.waiting, c)
	l.wakeAtLocked(c.notBefore)
}

// renew resets a call that was answered, so that it can be sent as a new one.
func (l *link) renew(c *call) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c.journey = journey{}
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

// giveUp drops the call if it can have had no effect, and reports whether that is so. With anyway
// it drops the call in any case.
func (l *link) giveUp(c *call, anyway bool) (harmless bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	harmless = !c.settled && !c.uncertain && c.conn == nil && !c.heard
	if harmless || anyway {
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
	}
	l.waiting = slices.DeleteFunc(l.waiting, func(w *call) bool { return w == c })
}

// pushed delivers events to their session.
func (l *link) pushed(n *conn, f *lockstepv1.NodeFrame) {
	l.mu.Lock()
	n.hearLocked()
	var s *Session
	if events := f.GetSessionEvents(); events != nil {
		s = l.sessions[SessionID(events.GetSession())]
		if s != nil && s.bound != n {
			s = nil // it fetches the state once it is bound
		}
	}
	l.mu.Unlock()
	if s != nil {
		s.pushed(f.GetSessionEvents())
	}
}
