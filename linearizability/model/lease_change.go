package model

import (
	"cmp"
	"slices"

	"lockstep/linearizability/history"
)

// extendLease extends a lease, provided that the client has received its grants and the lease still
// holds all of them.
func (s *Service) extendLease(c *history.Command) history.Result {
	x := s.leaseOf(c.SecretHash)
	if x == nil {
		return s.noLease(c.SecretHash)
	}
	if r := cmp.Or(s.forbidsLease(c.Principal, x), s.checkAdopter(x, c), s.unreliable(x)); r.Reason != 0 {
		return r
	}
	if x.lease.claimBy != 0 || !x.fulfills(c) {
		return s.reject(history.ReasonNotHolder)
	}
	if c.Adopter != 0 && x.ttl == 0 {
		return s.reject(history.ReasonInvalid)
	}
	if c.Adopter != x.lease.adopter {
		s.adopt(x, c)
	}
	if c.Nonce != 0 {
		if s.receiptOf(extensionHash(c)) != nil {
			return s.leased(x)
		}
		if s.overMemory(c.Principal, receiptBytes) == "" {
			s.keepReceipt(extensionHash(c), c.Principal, s.reject(history.ReasonSecretReused))
		}
	}
	x.lease.longest = max(x.lease.longest, c.Hold)
	for _, g := range x.grants {
		s.extend(x, &history.Command{Owner: g.owner, Path: g.lock.path, Token: g.token, Hold: cmp.Or(c.Hold, x.ttl)})
	}
	return s.leased(x)
}

// adopt gives a lease to its first adopter, whose TTL replaces the remaining time even if it is shorter.
func (s *Service) adopt(x *session, c *history.Command) {
	x.lease.adopter = c.Adopter
	x.lease.longest = max(x.lease.longest, x.ttl)
	x.ttl = cmp.Or(c.Hold, x.ttl)
	for _, g := range x.grants {
		if g.until != s.now+x.ttl {
			s.moveEnd(g, s.now+x.ttl)
		}
	}
}

// releaseLease releases a lease. If the lease does not exist yet, it prevents a delayed acquire from
// creating it.
func (s *Service) releaseLease(c *history.Command) history.Result {
	x, released := s.leaseOf(c.SecretHash), s.leaseEnded(history.EndReleased)
	switch {
	case x == nil && s.receiptOf(c.SecretHash) == nil:
		if limit := s.overMemory(c.Principal, receiptBytes); limit != "" {
			return s.exhausted(limit)
		}
		s.keepReceipt(c.SecretHash, c.Principal, s.reject(history.ReasonCancelled))
		return s.reject(history.ReasonLeaseUnknown)
	case x == nil && s.noLease(c.SecretHash) == released:
		return s.done()
	case x == nil:
		return s.noLease(c.SecretHash)
	case c.Principal != x.principal && s.forbidsLease(c.Principal, x).Reason != 0:
		return s.forbidsLease(c.Principal, x)
	case s.checkAdopter(x, c).Reason != 0:
		return s.checkAdopter(x, c)
	case s.overdue(x):
		return s.unreliable(x)
	case !x.fulfills(c):
		return s.reject(history.ReasonNotHolder)
	}
	s.empty(x, history.EndCancelled, history.EndReleased)
	s.endLease(x, released)
	return s.done()
}

// checkAdopter returns a rejection if another caller has adopted the lease.
func (s *Service) checkAdopter(x *session, c *history.Command) history.Result {
	if x.lease.adopter == 0 || x.lease.adopter == c.Adopter {
		return history.Result{}
	}
	return s.reject(history.ReasonAdopted)
}

// noLease returns the rejection for a secret with no active lease.
func (s *Service) noLease(secretHash string) history.Result {
	if r := s.receiptOf(secretHash); r != nil && r.reason == history.ReasonLeaseEnded {
		return s.rejectionIn(r)
	}
	return s.reject(history.ReasonLeaseUnknown)
}

// fulfills reports whether the lease has a grant matching the command's optional path and token.
func (x *session) fulfills(c *history.Command) bool {
	return c.Path == "" && c.Token == 0 || slices.ContainsFunc(x.grants, func(g *grant) bool {
		return (c.Path == "" || c.Path == g.lock.path) && (c.Token == 0 || c.Token == g.token)
	})
}

// forbidsLease returns a rejection unless the principal may acquire every lock in the lease.
func (s *Service) forbidsLease(principal string, x *session) history.Result {
	var locks []history.LockRequest
	for _, g := range x.grants {
		locks = append(locks, g.want())
	}
	for _, w := range x.waits {
		locks = append(locks, w.requested...)
	}
	if slices.ContainsFunc(locks, func(r history.LockRequest) bool { return !s.acl.May(principal, history.PermissionAcquire, r.Path) }) {
		return s.permissionDenied(history.PermissionAcquire, "")
	}
	return history.Result{}
}

// abandon expires a lease whose caller has stopped polling.
func (s *Service) abandon(x *session) {
	x.lease.claimBy = 0
	for _, w := range x.waits {
		s.spend(movesToEnd * s.movesOf(w))
	}
	for _, g := range x.grants {
		s.spend(g.lock.depth())
	}
	s.empty(x, history.EndAbandoned, history.EndAbandoned)
}

// empty removes a lease's waiter and grants.
func (s *Service) empty(x *session, ofWait, ofGrants history.EndReason) {
	if len(x.waits) > 0 {
		s.endWait(x.waits[0], ofWait)
		s.settle()
	}
	for len(x.grants) > 0 {
		s.endGrant(x.grants[0], ofGrants)
	}
}

// loses records why a lease lost a grant or its queue position. Only the first reason is kept.
func (x *session) loses(why history.EndReason) {
	if x.lease != nil && x.lease.lost == 0 {
		x.lease.lost = why
	}
}

// endEmptyLeases removes leases with no grants or waiters.
func (s *Service) endEmptyLeases() {
	for _, x := range those(s.leases, func(x *session) bool { return len(x.grants)+len(x.waits) == 0 }) {
		s.endLease(x, s.leaseEnded(x.lease.lost))
	}
}

// endLease removes an empty lease and stores a receipt so that retries are rejected.
func (s *Service) endLease(x *session, rejection history.Result) {
	delete(s.sessions, x.id)
	s.leases = remove(s.leases, x)
	if !x.isKey() && x.lease.lost != history.EndMoved {
		s.keepReceipt(x.secretHash, x.principal, rejection)
	}
}
