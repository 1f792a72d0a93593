package engine

import (
	"lockstep/api/lockpath"
	"lockstep/engine/cow"
	"lockstep/internal/testprobe"
)

// openSession opens a session, or returns the existing session with the same secret.
func (e *Engine) openSession(c *OpenSession) Result {
	if id, found := e.bySecret[c.SecretHash]; found {
		return e.openAgain(id, c)
	}
	of := e.PermissionsOf(c.Principal)
	if !of.Some() {
		return e.reject(ReasonForbidden)
	}
	own := 0 // a principal's first session is exempt from the fair-share limit
	if u := e.users[c.Principal]; u != nil && u.Sessions > 0 {
		own = int(u.Sessions) + 1
		if quota := e.acl.quotaOf(c.Principal).Sessions; quota > 0 && u.Sessions >= quota {
			return e.quotaReached(quota, "sessions of this principal")
		}
	}
	if rejection := e.exceeded(of, limitSessions, uint64(e.limits.Sessions), cow.Len(&e.sessions)-e.leases+1, own); rejection != nil {
		return rejection
	}
	e.lastSession++
	s := &session{
		record:      record{generation: e.generation},
		id:          e.lastSession,
		state:       SessionAlive,
		secretHash:  c.SecretHash,
		client:      e.sharedClient(new(c.client())),
		ttl:         c.TTL,
		clientState: &clientState{grace: c.Grace},
		openedTime:  e.time,
		own:         &emptySessionIndex,
		user:        e.userOf(c.Principal),
	}
	if outers := e.outersOf(c); len(outers) > 0 {
		s.within = new(outers)
	}
	s.user.Sessions++
	s.opened = e.emit(Event{Kind: EventSessionOpened, Session: s.id, Name: c.Principal, Client: s.client})
	cow.Insert(&e.sessions, e.generation, s.id, s)
	e.bySecret[c.SecretHash] = s.id
	e.digest.session(s)
	return s.openedResponse()
}

// sharedClient saves memory by reusing the newest session's Client if it equals c. Applications often
// open many sessions in a row.
func (st *state) sharedClient(c *Client) *Client {
	if _, newest, some := cow.Max(&st.sessions); some && *newest.client == *c {
		return newest.client
	}
	return c
}

func (s *session) openedResponse() Result {
	return &Opened{Session: s.id, TTL: s.ttl, Grace: s.grace, Position: s.opened}
}

// openAgain responds to a retried OpenSession.
func (e *Engine) openAgain(id SessionID, c *OpenSession) Result {
	s, _ := cow.Get(&e.sessions, id)
	switch {
	case s.client.Principal != c.Principal:
		return e.reject(ReasonWrongCredential)
	case s.state == SessionExpired:
		return e.reject(ReasonSessionExpired)
	default:
		testprobe.Reached(testprobe.EngineOpenedAgain)
		return s.openedResponse()
	}
}

// becomeLeader records a new leader. The command is rejected if Raft committed it in a later term than
// it was proposed in.
func (e *Engine) becomeLeader(c *BecomeLeader) Result {
	if c.Term != e.term {
		return e.reject(ReasonStaleTerm)
	}
	if e.lastToken == 0 {
		e.lastToken = c.Token
	}
	e.leadership = Leadership{Node: c.Node, Term: c.Term, StartedAt: e.time}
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
	s.silence = min(s.silence+c.HeartbeatAge, s.ttl)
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

// endGracefully closes a session at the client's request.
func (e *Engine) endGracefully(s *session, _ *EndSession) Result {
	e.endSession(s, true /* ended by its client */)
	return &Done{Position: e.position()}
}

// endSession marks a session as ended and cleans up as many of its grants and waiters as the entry's
// budget allows. Any remaining waiters can no longer be granted.
func (e *Engine) endSession(s *session, ended bool) {
	s.becomeExpired(ended)
	kind := EventSessionExpired
	if ended {
		kind = EventSessionEnded
	}
	e.emit(Event{Kind: kind, Session: s.id, Client: s.client})
	cow.Insert(&e.ending, 0, s.id, struct{}{})
	e.free(s)
}

// freePending continues cleaning up ended sessions, in ID order, until the entry's budget is spent.
func (e *Engine) freePending() {
	for e.freeable > 0 && e.moves > 0 {
		id, _, found := cow.Min(&e.ending)
		if !found {
			return
		}
		testprobe.Reached(testprobe.EngineFreedInPortions)
		s, _ := cow.Get(&e.sessions, id)
		e.free(e.touchSession(s))
	}
}

// free removes an ended session's waiters, then its grants, and finally the session record. Waiters
// are removed first so that they do not block other requests when the grants are released.
func (e *Engine) free(s *session) {
	reason := EndSessionExpired
	if s.ended {
		reason = EndSessionEnded
	}
	for s.waiters > 0 && e.freeable > 0 && e.moves > 0 {
		testprobe.Reached(testprobe.EngineDiedWaiting)
		e.freeable--
		_, w, _ := cow.Min(&s.own.waits)
		e.spend(movesPerEnd * movesOf(w))
		e.endWait(w, reason)
	}
	for s.grants > 0 && e.freeable > 0 && e.moves > 0 {
		e.freeable--
		token, path := s.firstGrant()
		e.spend(lockpath.Depth(path))
		if !e.leaveBehind(s, path, token, reason) {
			e.endGrant(path, token, reason)
		}
	}
	if e.freeable == 0 || e.moves == 0 {
		return // out of budget, so a later entry will finish the cleanup
	}
	e.freeable--
	e.emit(Event{Kind: EventSessionDeleted, Session: s.id})
	cow.Delete(&e.ending, 0, s.id)
	cow.Delete(&e.sessions, e.generation, s.id)
	delete(e.bySecret, s.secretHash)
	e.keeps(s, -int(s.memory))
	s.user.Sessions--
	e.forgetUser(s.user)
	e.digest.dropSession(s)
}
