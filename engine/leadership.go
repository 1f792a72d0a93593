package engine

import (
	"lockstep/engine/cow"
	"lockstep/internal/testprobe"
)

// becomeLeader records a new leader. The command is rejected if Raft committed it in a later term than
// it was proposed in.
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

// tick only checks the term, because Apply has already processed deadlines and deferred work.
func (e *Engine) tick(c *Tick) Result {
	if c.Term != e.term {
		return e.late()
	}
	return &Done{Position: e.position()}
}

// livingOf looks up the session for a leader-generated command, rejecting commands from other terms.
func (e *Engine) livingOf(term uint64, id SessionID) (*session, Result) {
	if term != e.term {
		return nil, e.late()
	}
	return e.living(id)
}

// late rejects a command that was proposed in an earlier term.
func (es *entryState) late() Result {
	testprobe.Reached(testprobe.EngineRejectedALateDecision)
	return es.reject(ReasonStaleTerm)
}

// living looks up an open session. Leases are not returned.
func (e *Engine) living(id SessionID) (*session, Result) {
	s, found := cow.Get(&e.sessions, id)
	switch {
	case !found, s.lease != nil:
		return nil, e.reject(ReasonSessionUnknown)
	case s.state == SessionExpired:
		return nil, e.reject(ReasonSessionExpired)
	default:
		return s, nil
	}
}

// unresponsive records that a session has missed heartbeats.
func (e *Engine) unresponsive(c *Unresponsive) Result {
	s, rejection := e.livingOf(c.Term, c.Session)
	if rejection != nil {
		return rejection
	}
	s = e.touchSession(s)
	// Cap the total at the TTL, since the session expires at that point anyway.
	s.silence = min(s.silence+c.Observed, s.ttl)
	if s.state == SessionAlive {
		s.becomeJeopardy()
		e.emit(Event{Kind: EventSessionJeopardy, Session: s.id})
	}
	return &Done{Position: e.position()}
}

// alive takes a session out of jeopardy.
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

// expireSession expires a session that has been unresponsive for its entire TTL.
func (e *Engine) expireSession(c *ExpireSession) Result {
	s, rejection := e.livingOf(c.Term, c.Session)
	if rejection != nil {
		return rejection
	}
	e.endSession(e.touchSession(s), false /* ended by its client */)
	return &Done{Position: e.position()}
}
