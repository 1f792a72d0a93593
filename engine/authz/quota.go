package authz

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"lockstep/api/lockpath"
)

// Quota limits resource usage for each principal that matches a pattern. A limit of 0 is unset and
// falls back to the next most specific pattern.
//
// If Namespace is set instead of Principal, the quota applies to all locks in that namespace regardless of
// principal. This includes values, lock delays and persistent locks whose sessions have ended.
type Quota struct {
	Principal string
	// Namespace is a top-level path such as "/orders", or "/" to set the default for all namespaces.
	Namespace string
	// Sessions, Locks and Waiters limit the number of open sessions, locks (held, requested or left over)
	// and waiting requests.
	Sessions, Locks, Waiters uint32
	// Watches limits the number of open watches, and Requests limits the number of requests per second.
	// Both are enforced per node.
	Watches, Requests uint32
	// PriorityBelow is an exclusive upper limit on request priority.
	PriorityBelow uint32
	// Limiters and Runs limit the number of active rate limiters and run records. They can also be set on a namespace.
	Limiters, Runs uint32
}

func (q *Quota) limitFields() [8]*uint32 {
	return [...]*uint32{&q.Sessions, &q.Locks, &q.Waiters, &q.Watches, &q.Requests, &q.PriorityBelow, &q.Limiters, &q.Runs}
}

// IsEmpty reports whether the quota sets no limits.
func (q Quota) IsEmpty() bool { return q == Quota{Principal: q.Principal, Namespace: q.Namespace} }

func (q Quota) compare(other Quota) int {
	return cmp.Or(strings.Compare(q.Principal, other.Principal), strings.Compare(q.Namespace, other.Namespace))
}

// NamespaceQuota returns the effective quota for a namespace. Unset limits fall back to the quota for "/".
func (acl *ACL) NamespaceQuota(namespace string) Quota {
	var own, root Quota
	for i := range acl.Quotas {
		switch acl.Quotas[i].Namespace {
		case namespace:
			own = acl.Quotas[i]
		case lockpath.Root:
			root = acl.Quotas[i]
		}
	}
	return Quota{
		Namespace: namespace, Locks: cmp.Or(own.Locks, root.Locks),
		Limiters: cmp.Or(own.Limiters, root.Limiters), Runs: cmp.Or(own.Runs, root.Runs),
	}
}

// PrincipalQuota returns the effective quota for a principal. Each limit comes from the most
// specific quota that sets it, with exact names taking precedence over patterns and longer patterns
// over shorter ones.
func (acl *ACL) PrincipalQuota(principal string) Quota {
	quota := Quota{Principal: principal}
	if acl == nil || len(acl.Quotas) == 0 {
		return quota
	}
	matching := slices.DeleteFunc(slices.Clone(acl.Quotas),
		func(q Quota) bool { return q.Namespace != "" || !MatchesPattern(q.Principal, principal) })
	slices.SortStableFunc(matching, func(a, b Quota) int {
		return cmp.Or(-compareBool(a.Principal == principal, b.Principal == principal), cmp.Compare(len(b.Principal), len(a.Principal)))
	})
	for i := range matching {
		for k, limit := range matching[i].limitFields() {
			if own := quota.limitFields()[k]; *own == 0 {
				*own = *limit
			}
		}
	}
	return quota
}

func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	default:
		return -1
	}
}

func (acl *ACL) checkQuotas(checkName func(string) error) error {
	if len(acl.Quotas) > MaxEntries {
		return fmt.Errorf("too many quotas (%d, maximum %d): use principal patterns", len(acl.Quotas), MaxEntries)
	}
	for i, q := range acl.Quotas {
		if err := q.validate(checkName); err != nil {
			return err
		}
		if q.IsEmpty() {
			return fmt.Errorf("the quota for %q sets no limit", q.Principal+q.Namespace)
		}
		if i > 0 && acl.Quotas[i-1].compare(q) >= 0 {
			return fmt.Errorf("the quota for %q is listed twice or out of order", q.Principal+q.Namespace)
		}
	}
	return nil
}

func (q Quota) validate(checkName func(string) error) error {
	if q.Namespace == "" {
		return checkPattern(q.Principal, checkName)
	}
	if q.Principal != "" || q != (Quota{Namespace: q.Namespace, Locks: q.Locks, Limiters: q.Limiters, Runs: q.Runs}) {
		return fmt.Errorf("the quota for namespace %s can only limit locks, limiters and runs: set other quotas on principals", q.Namespace)
	}
	if lockpath.ValidatePrefix(q.Namespace) != nil || lockpath.Namespace(q.Namespace) != q.Namespace {
		return fmt.Errorf("invalid quota namespace %q: use a top-level path such as /orders, or / for all namespaces",
			q.Namespace)
	}
	return nil
}
