package model

import (
	"fmt"

	"lockstep/linearizability/history"
)

// open opens a session, or returns the one that the same secret has opened.
func (s *Service) open(c *history.Command) history.Result {
	for _, x := range s.sessions {
		if x.secretHash != c.SecretHash || x.lease != nil {
			continue
		}
		switch {
		case x.principal != c.Principal:
			return s.refuse(history.ReasonNotYours)
		case x.over():
			return s.refuse(history.ReasonSessionExpired)
		case x.incarnation != 1 || x.left:
			return s.refuse(history.ReasonSessionSuperseded)
		}
		return opened(x)
	}
	used, own := s.usageOf(c.Principal).Sessions, 0
	if used > 0 {
		own = used + 1 // there is always room for the next principal
	}
	quota := s.acl.quota(c.Principal, func(q history.Quota) uint32 { return q.Sessions })
	switch {
	case s.acl.powerless(c.Principal):
		return s.refuse(history.ReasonForbidden)
	case quota > 0 && used >= quota:
		return s.refuseFor(history.ReasonQuota, fmt.Sprintf("%d sessions of this principal", quota))
	}
	if limit := s.exceeded(c.Principal, limitSessions, uint64(s.limits.Sessions), len(s.sessions)-len(s.leases)+1, own); limit != "" {
		return s.exhausted(limit)
	}
	s.lastSession++
	x := &session{
		id: s.lastSession, incarnation: 1, state: history.SessionAlive,
		secretHash: c.SecretHash, principal: c.Principal, label: c.Label, ttl: c.TTL, grace: c.Grace,
		openTTL: c.TTL, openGrace: c.Grace, answers: make(map[uint64]answer),
	}
	for _, o := range c.Outers.Items() {
		if outer := s.sessions[o.Session]; outer != nil && outer.lease == nil && outer.principal == c.Principal {
			x.outers, s.nested = append(x.outers, o), true
		}
	}
	s.sessions[x.id] = x
	x.opened = s.change(history.Change{
		Kind: history.ChangeSessionOpened, Session: x.id, Incarnation: 1, Name: c.Principal,
	})
	return opened(x)
}

func opened(x *session) history.Result {
	return history.Result{
		Kind: history.ResultOpened, Session: x.id, Incarnation: x.incarnation, TTL: x.ttl, Grace: x.grace, TTLVersion: x.ttlVersion,
		Position: x.opened,
	}
}

// takeOver increments the incarnation for a new process, once for each nonce.
func (s *Service) takeOver(c *history.Command) history.Result {
	if x := s.sessions[c.Session]; x != nil && x.principal != c.Principal && !s.acl.May(c.Principal, history.Read, everything) {
		return s.refuse(history.ReasonSessionUnknown) // session IDs can be guessed
	}
	x, refusal := s.living(c.Session)
	if x == nil {
		return refusal
	}
	if x.secretHash != c.SecretHash || x.principal != c.Principal {
		return s.refuse(history.ReasonNotYours)
	}
	for _, t := range x.takeOvers {
		if t.nonce != c.Nonce {
			continue
		}
		if t.incarnation != x.incarnation || x.left {
			return s.refuse(history.ReasonSessionSuperseded)
		}
		return s.takenOver(x, t)
	}
	if !x.left {
		x.takenOver = true
		x.takeoverWaitFrom = s.now
		x.fresh = true
	}
	x.left = false
	x.incarnation++
	at := s.change(history.Change{Kind: history.ChangeSessionTakenOver, Session: x.id, Incarnation: x.incarnation})
	// The requests of earlier processes are settled for the new one, which continues after the last
	// sequence that they used.
	x.acked = x.lastSequence
	clear(x.answers)
	t := takeOver{nonce: c.Nonce, incarnation: x.incarnation, position: at, lastSequence: x.lastSequence}
	x.takeOvers = append(x.takeOvers, t)
	x.takeOvers = x.takeOvers[max(0, len(x.takeOvers)-takeOversKept):]
	return s.takenOver(x, t)
}

func (s *Service) takenOver(x *session, t takeOver) history.Result {
	return history.Result{
		Kind: history.ResultTakenOver, Incarnation: t.incarnation, TTL: x.ttl, Grace: x.grace, TTLVersion: x.ttlVersion,
		Position: t.position, LastSequence: t.lastSequence, TakeoverWait: s.takeoverWait(x),
	}
}
