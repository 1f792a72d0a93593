package model

import (
	"slices"
	"strings"

	"lockstep/linearizability/history"
)

// ACL is an access control list. The zero value allows everything.
type ACL struct {
	rules  []history.AccessRule
	quotas []history.Quota
	// version is incremented on every update.
	version uint64
}

// ACL returns the current access control list.
func (s *Service) ACL() ACL { return s.acl }

func (s *Service) newACL(l history.ACL) ACL {
	return ACL{rules: l.Rules.Items(), quotas: l.Quotas.Items(), version: s.acl.version + 1}
}

// matches reports whether principal matches pattern.
func matches(pattern, principal string) bool {
	if start, open := strings.CutSuffix(pattern, "*"); open {
		return strings.HasPrefix(principal, start)
	}
	return pattern == principal
}

// May reports whether a principal has a permission on path. Every permission implies read, and admin
// implies all others. An ACL without rules allows everything.
func (a *ACL) May(principal string, permission history.Permissions, path string) bool {
	return len(a.rules) == 0 || slices.ContainsFunc(a.rules, func(r history.AccessRule) bool {
		return matches(r.Principal, principal) && Below(path, r.Path) &&
			(permission == history.PermissionRead || r.Permissions&(permission|history.PermissionAdmin) != 0)
	})
}

// ReadsAnyBelow reports whether a principal may read any path at or below a prefix.
func (a *ACL) ReadsAnyBelow(principal, prefix string) bool {
	return a.May(principal, history.PermissionRead, prefix) || slices.ContainsFunc(a.rules, func(r history.AccessRule) bool {
		return matches(r.Principal, principal) && Below(r.Path, prefix)
	})
}

// operator reports whether a principal may change permissions.
func (a *ACL) operator(principal string) bool {
	return a.May(principal, history.PermissionAdmin, everything)
}

// hasNoPermissions reports whether a principal has no permission anywhere.
func (a *ACL) hasNoPermissions(principal string) bool {
	return len(a.rules) > 0 && !slices.ContainsFunc(a.rules, func(r history.AccessRule) bool { return matches(r.Principal, principal) })
}

// setACL replaces the ACL and removes waiters that have lost the acquire permission. It rejects
// updates that leave no admin or accidentally lock out the caller.
func (s *Service) setACL(x *session, c *history.Command) history.Result {
	next := s.newACL(c.ACL)
	governed := slices.ContainsFunc(next.rules, func(r history.AccessRule) bool {
		return r.Path == everything && r.Permissions&history.PermissionAdmin != 0
	})
	turnsOff := len(next.rules) == 0 && len(s.acl.rules) > 0
	switch {
	case c.Version != s.acl.version:
		return s.reject(history.ReasonVersionMismatch)
	case len(next.rules) > 0 && !governed, !c.AllowLockout && (turnsOff || !next.operator(x.principal)):
		return s.reject(history.ReasonLockout)
	}
	s.acl = next
	s.change(history.Change{Kind: history.ChangeACLSet, Path: everything, Session: x.id, Name: x.principal})
	s.reviewing = (pass{})
	for _, r := range c.ACL.Revoked.Items() {
		s.revokePrincipal(r)
	}
	if len(next.rules) > 0 || s.isRevoking {
		s.reviewing.begin()
	}
	s.review()
	return s.done()
}

// revokePrincipal marks a principal's waiters for removal if r is a new revocation by name.
func (s *Service) revokePrincipal(r history.RevokedCertificate) {
	isKnown := slices.ContainsFunc(s.revokedNames, func(old history.RevokedCertificate) bool {
		return old.Principal == r.Principal && old.IssuedBefore >= r.IssuedBefore
	})
	if r.IssuedBefore == 0 || isKnown {
		return
	}
	s.revokedNames = append(s.revokedNames, r)
	s.isRevoking = true
	for _, w := range s.waiting() {
		w.isRevoked = w.isRevoked || revocationMatches(r.Principal, w.session.principal)
	}
}

// revocationMatches is like matches, but only node patterns match nodes, and the pattern for a DNS name may use any case.
func revocationMatches(pattern, principal string) bool {
	if strings.HasPrefix(principal, "node/") != strings.HasPrefix(pattern, "node/") {
		return false
	}
	return matches(pattern, principal) || strings.Contains(principal, ".") && matches(strings.ToLower(pattern), principal)
}

// mayWait reports whether w is not revoked, and its principal has the acquire permission on every requested lock.
func (s *Service) mayWait(w *waiter) bool {
	return !w.isRevoked && !slices.ContainsFunc(w.requested, func(r history.LockRequest) bool {
		return !s.acl.May(w.session.principal, history.PermissionAcquire, r.Path)
	})
}

// authorize denies a request that the ACL does not allow. Otherwise it returns the zero Result.
func (s *Service) authorize(x *session, c *history.Command) history.Result {
	below := s.acl.quota(x.principal, func(q history.Quota) uint32 { return q.PriorityBelow })
	if c.Kind == history.CommandAcquire && below > 0 && int(c.Priority) >= below {
		return s.overLimit(history.ReasonForbidden, "priority", below)
	}
	permission, path := requests[c.Kind].permission, c.Path
	switch c.Kind { //nolint:exhaustive // the requests table covers the rest
	case history.CommandAcquire:
		for _, r := range c.AdditionalLocks.Items() {
			if !s.acl.May(x.principal, permission, r.Path) {
				path = r.Path
			}
		}
	case history.CommandConvert:
		if g := s.grantNamed(x, c.Owner, c.Path, c.Token); g != nil && !history.AddsConflicts(c.Mode, g.mode) {
			return history.Result{}
		}
	case history.CommandRevoke:
		if g := s.holder(c.Path, c.Token); g != nil && g.session == s.ownerless && g.maker == x.principal {
			return history.Result{} // a principal may revoke its own persistent grant
		}
	case history.CommandSetACL, history.CommandInitRoutes, history.CommandSetClusters, history.CommandSetRoutes,
		history.CommandSpreadNamespace,
		history.CommandDrain, history.CommandCopyValues, history.CommandTransferRange, history.CommandAcceptRange,
		history.CommandActivateCluster:
		path = everything
	}
	if permission == 0 || s.acl.May(x.principal, permission, path) {
		return history.Result{}
	}
	return s.permissionDenied(permission, path)
}

// permissionDenied returns a permission denied result.
func (s *Service) permissionDenied(permission history.Permissions, path string) history.Result {
	r := s.reject(history.ReasonForbidden)
	r.Permission, r.Path = permission.String(), path
	return r
}

// overLimit rejects a request that exceeds a limit. quota is 0 unless the ACL sets that limit.
func (s *Service) overLimit(reason history.Reason, limit string, quota int) history.Result {
	r := s.reject(reason)
	r.Limit, r.Quota = limit, uint32(quota)
	return r
}

// review continues the scan for waiters that have lost their permissions.
func (s *Service) review() {
	s.proceed(&s.reviewing, 0, func(w *waiter) {
		if !w.session.over() && !s.mayWait(w) {
			s.evictWaiter(w, history.EndForbidden)
		}
	})
	s.isRevoking = s.isRevoking && s.reviewing.next != 0
}
