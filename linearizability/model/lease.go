package model

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"lockstep/linearizability/history"
)

// lease is the extra state of a session that represents a lease. A lease has one owner and one
// request, and is controlled through its secret.
type lease struct {
	// originalRequest is the original request, minus the fields that may change on retry.
	originalRequest history.Command
	// claimDeadline is the time by which the client must retry its request to keep the lease. It is 0 once the
	// client has been sent its grants.
	claimDeadline time.Duration
	// longestHoldLimit is the longest hold limit that the lease has had, not counting the current TTL.
	longestHoldLimit time.Duration
	// adopterID identifies the caller that has adopted the lease, or is 0 if none has. Only the adopter
	// may extend or release an adopted lease.
	adopterID uint64
	// lossReason is the reason that the lease first lost a grant or its queue position. It is 0 if
	// the lease is intact.
	lossReason history.EndReason
}

// findLease returns the lease with the given secret hash, or nil if there is none.
func (s *Service) findLease(secretHash string) *session {
	return findFirst(s.leases, func(sess *session) bool { return sess.secretHash == secretHash })
}

// leaseAcquireCommand converts a lease request to an acquire command with sorted locks.
func leaseAcquireCommand(c *history.Command) *history.Command {
	locks := append([]history.LockRequest{
		{Path: c.Path, Mode: c.Mode, Permits: c.Permits, TotalPermits: c.TotalPermits},
	}, c.AdditionalLocks.Items()...)
	slices.SortFunc(locks, func(a, b history.LockRequest) int { return strings.Compare(a.Path, b.Path) })
	return &history.Command{
		Kind: history.CommandAcquire, Sequence: 1, Owner: 1, Wait: c.Wait, Priority: c.Priority, Hold: c.Hold, LockDelay: c.LockDelay,
		Path: locks[0].Path, Mode: locks[0].Mode, Permits: locks[0].Permits, TotalPermits: locks[0].TotalPermits,
		AdditionalLocks: history.ListOf(locks[1:]...),
	}
}

func isInvalidLeaseCommand(c *history.Command) bool {
	switch {
	case strings.Trim(c.SecretHash, "0") == "" || len(c.Principal) > maxPrincipalBytes:
		return true
	case c.Kind == history.CommandChangeKeys:
		return isInvalidChangeKeys(c)
	case c.Kind == history.CommandAcquireLease:
		return isInvalidAcquire(leaseAcquireCommand(c)) || isInvalidSetValue(c) || len(c.Label) > maxLabelBytes ||
			c.Data != "" && c.Mode != history.Exclusive
	}
	return c.Path != "" && !isValidPath(c.Path) || c.Hold != 0 && !isDurationBetween(c.Hold, minHoldLimit, maxHoldLimit)
}

// acquireLease creates a lease, or returns its current status if the request is a retry.
func (s *Service) acquireLease(c *history.Command) history.Result {
	if r := s.findSecretReceipt(c.SecretHash); r != nil {
		return s.rejectionFromReceipt(r)
	}
	request := *c
	request.Label, request.Wait = "", 0
	sess := s.findLease(c.SecretHash)
	var r history.Result
	switch {
	case sess == nil:
		if rejection := s.checkLeaseRouting(c); rejection.Reason != 0 {
			return rejection // no receipt is stored
		}
		if limit := s.memoryLimitExceededByBytes(c.Principal, leaseMemoryBytes); limit != "" {
			return s.rejectExhausted(limit)
		}
		sess = s.createLease(c, request)
		r = s.acquireLeaseLocks(sess, c)
	case sess.lease.originalRequest != request:
		return s.reject(history.ReasonSecretReused)
	case sess.lease.claimDeadline == 0:
		return cmp.Or(s.checkLeaseAdopter(sess, c), s.checkLeaseValid(sess), s.leaseResult(sess))
	case len(sess.grants) > 0:
		r = cmp.Or(s.checkLeaseValid(sess), s.checkLeaseValue(c))
	}
	if r.Reason == 0 {
		return s.claimLease(sess, c)
	}
	s.endLeaseWaitAndGrants(sess, history.EndAbandoned, history.EndAbandoned)
	s.removeLease(sess, r)
	r.Position = s.currentPosition()
	return r
}

