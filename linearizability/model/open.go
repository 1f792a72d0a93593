package model

import (
	"lockstep/linearizability/history"
)

// openSession creates a session, or returns the existing session with the same secret.
func (s *Service) openSession(c *history.Command) history.Result {
	for _, sess := range s.sessions {
		if sess.secretHash != c.SecretHash || sess.lease != nil {
			continue
		}
		switch {
		case sess.principal != c.Principal:
			return s.reject(history.ReasonWrongCredential)
		case sess.hasEnded():
			return s.reject(history.ReasonSessionExpired)
		}
		return sessionOpenedResult(sess)
	}
	sessionCount, ownUsage := s.principalUsage(c.Principal).Sessions, 0
	if sessionCount > 0 {
		ownUsage = sessionCount + 1 // a principal's first session is exempt from its share limit
	}
	quota := s.acl.principalQuota(c.Principal, func(q history.Quota) uint32 { return q.Sessions })
	switch {
	case s.acl.hasNoPermissions(c.Principal):
		return s.reject(history.ReasonForbidden)
	case quota > 0 && sessionCount >= quota:
		return s.rejectOverLimit(history.ReasonQuota, "sessions of this principal", quota)
	}
	if limit := s.exceededLimitName(c.Principal, limitNameSessions, uint64(s.limits.Sessions),
		len(s.sessions)-len(s.leases)+1, ownUsage); limit != "" {
		return s.rejectExhausted(limit)
	}
	s.lastSessionID++
	sess := &session{
		id: s.lastSessionID, state: history.SessionAlive,
		secretHash: c.SecretHash, principal: c.Principal, label: c.Label, ttl: c.TTL, gracePeriod: c.Grace,
		cachedResponses: make(map[uint64]cachedResponse),
	}
	for _, o := range c.EnclosingOwners.Items() {
		if outer := s.sessions[o.Session]; outer != nil && outer.lease == nil && outer.principal == c.Principal {
			sess.enclosingOwners, s.hasNestedSessions = append(sess.enclosingOwners, o), true
		}
	}
	s.sessions[sess.id] = sess
	sess.openPosition = s.emitChange(history.Change{
		Kind: history.ChangeSessionOpened, Session: sess.id, Name: c.Principal,
	})
	return sessionOpenedResult(sess)
}

func sessionOpenedResult(sess *session) history.Result {
	return history.Result{Kind: history.ResultOpened, Session: sess.id, TTL: sess.ttl, Grace: sess.gracePeriod, Position: sess.openPosition}
}
