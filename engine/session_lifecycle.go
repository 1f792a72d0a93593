package engine

import (
	"lockstep/api/lockpath"
	"lockstep/engine/cow"
	"lockstep/internal/testprobe"
)

// openSession opens a session, or returns the existing session with the same secret.
func (e *Engine) openSession(c *OpenSession) Result {
	if id, found := e.sessionsBySecret[c.SecretHash]; found {
		return e.handleRetriedOpen(id, c)
	}
	permissions := e.PermissionsOf(c.Principal)
	if !permissions.HasAnyPermission() {
		return e.reject(ReasonForbidden)
	}
	own := 0 // a principal's first session is exempt from the fair-share limit
	if u := e.byPrincipal[c.Principal]; u != nil && u.Sessions > 0 {
		own = int(u.Sessions) + 1
		if quota := e.acl.principalQuota(c.Principal).Sessions; quota > 0 && u.Sessions >= quota {
			return e.rejectOverQuota(quota, "sessions of this principal")
		}
	}
	if rejection := e.checkLimit(permissions, limitSessions, uint64(e.limits.Sessions),
		cow.Len(&e.sessions)-e.leaseCount+1, own); rejection != nil {
		return rejection
	}
	e.lastSessionID++
	s := &session{
		recordHeader:         recordHeader{generation: e.viewGeneration},
		id:                   e.lastSessionID,
		state:                SessionAlive,
		secretHash:           c.SecretHash,
		client:               e.internClient(new(c.client())),
		ttl:                  c.TTL,
		sessionProtocolState: &sessionProtocolState{gracePeriod: c.Grace},
		openedAt:             e.logTime,
		index:                &emptySessionIndex,
		usage:                e.ensureUsage(c.Principal),
	}
	if enclosing := e.validEnclosingOwners(c); len(enclosing) > 0 {
		s.enclosingOwnerList = new(enclosing)
	}
	s.usage.Sessions++
	s.openedPosition = e.emitEvent(Event{Kind: EventSessionOpened, Session: s.id, Name: c.Principal, Client: s.client})
	cow.Insert(&e.sessions, e.viewGeneration, s.id, s)
	e.sessionsBySecret[c.SecretHash] = s.id
	e.digest.markSessionDirty(s)
	return s.openedResponse()
}

// internClient saves memory by reusing the newest session's Client if it equals c. Applications often
// open many sessions in a row.
func (st *state) internClient(c *Client) *Client {
	if _, newest, exists := cow.Max(&st.sessions); exists && *newest.client == *c {
		return newest.client
	}
	return c
}

func (s *session) openedResponse() Result {
	return &Opened{Session: s.id, TTL: s.ttl, Grace: s.gracePeriod, Position: s.openedPosition}
}

func (e *Engine) handleRetriedOpen(id SessionID, c *OpenSession) Result {
	s, _ := cow.Get(&e.sessions, id)
	switch {
	case s.client.Principal != c.Principal:
		return e.reject(ReasonWrongCredential)
	case s.state == SessionExpired:
		return e.reject(ReasonSessionExpired)
	default:
		testprobe.Reached(testprobe.EngineOpenSessionRetried)
		return s.openedResponse()
	}
}

// becomeLeader records a new leader. The command is rejected if Raft committed it in a later term than
// it was proposed in.
func (e *Engine) becomeLeader(c *BecomeLeader) Result {
	if c.Term != e.appliedTerm {
		return e.reject(ReasonStaleTerm)
	}
	if e.lastToken == 0 {
		e.lastToken = c.Token
	}
	e.leadership = Leadership{Node: c.Node, Term: c.Term, StartedAt: e.logTime}
	e.emitEvent(Event{Kind: EventLeadershipBegan, Term: c.Term, Name: c.Node})
	return &BecameLeader{Time: e.logTime}
}

// handleTick only checks the term, because Apply has already processed deadlines and deferred work.
func (e *Engine) handleTick(c *Tick) Result {
	if c.Term != e.appliedTerm {
		return e.rejectStaleTerm()
	}
	return &Done{Position: e.position()}
}

// findOpenSessionInTerm looks up the session for a leader-generated command, rejecting commands from other terms.
func (e *Engine) findOpenSessionInTerm(term uint64, id SessionID) (*session, Result) {
	if term != e.appliedTerm {
		return nil, e.rejectStaleTerm()
	}
	return e.findOpenSession(id)
}

func (tx *applyContext) rejectStaleTerm() Result {
	testprobe.Reached(testprobe.EngineRejectedStaleTermCommand)
	return tx.reject(ReasonStaleTerm)
}