func (s *Service) createLease(c *history.Command, request history.Command) *session {
	s.lastSessionID++
	sess := &session{
		id: s.lastSessionID, state: history.SessionAlive, secretHash: c.SecretHash, principal: c.Principal,
		label: c.Label, ttl: c.Hold, openPosition: s.currentPosition(), lease: &lease{originalRequest: request},
	}
	s.sessions[sess.id], s.leases = sess, append(s.leases, sess)
	return sess
}

func (s *Service) acquireLeaseLocks(sess *session, c *history.Command) history.Result {
	if denied := s.authorize(sess, leaseAcquireCommand(c)); denied.Reason != 0 {
		return denied
	}
	if r := s.checkLeaseValue(c); r.Reason != 0 {
		return r
	}
	return s.acquire(sess, leaseAcquireCommand(c))
}

// checkLeaseValue returns a rejection if the version check fails or the value cannot be written.
func (s *Service) checkLeaseValue(c *history.Command) history.Result {
	switch l := cmp.Or(s.locks[c.Path], &lock{}); {
	case c.Data != "" && !s.acl.Allows(c.Principal, history.PermissionWrite, c.Path):
		return s.rejectForbidden(history.PermissionWrite, c.Path)
	case c.CheckVersion && c.IfVersion != l.value.Version:
		return s.reject(history.ReasonVersionMismatch)
	case c.Data != "":
		return s.checkValueCapacity(c.Principal, l, c)
	}
	return history.Result{}
}

// claimLease writes the value and returns the grants. If the lease is still waiting, it renews the
// queue position instead.
func (s *Service) claimLease(sess *session, c *history.Command) history.Result {
	sess.lease.claimDeadline = 0
	if len(sess.waiters) > 0 {
		sess.lease.claimDeadline = s.now + leaseClaimTimeout
		s.trackDeadline(sess.lease.claimDeadline)
	} else if c.Data != "" {
		s.writeValue(sess, &history.Command{Path: c.Path, Token: s.leaseResult(sess).Grant.Token, Data: c.Data, Ephemeral: true})
	}
	return s.leaseResult(sess)
}

func (s *Service) leaseResult(sess *session) history.Result {
	r := history.Result{Kind: history.ResultLeased, Session: sess.id, Time: s.now, Position: s.currentPosition()}
	for _, w := range sess.waiters {
		r.Waiter, r.WaitersAhead = w.id, s.waiterInfo(w, w.requestedLocks).WaitersAhead
	}
	var others []history.Grant
	for _, g := range sess.grants {
		if g.lock.path == sess.lease.originalRequest.Path {
			r.Grant, r.HoldRemaining = g.info(), s.remainingHoldTime(g.expiresAt)
		} else {
			others = append(others, g.info())
		}
	}
	r.AdditionalGrants = history.ListOf(others...)
	return r
}

// isLeaseExpired reports whether a lease has expired but has not been cleaned up yet.
func (s *Service) isLeaseExpired(sess *session) bool {
	return slices.ContainsFunc(sess.grants, func(g *grant) bool { return g.expiresAt != 0 && g.expiresAt <= s.now })
}

// checkLeaseValid returns a rejection if a lease is lost, expired or being revoked.
func (s *Service) checkLeaseValid(sess *session) history.Result {
	switch {
	case sess.lease.lossReason != 0:
		return s.rejectLeaseEnded(sess.lease.lossReason)
	case s.isLeaseExpired(sess):
		return s.rejectLeaseEnded(history.EndHoldExpired)
	case slices.ContainsFunc(sess.grants, func(g *grant) bool { return g.revocationID != 0 }):
		return s.reject(history.ReasonRevoked)
	}
	return history.Result{}
}

func (s *Service) rejectLeaseEnded(reason history.EndReason) history.Result {
	if reason == history.EndWaitTimedOut {
		return s.reject(history.ReasonTimedOut)
	}
	r := s.reject(history.ReasonLeaseEnded)
	r.EndReason = reason
	return r
}

// countUnclaimedLeases returns the number of a principal's leases whose grants have not yet been
// sent to the client.
func (s *Service) countUnclaimedLeases(principal string) int {
	return len(filter(s.leases, func(sess *session) bool { return sess.principal == principal && sess.lease.claimDeadline != 0 }))
}
