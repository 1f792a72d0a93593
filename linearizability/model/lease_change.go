package model

import (
	"cmp"
	"slices"

	"lockstep/linearizability/history"
)

// extendLease extends a lease, provided that the client has received its grants and the lease still
// holds all of them.
func (s *Service) extendLease(c *history.Command) history.Result {
	sess := s.findLease(c.SecretHash)
	if sess == nil {
		return s.rejectMissingLease(c.SecretHash)
	}
	if r := cmp.Or(s.checkLeasePermission(c.Principal, sess), s.checkLeaseAdopter(sess, c), s.checkLeaseValid(sess)); r.Reason != 0 {
		return r
	}
	if sess.lease.claimDeadline != 0 || !sess.hasMatchingGrant(c) {
		return s.reject(history.ReasonNotHolder)
	}
	if c.Adopter != 0 && sess.ttl == 0 {
		return s.reject(history.ReasonInvalid)
	}
	if c.Adopter != sess.lease.adopterID {
		s.adoptLease(sess, c)
	}
	if c.Nonce != 0 {
		if s.findSecretReceipt(extensionReceiptHash(c)) != nil {
			return s.leaseResult(sess)
		}
		if s.memoryLimitExceededByBytes(c.Principal, receiptMemoryBytes) == "" {
			s.storeSecretReceipt(extensionReceiptHash(c), c.Principal, s.reject(history.ReasonSecretReused))
		}
	}
	sess.lease.longestHoldLimit = max(sess.lease.longestHoldLimit, c.Hold)
	for _, g := range sess.grants {
		s.extendGrant(sess, &history.Command{Owner: g.ownerID, Path: g.lock.path, Token: g.token, Hold: cmp.Or(c.Hold, sess.ttl)})
	}
	return s.leaseResult(sess)
}

// adoptLease gives a lease to its first adopter, whose TTL replaces the remaining time even if it is shorter.
func (s *Service) adoptLease(sess *session, c *history.Command) {
	sess.lease.adopterID = c.Adopter
	sess.lease.longestHoldLimit = max(sess.lease.longestHoldLimit, sess.ttl)
	sess.ttl = cmp.Or(c.Hold, sess.ttl)
	for _, g := range sess.grants {
		if g.expiresAt != s.now+sess.ttl {
			s.setGrantExpiry(g, s.now+sess.ttl)
		}
	}
}

// releaseLease releases a lease. If the lease does not exist yet, it prevents a delayed acquire from
// creating it.
func (s *Service) releaseLease(c *history.Command) history.Result {
	sess, released := s.findLease(c.SecretHash), s.rejectLeaseEnded(history.EndReleased)
	switch {
	case sess == nil && s.findSecretReceipt(c.SecretHash) == nil:
		if limit := s.memoryLimitExceededByBytes(c.Principal, receiptMemoryBytes); limit != "" {
			return s.rejectExhausted(limit)
		}
		s.storeSecretReceipt(c.SecretHash, c.Principal, s.reject(history.ReasonCancelled))
		return s.reject(history.ReasonLeaseUnknown)
	case sess == nil && s.rejectMissingLease(c.SecretHash) == released:
		return s.doneResult()
	case sess == nil:
		return s.rejectMissingLease(c.SecretHash)
	case c.Principal != sess.principal && s.checkLeasePermission(c.Principal, sess).Reason != 0:
		return s.checkLeasePermission(c.Principal, sess)
	case s.checkLeaseAdopter(sess, c).Reason != 0:
		return s.checkLeaseAdopter(sess, c)
	case s.isLeaseExpired(sess):
		return s.checkLeaseValid(sess)
	case !sess.hasMatchingGrant(c):
		return s.reject(history.ReasonNotHolder)
	}
	s.endLeaseWaitAndGrants(sess, history.EndCancelled, history.EndReleased)
	s.removeLease(sess, released)
	return s.doneResult()
}

func (s *Service) checkLeaseAdopter(sess *session, c *history.Command) history.Result {
	if sess.lease.adopterID == 0 || sess.lease.adopterID == c.Adopter {
		return history.Result{}
	}
	return s.reject(history.ReasonAdopted)
}

func (s *Service) rejectMissingLease(secretHash string) history.Result {
	if r := s.findSecretReceipt(secretHash); r != nil && r.reason == history.ReasonLeaseEnded {
		return s.rejectionFromReceipt(r)
	}
	return s.reject(history.ReasonLeaseUnknown)
}

// hasMatchingGrant reports whether the lease has a grant matching the command's optional path and token.
func (sess *session) hasMatchingGrant(c *history.Command) bool {
	return c.Path == "" && c.Token == 0 || slices.ContainsFunc(sess.grants, func(g *grant) bool {
		return (c.Path == "" || c.Path == g.lock.path) && (c.Token == 0 || c.Token == g.token)
	})
}

// checkLeasePermission returns a rejection unless the principal may acquire every lock in the lease.
func (s *Service) checkLeasePermission(principal string, sess *session) history.Result {
	var locks []history.LockRequest
	for _, g := range sess.grants {
		locks = append(locks, g.lockRequest())
	}
	for _, w := range sess.waiters {
		locks = append(locks, w.requestedLocks...)
	}
	if slices.ContainsFunc(locks, func(r history.LockRequest) bool { return !s.acl.Allows(principal, history.PermissionAcquire, r.Path) }) {
		return s.rejectForbidden(history.PermissionAcquire, "")
	}
	return history.Result{}
}

// expireUnclaimedLease expires a lease whose caller has stopped polling.
func (s *Service) expireUnclaimedLease(sess *session) {
	sess.lease.claimDeadline = 0
	for _, w := range sess.waiters {
		s.chargeWork(dequeueWorkCost * s.workCost(w))
	}
	for _, g := range sess.grants {
		s.chargeWork(g.lock.pathDepth())
	}
	s.endLeaseWaitAndGrants(sess, history.EndAbandoned, history.EndAbandoned)
}

func (s *Service) endLeaseWaitAndGrants(sess *session, waitReason, grantReason history.EndReason) {
	if len(sess.waiters) > 0 {
		s.endWait(sess.waiters[0], waitReason)
		s.grantUnblockedWaiters()
	}
	for len(sess.grants) > 0 {
		s.endGrant(sess.grants[0], grantReason)
	}
}

// recordLeaseLoss records why a lease lost a grant or its queue position. Only the first reason is kept.
func (sess *session) recordLeaseLoss(reason history.EndReason) {
	if sess.lease != nil && sess.lease.lossReason == 0 {
		sess.lease.lossReason = reason
	}
}

func (s *Service) removeEmptyLeases() {
	for _, sess := range filter(s.leases, func(sess *session) bool { return len(sess.grants)+len(sess.waiters) == 0 }) {
		s.removeLease(sess, s.rejectLeaseEnded(sess.lease.lossReason))
	}
}

// removeLease removes an empty lease and stores a receipt so that retries are rejected.
func (s *Service) removeLease(sess *session, rejection history.Result) {
	delete(s.sessions, sess.id)
	s.leases = removeElement(s.leases, sess)
	if !sess.isRedisKey() && sess.lease.lossReason != history.EndMoved {
		s.storeSecretReceipt(sess.secretHash, sess.principal, rejection)
	}
}
