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
	// asked is the original request, minus the fields that may change on retry.
	asked history.Command
	// claimBy is the time by which the client must retry its request to keep the lease. It is 0 once the
	// client has been sent its grants.
	claimBy time.Duration
	// longest is the longest hold limit that the lease has had, not counting the current TTL.
	longest time.Duration
	// adopter identifies the caller that has adopted the lease, or is 0 if none has. Only the adopter
	// may extend or release an adopted lease.
	adopter uint64
	// lost is the reason that the lease first lost a grant or its queue position. It is 0 if the lease is intact.
	lost history.EndReason
}

// leaseOf returns the lease with the given secret hash, or nil if there is none.
func (s *Service) leaseOf(secretHash string) *session {
	return first(s.leases, func(x *session) bool { return x.secretHash == secretHash })
}

// acquireOf converts a lease request to an acquire command with sorted locks.
func acquireOf(c *history.Command) *history.Command {
	all := append([]history.LockRequest{
		{Path: c.Path, Mode: c.Mode, Permits: c.Permits, TotalPermits: c.TotalPermits},
	}, c.AdditionalLocks.Items()...)
	slices.SortFunc(all, func(a, b history.LockRequest) int { return strings.Compare(a.Path, b.Path) })
	return &history.Command{
		Kind: history.CommandAcquire, Sequence: 1, Owner: 1, Wait: c.Wait, Priority: c.Priority, Hold: c.Hold, LockDelay: c.LockDelay,
		Path: all[0].Path, Mode: all[0].Mode, Permits: all[0].Permits, TotalPermits: all[0].TotalPermits,
		AdditionalLocks: history.ListOf(all[1:]...),
	}
}

func invalidLease(c *history.Command) bool {
	switch {
	case strings.Trim(c.SecretHash, "0") == "" || len(c.Principal) > maxPrincipalBytes:
		return true
	case c.Kind == history.CommandChangeKeys:
		return invalidKeys(c)
	case c.Kind == history.CommandAcquireLease:
		return invalidAcquire(acquireOf(c)) || invalidValue(c) || len(c.Label) > maxLabelBytes || c.Data != "" && c.Mode != history.Exclusive
	}
	return c.Path != "" && !validPath(c.Path) || c.Hold != 0 && !within(c.Hold, minHold, maxHold)
}

// acquireLease creates a lease, or returns its current status if the request is a retry.
func (s *Service) acquireLease(c *history.Command) history.Result {
	if r := s.receiptOf(c.SecretHash); r != nil {
		return s.rejectionIn(r)
	}
	asked := *c
	asked.Label, asked.Wait = "", 0
	x := s.leaseOf(c.SecretHash)
	var r history.Result
	switch {
	case x == nil:
		if rejection := s.misroutedLease(c); rejection.Reason != 0 {
			return rejection // no receipt is stored
		}
		if limit := s.overMemory(c.Principal, leaseBytes); limit != "" {
			return s.exhausted(limit)
		}
		x = s.beginLease(c, asked)
		r = s.ask(x, c)
	case x.lease.asked != asked:
		return s.reject(history.ReasonSecretReused)
	case x.lease.claimBy == 0:
		return cmp.Or(s.checkAdopter(x, c), s.unreliable(x), s.leased(x))
	case len(x.grants) > 0:
		r = cmp.Or(s.unreliable(x), s.checkLeaseValue(c))
	}
	if r.Reason == 0 {
		return s.claimLease(x, c)
	}
	s.empty(x, history.EndAbandoned, history.EndAbandoned)
	s.endLease(x, r)
	r.Position = s.position()
	return r
}

func (s *Service) beginLease(c *history.Command, asked history.Command) *session {
	s.lastSession++
	x := &session{
		id: s.lastSession, state: history.SessionAlive, secretHash: c.SecretHash, principal: c.Principal,
		label: c.Label, ttl: c.Hold, opened: s.position(), lease: &lease{asked: asked},
	}
	s.sessions[x.id], s.leases = x, append(s.leases, x)
	return x
}

// ask grants, queues or rejects a new lease's lock request.
func (s *Service) ask(x *session, c *history.Command) history.Result {
	if denied := s.authorize(x, acquireOf(c)); denied.Reason != 0 {
		return denied
	}
	if r := s.checkLeaseValue(c); r.Reason != 0 {
		return r
	}
	return s.acquire(x, acquireOf(c))
}

// checkLeaseValue returns a rejection if the version check fails or the value cannot be written.
func (s *Service) checkLeaseValue(c *history.Command) history.Result {
	switch l := cmp.Or(s.locks[c.Path], &lock{}); {
	case c.Data != "" && !s.acl.May(c.Principal, history.PermissionWrite, c.Path):
		return s.permissionDenied(history.PermissionWrite, c.Path)
	case c.CheckVersion && c.IfVersion != l.value.Version:
		return s.reject(history.ReasonVersionMismatch)
	case c.Data != "":
		return s.checkValueCapacity(c.Principal, l, c)
	}
	return history.Result{}
}

// claimLease writes the value and returns the grants. If the lease is still waiting, it renews the
// queue position instead.
func (s *Service) claimLease(x *session, c *history.Command) history.Result {
	x.lease.claimBy = 0
	if len(x.waits) > 0 {
		x.lease.claimBy = s.now + claimWithin
		s.deadline(x.lease.claimBy)
	} else if c.Data != "" {
		s.writeValue(x, &history.Command{Path: c.Path, Token: s.leased(x).Grant.Token, Data: c.Data, Ephemeral: true})
	}
	return s.leased(x)
}

func (s *Service) leased(x *session) history.Result {
	r := history.Result{Kind: history.ResultLeased, Session: x.id, Time: s.now, Position: s.position()}
	for _, w := range x.waits {
		r.Waiter, r.WaitersAhead = w.id, s.waiterInfo(w, w.requested).WaitersAhead
	}
	var others []history.Grant
	for _, g := range x.grants {
		if g.lock.path == x.lease.asked.Path {
			r.Grant, r.HoldRemaining = g.info(), s.remaining(g.until)
		} else {
			others = append(others, g.info())
		}
	}
	r.AdditionalGrants = history.ListOf(others...)
	return r
}

// overdue reports whether a lease has expired but has not been cleaned up yet.
func (s *Service) overdue(x *session) bool {
	return slices.ContainsFunc(x.grants, func(g *grant) bool { return g.until != 0 && g.until <= s.now })
}

// unreliable returns a rejection if a lease is lost, expired or being revoked.
func (s *Service) unreliable(x *session) history.Result {
	switch {
	case x.lease.lost != 0:
		return s.leaseEnded(x.lease.lost)
	case s.overdue(x):
		return s.leaseEnded(history.EndHoldExpired)
	case slices.ContainsFunc(x.grants, func(g *grant) bool { return g.revocation != 0 }):
		return s.reject(history.ReasonRevoked)
	}
	return history.Result{}
}

func (s *Service) leaseEnded(why history.EndReason) history.Result {
	if why == history.EndWaitTimedOut {
		return s.reject(history.ReasonTimedOut)
	}
	r := s.reject(history.ReasonLeaseEnded)
	r.EndReason = why
	return r
}

// unclaimed returns the number of a principal's leases whose grants have not yet been sent to the client.
func (s *Service) unclaimed(principal string) int {
	return len(those(s.leases, func(x *session) bool { return x.principal == principal && x.lease.claimBy != 0 }))
}
