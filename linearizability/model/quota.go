package model

import (
	"regexp"
	"slices"
	"strings"

	"lockstep/linearizability/history"
)

// principalQuota returns a principal's quota, or 0 if unlimited. An exact match takes precedence, followed by
// the longest pattern.
func (a *ACL) principalQuota(principal string, limit func(q history.Quota) uint32) int {
	best, bestScore := uint32(0), -1
	for _, q := range a.quotas {
		if q.Namespace != "" || !matchesPrincipal(q.Principal, principal) || limit(q) == 0 {
			continue
		}
		score := len(q.Principal)
		if q.Principal == principal {
			score = maxPrincipalBytes + 1
		}
		if score > bestScore {
			best, bestScore = limit(q), score
		}
	}
	return int(best)
}

// namespaceQuota returns a namespace's limit, falling back to the limit for "/". It returns 0 if neither is set.
func (a *ACL) namespaceQuota(namespace string, limit func(q history.Quota) uint32) (quota int) {
	for _, q := range a.quotas {
		if limit(q) != 0 && (q.Namespace == namespace || q.Namespace == rootPath && quota == 0) {
			quota = int(limit(q))
		}
	}
	return quota
}

// checkPrincipalQuota returns a rejection if a lock request would exceed its principal's quota.
func (s *Service) checkPrincipalQuota(w *waiter, mustWait bool) history.Result {
	principal := w.session.principal
	used := s.principalUsage(principal)
	maxLocks := s.acl.principalQuota(principal, func(q history.Quota) uint32 { return q.Locks })
	maxWaiters := s.acl.principalQuota(principal, func(q history.Quota) uint32 { return q.Waiters })
	switch {
	case maxLocks > 0 && s.needsLockQuota(w) && used.Locks+len(w.requestedLocks) > maxLocks:
		return s.rejectOverLimit(history.ReasonQuota, "locks held or waited for by this principal", maxLocks)
	case maxWaiters > 0 && mustWait && used.Waiters >= maxWaiters:
		return s.rejectOverLimit(history.ReasonQuota, "waiting requests of this principal", maxWaiters)
	}
	return history.Result{}
}

// needsLockQuota reports whether w needs additional lock quota. Waiting on the principal's own lock delay
// is exempt, so that a restarted client can reacquire its locks.
func (s *Service) needsLockQuota(w *waiter) bool {
	return w.convertingGrant == nil && slices.ContainsFunc(w.requestedLocks, func(r history.LockRequest) bool {
		l := s.locks[r.Path]
		return l == nil || len(l.lockDelays) == 0 || l.lockDelays[0].chargedPrincipal != w.session.principal
	})
}

// checkNamespaceQuota returns a rejection if the additional locks would exceed the namespace quota.
func (s *Service) checkNamespaceQuota(path string, addedLocks int) history.Result {
	namespace := namespaceOf(path)
	quota := s.acl.namespaceQuota(namespace, func(q history.Quota) uint32 { return q.Locks })
	if addedLocks == 0 || quota == 0 || len(s.lockPathsUnder(namespace))+addedLocks <= quota {
		return history.Result{}
	}
	return s.rejectOverLimit(history.ReasonQuota, "locks in use in "+namespace, quota)
}

// isValidACL reports whether an ACL is well formed, sorted and free of duplicates.
func isValidACL(list history.ACL) bool {
	rules := list.Rules.Items()
	quotas := list.Quotas.Items()
	revoked := list.Revoked.Items()
	for i, r := range rules {
		if !isValidPrincipalPattern(r.Principal) || r.Permissions == 0 || r.Path != rootPath && !isValidPath(r.Path) ||
			i > 0 && !isLexicallyBefore(rules[i-1].Path, r.Path, rules[i-1].Principal, r.Principal) {
			return false
		}
	}
	for i, q := range quotas {
		forNamespace := q.Namespace != ""
		switch {
		case forNamespace && (q != history.Quota{Namespace: q.Namespace, Locks: q.Locks, Limiters: q.Limiters, Runs: q.Runs}):
			return false
		case !forNamespace && !isValidPrincipalPattern(q.Principal):
			return false
		case forNamespace && q.Namespace != rootPath && (!isValidPath(q.Namespace) || namespaceOf(q.Namespace) != q.Namespace):
			return false
		case q == history.Quota{Principal: q.Principal, Namespace: q.Namespace}:
			return false
		case i > 0 && !isLexicallyBefore(quotas[i-1].Principal, q.Principal, quotas[i-1].Namespace, q.Namespace):
			return false
		}
	}
	for i, r := range revoked {
		if !isValidRevocation(r) || i > 0 && slices.Compare(revocationSortKey(revoked[i-1]), revocationSortKey(r)) >= 0 {
			return false
		}
	}
	return max(len(rules), len(quotas)) <= maxACLEntries
}

var (
	serialNumberRegexp  = regexp.MustCompile(`^(0|[1-9a-f][0-9a-f]*)$`)
	passwordIDRegexp    = regexp.MustCompile(`^[0-9a-f]{12}$`)
	malformedNameRegexp = regexp.MustCompile(`(?i)^\s|\s$|^(subject *[=:] *)?/?(cn|dns|uri) *[=:]`)
)

func revocationSortKey(r history.RevokedCertificate) []string {
	return []string{r.Principal, r.Serial, r.Password}
}

func isValidRevocation(r history.RevokedCertificate) bool {
	switch {
	case len(r.Principal) > maxPrincipalBytes:
		return false
	case r.Serial != "":
		return r.IssuedBefore == 0 && r.Password == "" && len(r.Serial) <= maxCertSerialDigits && serialNumberRegexp.MatchString(r.Serial)
	case r.Password != "":
		return r.IssuedBefore == 0 && passwordIDRegexp.MatchString(r.Password)
	}
	return r.IssuedBefore > 0 && isValidPrincipalPattern(r.Principal) && !malformedNameRegexp.MatchString(r.Principal)
}

func isValidPrincipalPattern(pattern string) bool {
	return pattern != "" && len(pattern) <= maxPrincipalBytes && !strings.Contains(pattern[:len(pattern)-1], "*")
}

// isLexicallyBefore reports whether (first, second) sorts before (nextFirst, nextSecond).
func isLexicallyBefore(first, nextFirst, second, nextSecond string) bool {
	return first < nextFirst || first == nextFirst && second < nextSecond
}
