package model

import (
	"lockstep/linearizability/history"
)

// open creates a session, or returns the existing session with the same secret.
func (s *Service) open(c *history.Command) history.Result {
	for _, x := range s.sessions {
		if x.secretHash != c.SecretHash || x.lease != nil {
			continue
		}
		switch {
		case x.principal != c.Principal:
			return s.reject(history.ReasonWrongCredential)
		case x.over():
			return s.reject(history.ReasonSessionExpired)
		}
		return opened(x)
	}
	used, own := s.usageOf(c.Principal).Sessions, 0
	if used > 0 {
		own = used + 1 // a principal's first session is exempt from its share limit
	}
	quota := s.acl.quota(c.Principal, func(q history.Quota) uint32 { return q.Sessions })
	switch {
	case s.acl.hasNoPermissions(c.Principal):
		return s.reject(history.ReasonForbidden)
	case quota > 0 && used >= quota:
		return s.overLimit(history.ReasonQuota, "sessions of this principal", quota)
	}
	if limit := s.exceeded(c.Principal, limitSessions, uint64(s.limits.Sessions), len(s.sessions)-len(s.leases)+1, own); limit != "" {
		return s.exhausted(limit)
	}
	s.lastSession++
	x := &session{
		id: s.lastSession, state: history.SessionAlive,
		secretHash: c.SecretHash, principal: c.Principal, label: c.Label, ttl: c.TTL, grace: c.Grace,
		responses: make(map[uint64]response),
	}
	for _, o := range c.EnclosingOwners.Items() {
		if outer := s.sessions[o.Session]; outer != nil && outer.lease == nil && outer.principal == c.Principal {
			x.outers, s.nested = append(x.outers, o), true
		}
	}
	s.sessions[x.id] = x
	x.opened = s.change(history.Change{
		Kind: history.ChangeSessionOpened, Session: x.id, Name: c.Principal,
	})
	return opened(x)
}

func opened(x *session) history.Result {
	return history.Result{Kind: history.ResultOpened, Session: x.id, TTL: x.ttl, Grace: x.grace, Position: x.opened}
}
