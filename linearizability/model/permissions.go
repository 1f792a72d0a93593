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

func (s *Service) newACL(list history.ACL) ACL {
	return ACL{rules: list.Rules.Items(), quotas: list.Quotas.Items(), version: s.acl.version + 1}
}

func matchesPrincipal(pattern, principal string) bool {
	if prefix, hasWildcard := strings.CutSuffix(pattern, "*"); hasWildcard {
		return strings.HasPrefix(principal, prefix)
	}
	return pattern == principal
}

// Allows reports whether a principal has a permission on path. Every permission implies read, and admin
// implies all others. An ACL without rules allows everything.
func (a *ACL) Allows(principal string, permission history.Permissions, path string) bool {
	return len(a.rules) == 0 || slices.ContainsFunc(a.rules, func(r history.AccessRule) bool {
		return matchesPrincipal(r.Principal, principal) && IsAtOrBelow(path, r.Path) &&
			(permission == history.PermissionRead || r.Permissions&(permission|history.PermissionAdmin) != 0)
	})
}

// CanReadAnyBelow reports whether a principal may read any path at or below a prefix.
func (a *ACL) CanReadAnyBelow(principal, prefix string) bool {
	return a.Allows(principal, history.PermissionRead, prefix) || slices.ContainsFunc(a.rules, func(r history.AccessRule) bool {
		return matchesPrincipal(r.Principal, principal) && IsAtOrBelow(r.Path, prefix)
	})
}

// isOperator reports whether a principal may change permissions.
func (a *ACL) isOperator(principal string) bool {
	return a.Allows(principal, history.PermissionAdmin, rootPath)
}

func (a *ACL) hasNoPermissions(principal string) bool {
	return len(a.rules) > 0 && !slices.ContainsFunc(a.rules, func(r history.AccessRule) bool {
		return matchesPrincipal(r.Principal, principal)
	})
}

// setACL replaces the ACL and removes waiters that have lost the acquire permission. It rejects
// updates that leave no admin or accidentally lock out the caller.
func (s *Service) setACL(sess *session, c *history.Command) history.Result {
	next := s.newACL(c.ACL)
	hasAdmin := slices.ContainsFunc(next.rules, func(r history.AccessRule) bool {
		return r.Path == rootPath && r.Permissions&history.PermissionAdmin != 0
	})
	disablesACL := len(next.rules) == 0 && len(s.acl.rules) > 0
	switch {
	case c.Version != s.acl.version:
		return s.reject(history.ReasonVersionMismatch)
	case len(next.rules) > 0 && !hasAdmin, !c.AllowLockout && (disablesACL || !next.isOperator(sess.principal)):
		return s.reject(history.ReasonLockout)
	}
	s.acl = next
	s.emitChange(history.Change{Kind: history.ChangeACLSet, Path: rootPath, Session: sess.id, Name: sess.principal})
	s.permissionScan = (waiterScan{})
	for _, r := range c.ACL.Revoked.Items() {
		s.revokePrincipal(r)
	}
	if len(next.rules) > 0 || s.isRevokingPrincipal {
		s.permissionScan.start()
	}
	s.continuePermissionScan()
	return s.doneResult()
}

// revokePrincipal marks a principal's waiters for removal if r is a new revocation by name.
func (s *Service) revokePrincipal(r history.RevokedCertificate) {
	isKnown := slices.ContainsFunc(s.revokedPrincipals, func(old history.RevokedCertificate) bool {
		return old.Principal == r.Principal && old.IssuedBefore >= r.IssuedBefore
	})
	if r.IssuedBefore == 0 || isKnown {
		return
	}
	s.revokedPrincipals = append(s.revokedPrincipals, r)
	s.isRevokingPrincipal = true
	for _, w := range s.allWaiters() {
		w.isRevoked = w.isRevoked || revocationMatchesPrincipal(r.Principal, w.session.principal)
	}
}

// revocationMatchesPrincipal is like matchesPrincipal, but only node patterns match nodes, and the
// pattern for a DNS name may use any case.
func revocationMatchesPrincipal(pattern, principal string) bool {
	if strings.HasPrefix(principal, "node/") != strings.HasPrefix(pattern, "node/") {
		return false
	}
	return matchesPrincipal(pattern, principal) || strings.Contains(principal, ".") && matchesPrincipal(strings.ToLower(pattern), principal)
}

// isAllowedToWait reports whether w is not revoked, and its principal has the acquire permission on
// every requested lock.
func (s *Service) isAllowedToWait(w *waiter) bool {
	return !w.isRevoked && !slices.ContainsFunc(w.requestedLocks, func(r history.LockRequest) bool {
		return !s.acl.Allows(w.session.principal, history.PermissionAcquire, r.Path)
	})
}

// authorize denies a request that the ACL does not allow. Otherwise it returns the zero Result.
func (s *Service) authorize(sess *session, c *history.Command) history.Result {
	priorityLimit := s.acl.principalQuota(sess.principal, func(q history.Quota) uint32 { return q.PriorityBelow })
	if c.Kind == history.CommandAcquire && priorityLimit > 0 && int(c.Priority) >= priorityLimit {
		return s.rejectOverLimit(history.ReasonForbidden, "priority", priorityLimit)
	}
	permission, path := sessionCommandSpecs[c.Kind].permission, c.Path
	switch c.Kind { //nolint:exhaustive // sessionCommandSpecs covers the rest
	case history.CommandAcquire:
		for _, r := range c.AdditionalLocks.Items() {
			if !s.acl.Allows(sess.principal, permission, r.Path) {
				path = r.Path
			}
		}
	case history.CommandConvert:
		if g := s.findOwnerGrant(sess, c.Owner, c.Path, c.Token); g != nil && !history.HasExtraConflicts(c.Mode, g.mode) {
			return history.Result{}
		}
	case history.CommandRevoke:
		if g := s.grantByToken(c.Path, c.Token); g != nil && g.session == s.orphanSession && g.creatorPrincipal == sess.principal {
			return history.Result{} // a principal may revoke its own persistent grant
		}
	case history.CommandSetACL, history.CommandInitRoutes, history.CommandSetClusters, history.CommandSetRoutes,
		history.CommandSpreadNamespace,
		history.CommandDrain, history.CommandCopyValues, history.CommandTransferRange, history.CommandAcceptRange,
		history.CommandActivateCluster, history.CommandRaiseRestoreTime:
		path = rootPath
	}
	if permission == 0 || s.acl.Allows(sess.principal, permission, path) {
		return history.Result{}
	}
	return s.rejectForbidden(permission, path)
}

func (s *Service) rejectForbidden(permission history.Permissions, path string) history.Result {
	r := s.reject(history.ReasonForbidden)
	r.Permission, r.Path = permission.String(), path
	return r
}

// rejectOverLimit rejects a request that exceeds a limit. quota is 0 unless the ACL sets that limit.
func (s *Service) rejectOverLimit(reason history.Reason, limit string, quota int) history.Result {
	r := s.reject(reason)
	r.Limit, r.Quota = limit, uint32(quota)
	return r
}

func (s *Service) continuePermissionScan() {
	s.continueWaiterScan(&s.permissionScan, 0, func(w *waiter) {
		if !w.session.hasEnded() && !s.isAllowedToWait(w) {
			s.evictWaiter(w, history.EndForbidden)
		}
	})
	s.isRevokingPrincipal = s.isRevokingPrincipal && s.permissionScan.nextWaiterID != 0
}