// findOpenSession looks up an open session. Leases are not returned.
func (e *Engine) findOpenSession(id SessionID) (*session, Result) {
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

func (e *Engine) markUnresponsive(c *Unresponsive) Result {
	s, rejection := e.findOpenSessionInTerm(c.Term, c.Session)
	if rejection != nil {
		return rejection
	}
	s = e.mutableSession(s)
	// Cap the total at the TTL, since the session expires at that point anyway.
	s.unresponsiveFor = min(s.unresponsiveFor+c.HeartbeatAge, s.ttl)
	if s.state == SessionAlive {
		s.enterJeopardy()
		e.emitEvent(Event{Kind: EventSessionJeopardy, Session: s.id})
	}
	return &Done{Position: e.position()}
}

func (e *Engine) markAlive(c *Alive) Result {
	s, rejection := e.findOpenSessionInTerm(c.Term, c.Session)
	if rejection != nil {
		return rejection
	}
	if s.state == SessionJeopardy {
		testprobe.Reached(testprobe.EngineRecoveredFromJeopardy)
		s = e.mutableSession(s)
		s.leaveJeopardy()
		e.emitEvent(Event{Kind: EventSessionAlive, Session: s.id})
	}
	return &Done{Position: e.position()}
}

// expireSession expires a session that has been unresponsive for its entire TTL.
func (e *Engine) expireSession(c *ExpireSession) Result {
	s, rejection := e.findOpenSessionInTerm(c.Term, c.Session)
	if rejection != nil {
		return rejection
	}
	e.endSession(e.mutableSession(s), false /* ended by its client */)
	return &Done{Position: e.position()}
}

func (e *Engine) closeSession(s *session, _ *EndSession) Result {
	e.endSession(s, true /* ended by its client */)
	return &Done{Position: e.position()}
}

// endSession marks a session as ended and cleans up as many of its grants and waiters as the entry's
// budget allows. Any remaining waiters can no longer be granted.
func (e *Engine) endSession(s *session, closedByClient bool) {
	s.markExpired(closedByClient)
	kind := EventSessionExpired
	if closedByClient {
		kind = EventSessionEnded
	}
	e.emitEvent(Event{Kind: kind, Session: s.id, Client: s.client})
	cow.Insert(&e.endingSessions, 0, s.id, struct{}{})
	e.cleanUpSession(s)
}

// continueSessionCleanup continues cleaning up ended sessions, in ID order, until the entry's budget is spent.
func (e *Engine) continueSessionCleanup() {
	for e.cleanupBudget > 0 && e.workBudget > 0 {
		id, _, found := cow.Min(&e.endingSessions)
		if !found {
			return
		}
		testprobe.Reached(testprobe.EngineSessionCleanupContinued)
		s, _ := cow.Get(&e.sessions, id)
		e.cleanUpSession(e.mutableSession(s))
	}
}

// cleanUpSession removes an ended session's waiters, then its grants, and finally the session record. Waiters
// are removed first so that they do not block other requests when the grants are released.
func (e *Engine) cleanUpSession(s *session) {
	reason := EndSessionExpired
	if s.closedByClient {
		reason = EndSessionEnded
	}
	for s.waiterCount > 0 && e.cleanupBudget > 0 && e.workBudget > 0 {
		testprobe.Reached(testprobe.EngineSessionEndedWithWaiter)
		e.cleanupBudget--
		_, w, _ := cow.Min(&s.index.waitersByID)
		e.chargeWork(workPerWaiterRemoval * requestWorkUnits(w))
		e.endWaitAndGrantNext(w, reason)
	}
	for s.grantCount > 0 && e.cleanupBudget > 0 && e.workBudget > 0 {
		e.cleanupBudget--
		token, path := s.firstGrant()
		e.chargeWork(lockpath.Depth(path))
		if !e.orphanPersistentGrant(s, path, token, reason) {
			e.endGrant(path, token, reason)
		}
	}
	if e.cleanupBudget == 0 || e.workBudget == 0 {
		return // out of budget, so a later entry will finish the cleanup
	}
	e.cleanupBudget--
	e.emitEvent(Event{Kind: EventSessionDeleted, Session: s.id})
	cow.Delete(&e.endingSessions, 0, s.id)
	cow.Delete(&e.sessions, e.viewGeneration, s.id)
	delete(e.sessionsBySecret, s.secretHash)
	e.chargeResponseBytes(s, -int(s.cachedResponseBytes))
	s.usage.Sessions--
	e.dropUsageIfEmpty(s.usage)
	e.digest.dropSession(s)
}
