package engine

import "lockstep/internal/probe"

// becomeLeader begins a leadership. Raft may commit the command in a later term than the one in
// which it was proposed. Then the leadership never begins.
func (e *Engine) becomeLeader(c *BecomeLeader) Result {
	if c.Term != e.term {
		return e.refuse(ReasonStaleTerm)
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

// livingOf returns the session of a command that came from the service. It refuses the command if
// it was decided in another term.
func (e *Engine) livingOf(term uint64, id SessionID) (*session, Result) {
	if term != e.term {
		return nil, e.late()
	}
	return e.living(id)
}

// late refuses a command that was decided in an earlier term.
func (e *Engine) late() Result {
	probe.Reached(probe.EngineRefusedALateDecision)
	return e.refuse(ReasonStaleTerm)
}

// living returns a session that has not ended.
func (e *Engine) living(id SessionID) (*session, Result) {
	s, found := e.sessions.Get(id)
	switch {
	case !found, s.lease != nil:
		return nil, e.refuse(ReasonSessionUnknown)
	case s.state == SessionExpired:
		return nil, e.refuse(ReasonSessionExpired)
	default:
		return s, nil
	}
}

// silent records that a session was silent.
func (e *Engine) silent(c *Silent) Result {
	s, refusal := e.livingOf(c.Term, c.Session)
	if refusal != nil {
		return refusal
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
	s, refusal := e.livingOf(c.Term, c.Session)
	if refusal != nil {
		return refusal
	}
	if s.state == SessionJeopardy {
		probe.Reached(probe.EngineRecoveredFromJeopardy)
		s = e.touchSession(s)
		s.becomeAlive()
		e.emit(Event{Kind: EventSessionAlive, Session: s.id})
	}
	return &Done{Position: e.position()}
}

// expireSession ends a session that was silent for its TTL.
func (e *Engine) expireSession(c *ExpireSession) Result {
	s, refusal := e.livingOf(c.Term, c.Session)
	if refusal != nil {
		return refusal
	}
	e.endSession(e.touchSession(s), false /* ended by its client */)
	return &Done{Position: e.position()}
}
