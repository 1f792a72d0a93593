package model

import (
	"regexp"
	"slices"
	"strings"

	"lockstep/linearizability/history"
)

// quota returns a principal's quota, or 0 if unlimited. An exact match takes precedence, followed by
// the longest pattern.
func (a *ACL) quota(principal string, bound func(q history.Quota) uint32) int {
	best, closest := uint32(0), -1
	for _, q := range a.quotas {
		if q.Namespace != "" || !matches(q.Principal, principal) || bound(q) == 0 {
			continue
		}
		near := len(q.Principal)
		if q.Principal == principal {
			near = maxPrincipalBytes + 1
		}
		if near > closest {
			best, closest = bound(q), near
		}
	}
	return int(best)
}

// namespaceQuota returns a namespace's limit, falling back to the limit for "/". It returns 0 if neither is set.
func (a *ACL) namespaceQuota(namespace string, limit func(q history.Quota) uint32) (quota int) {
	for _, q := range a.quotas {
		if limit(q) != 0 && (q.Namespace == namespace || q.Namespace == everything && quota == 0) {
			quota = int(limit(q))
		}
	}
	return quota
}

// overQuota returns a rejection if a lock request would exceed its principal's quota.
func (s *Service) overQuota(w *waiter, waits bool) history.Result {
	principal := w.session.principal
	used := s.usageOf(principal)
	locks := s.acl.quota(principal, func(q history.Quota) uint32 { return q.Locks })
	waiters := s.acl.quota(principal, func(q history.Quota) uint32 { return q.Waiters })
	switch {
	case locks > 0 && s.addsLocks(w) && used.Locks+len(w.requested) > locks:
		return s.overLimit(history.ReasonQuota, "locks held or waited for by this principal", locks)
	case waiters > 0 && waits && used.Waiters >= waiters:
		return s.overLimit(history.ReasonQuota, "waiting requests of this principal", waiters)
	}
	return history.Result{}
}

// addsLocks reports whether w needs additional lock quota. Waiting on the principal's own lock delay
// is exempt, so that a restarted client can reacquire its locks.
func (s *Service) addsLocks(w *waiter) bool {
	return w.converts == nil && slices.ContainsFunc(w.requested, func(r history.LockRequest) bool {
		l := s.locks[r.Path]
		return l == nil || len(l.lockDelays) == 0 || l.lockDelays[0].maker != w.session.principal
	})
}

// overNamespaceQuota returns a rejection if the additional locks would exceed the namespace quota.
func (s *Service) overNamespaceQuota(path string, more int) history.Result {
	namespace := namespaceOf(path)
	quota := s.acl.namespaceQuota(namespace, func(q history.Quota) uint32 { return q.Locks })
	if more == 0 || quota == 0 || len(s.paths(namespace))+more <= quota {
		return history.Result{}
	}
	return s.overLimit(history.ReasonQuota, "locks in use in "+namespace, quota)
}

// validACL reports whether an ACL is well formed, sorted and free of duplicates.
func validACL(l history.ACL) bool {
	rules := l.Rules.Items()
	quotas := l.Quotas.Items()
	revoked := l.Revoked.Items()
	for i, r := range rules {
		if !validPattern(r.Principal) || r.Permissions == 0 || r.Path != everything && !validPath(r.Path) ||
			i > 0 && !inOrder(rules[i-1].Path, r.Path, rules[i-1].Principal, r.Principal) {
			return false
		}
	}
	for i, q := range quotas {
		named := q.Namespace != ""
		switch {
		case named && (q != history.Quota{Namespace: q.Namespace, Locks: q.Locks, Limiters: q.Limiters, Runs: q.Runs}):
			return false
		case !named && !validPattern(q.Principal):
			return false
		case named && q.Namespace != everything && (!validPath(q.Namespace) || namespaceOf(q.Namespace) != q.Namespace):
			return false
		case q == history.Quota{Principal: q.Principal, Namespace: q.Namespace}:
			return false
		case i > 0 && !inOrder(quotas[i-1].Principal, q.Principal, quotas[i-1].Namespace, q.Namespace):
			return false
		}
	}
	for i, r := range revoked {
		if !validRevocation(r) || i > 0 && slices.Compare(revocationKey(revoked[i-1]), revocationKey(r)) >= 0 {
			return false
		}
	}
	return max(len(rules), len(quotas)) <= maxACL
}

var (
	serialNumber  = regexp.MustCompile(`^(0|[1-9a-f][0-9a-f]*)$`)
	passwordID    = regexp.MustCompile(`^[0-9a-f]{12}$`)
	decoratedName = regexp.MustCompile(`(?i)^\s|\s$|^(subject *[=:] *)?/?(cn|dns|uri) *[=:]`)
)

func revocationKey(r history.RevokedCertificate) []string {
	return []string{r.Principal, r.Serial, r.Password}
}

func validRevocation(r history.RevokedCertificate) bool {
	switch {
	case len(r.Principal) > maxPrincipalBytes:
		return false
	case r.Serial != "":
		return r.IssuedBefore == 0 && r.Password == "" && len(r.Serial) <= maxSerial && serialNumber.MatchString(r.Serial)
	case r.Password != "":
		return r.IssuedBefore == 0 && passwordID.MatchString(r.Password)
	}
	return r.IssuedBefore > 0 && validPattern(r.Principal) && !decoratedName.MatchString(r.Principal)
}

func validPattern(pattern string) bool {
	return pattern != "" && len(pattern) <= maxPrincipalBytes && !strings.Contains(pattern[:len(pattern)-1], "*")
}

// inOrder reports whether (first, second) sorts before (nextFirst, nextSecond).
func inOrder(first, nextFirst, second, nextSecond string) bool {
	return first < nextFirst || first == nextFirst && second < nextSecond
}
