package engine

import "lockstep/internal/testprobe"

// becomeLeader begins a leadership. Raft may commit the command in a later term than the one in
// which it was proposed. Then the leadership never begins.
func (e *Engine) becomeLeader(c *BecomeLeader) Result {
	if c.Term != e.term {
		return e.reject(ReasonStaleTerm)
	}
	if e.lastToken == 0 {
		e.lastToken = c.Token
	}
	e.leadership = Leadership{Node: c.Node, Term: c.Term, Began: e.time}
	e.emit(Event{Kind: EventLeadershipBegan, Term: c.Term, Name: c.Node})
	return &BecameLeader{Time: e.time}
}

// tick only checks the term. Apply has already done the work of the entry.
func (e *Engine) tick(c *Tick) Result {
	if c.Term != e.term {
		return e.late()
	}
	return &Done{Position: e.position()}
}

// livingOf returns the session of a command that came from the service. It rejects the command if
// it was decided in another term.
func (e *Engine) livingOf(term uint64, id SessionID) (*session, Result) {
	if term != e.term {
		return nil, e.late()
	}
	return e.living(id)
}

// late rejects a command that was decided in an earlier term.
func (e *Engine) late() Result {
	testprobe.Reached(testprobe.EngineRejectedALateDecision)
	return e.reject(ReasonStaleTerm)
}

// living returns a session that has not ended.
func (e *Engine) living(id SessionID) (*session, Result) {
	s, found := e.sessions.Get(id)
	switch {
	case !found, s.lease != nil:
		return nil, e.reject(ReasonSessionUnknown)
	case s.state == SessionExpired:
		return nil, e.reject(ReasonSessionExpired)
	default:
		return s, nil
	}
}

// unresponsive records that a session was silent.
func (e *Engine) unresponsive(c *Unresponsive) Result {
	s, rejection := e.livingOf(c.Term, c.Session)
	if rejection != nil {
		return rejection
	}
	s = e.touchSession(s)
	// A session that was silent for its whole TTL is about to expire, so more silence adds nothing.
	s.silence = min(s.silence+c.Observed, s.ttl)
	if s.state == SessionAlive {
		s.becomeJeopardy()
		e.emit(Event{Kind: EventSessionJeopardy, Session: s.id})
	}
	return &Done{Position: e.position()}
}

// alive clears the recorded silence of a session.
func (e *Engine) alive(c *Alive) Result {
	s, rejection := e.livingOf(c.Term, c.Session)
	if rejection != nil {
		return rejection
	}
	if s.state == SessionJeopardy {
		testprobe.Reached(testprobe.EngineRecoveredFromJeopardy)
		s = e.touchSession(s)
		s.becomeAlive()
		e.emit(Event{Kind: EventSessionAlive, Session: s.id})
	}
	return &Done{Position: e.position()}
}

// expireSession ends a session that was silent for its TTL.
func (e *Engine) expireSession(c *ExpireSession) Result {
	s, rejection := e.livingOf(c.Term, c.Session)
	if rejection != nil {
		return rejection
	}
	e.endSession(e.touchSession(s), false /* ended by its client */)
	return &Done{Position: e.position()}
}
