package authz

import (
	"slices"
	"strings"

	"lockstep/api/lockpath"
)

// PrincipalAccess holds one principal's permissions. It is immutable. A nil pointer allows everything.
type PrincipalAccess struct {
	rules []Rule
	// readableSpans holds the ranges of readable paths, in order.
	readableSpans []PathSpan
}

// PathSpan is the half-open range of paths [From, To), in byte order.
type PathSpan struct{ From, To string }

// PermissionsOf returns the permissions of a principal. A nil list has no rules.
func (acl *ACL) PermissionsOf(principal string) *PrincipalAccess {
	if acl == nil || len(acl.Rules) == 0 {
		return nil
	}
	access := new(PrincipalAccess)
	for _, r := range acl.Rules {
		if MatchesPattern(r.Principal, principal) {
			access.rules = append(access.rules, r)
		}
	}
	access.readableSpans = mergeRuleSpans(access.rules)
	return access
}

// Allows reports whether the principal has permission v on path. v must be a single permission.
func (a *PrincipalAccess) Allows(v Permissions, path string) bool {
	_, may := a.GrantingRule(v, path)
	return may
}

// GrantingRule returns the rule that grants permission v on path. It returns the zero Rule and true if access
// control is off.
func (a *PrincipalAccess) GrantingRule(v Permissions, path string) (Rule, bool) {
	if a == nil {
		return Rule{}, true
	}
	for _, r := range a.rules {
		if r.Permissions.withImplied()&v != 0 && lockpath.Contains(r.Path, path) {
			return r, true
		}
	}
	return Rule{}, false
}

// HasAnyPermission reports whether the principal has at least one permission on any path.
func (a *PrincipalAccess) HasAnyPermission() bool { return a == nil || len(a.rules) > 0 }

// IsOperator reports whether the principal may change members, permissions and quotas.
func (a *PrincipalAccess) IsOperator() bool { return a.Allows(Admin, lockpath.Root) }

// Rules returns the rules that apply to the principal.
func (a *PrincipalAccess) Rules() []Rule {
	if a == nil {
		return nil
	}
	return slices.Clone(a.rules)
}

// ReadableSpans returns the sorted path ranges under prefix that the principal can read.
func (a *PrincipalAccess) ReadableSpans(prefix string) []PathSpan {
	below := SubtreeSpans(prefix)
	if a == nil {
		return below
	}
	var both []PathSpan
	for _, s := range a.readableSpans {
		for _, t := range below {
			if from, to := max(s.From, t.From), min(s.To, t.To); from < to {
				both = append(both, PathSpan{from, to})
			}
		}
	}
	slices.SortFunc(both, PathSpan.compare)
	return both
}

func (s PathSpan) compare(t PathSpan) int { return strings.Compare(s.From, t.From) }

// SubtreeSpans returns the ranges that cover prefix and its descendants. They are not contiguous because, for
// example, "/a-b" sorts between "/a" and "/a/b".
func SubtreeSpans(prefix string) []PathSpan {
	if prefix == lockpath.Root {
		return []PathSpan{{"/", "0"}}
	}
	from, to := lockpath.DescendantRange(prefix)
	return []PathSpan{{prefix, prefix + "\x00"}, {from, to}}
}

// mergeRuleSpans merges the paths covered by rules into sorted, non-overlapping ranges.
func mergeRuleSpans(rules []Rule) (joined []PathSpan) {
	var parts []PathSpan
	for _, r := range rules {
		parts = append(parts, SubtreeSpans(r.Path)...)
	}
	slices.SortFunc(parts, PathSpan.compare)
	for _, s := range parts {
		if last := len(joined) - 1; last >= 0 && s.From <= joined[last].To {
			joined[last].To = max(joined[last].To, s.To)
		} else {
			joined = append(joined, s)
		}
	}
	return joined
}
