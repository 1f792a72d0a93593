package authz

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"lockstep/api/lockpath"
)

// MaxEntries is the maximum number of rules in a list. The same limit applies separately to quotas and to passwords.
const MaxEntries = 1024

// ACL is an access control list. There are no deny rules, so rules cannot conflict and their order
// does not affect the result. A list with no rules allows everything.
//
// A List must not be changed once it is in use.
type ACL struct {
	// Rules is sorted by path and principal.
	Rules []Rule
	// Quotas is sorted by principal and namespace.
	Quotas []Quota
	// Revoked is sorted by principal, serial number and password ID.
	Revoked []Revocation
	// Passwords is sorted by ID and excludes revoked passwords.
	Passwords []Password
}

// Rule grants permissions on a path and its descendants to all principals that match a pattern.
type Rule struct {
	// Principal is a principal name. A trailing "*" matches any suffix.
	Principal   string
	Path        string
	Permissions Permissions
}

func (r Rule) compare(other Rule) int {
	return cmp.Or(strings.Compare(r.Path, other.Path), strings.Compare(r.Principal, other.Principal))
}

// String formats a rule as a sentence without a final period.
func (r Rule) String() string {
	return fmt.Sprintf("%s may %v at %s", r.Principal, r.Permissions, r.Path)
}

// Sort puts the rules, quotas and revocations in canonical order.
func (acl *ACL) Sort() {
	slices.SortFunc(acl.Rules, Rule.compare)
	slices.SortFunc(acl.Quotas, Quota.compare)
	slices.SortFunc(acl.Revoked, Revocation.compare)
}

// WithChange returns the result of applying change. The rules and quotas in change
// replace the existing ones, while revocations and password updates are applied incrementally.
func (acl *ACL) WithChange(change *ACL) (after ACL, err error) {
	after = ACL{Rules: change.Rules, Quotas: change.Quotas, Revoked: acl.Revoked, Passwords: slices.Clone(acl.Passwords)}
	for i := range change.Passwords {
		if err := after.changePassword(&change.Passwords[i]); err != nil {
			return ACL{}, err
		}
	}
	after.AddRevocations(change.Revoked...)
	return after, after.checkRevocationLimits()
}

// MatchesPattern reports whether a principal matches a pattern.
func MatchesPattern(pattern, principal string) bool {
	if start, open := strings.CutSuffix(pattern, "*"); open {
		return strings.HasPrefix(principal, start)
	}
	return pattern == principal
}

// Validate checks the ACL. It calls checkName to validate each principal name.
func (acl *ACL) Validate(checkName func(string) error) error {
	return cmp.Or(acl.checkRules(checkName), acl.checkQuotas(checkName), acl.checkRevocations(checkName),
		acl.checkPasswords(checkName))
}

func (acl *ACL) checkRules(checkName func(string) error) error {
	if len(acl.Rules) > MaxEntries {
		return fmt.Errorf("too many ACL rules (%d, maximum %d): use patterns for principals that have the same permissions",
			len(acl.Rules), MaxEntries)
	}
	for i, r := range acl.Rules {
		if err := checkPattern(r.Principal, checkName); err != nil {
			return err
		}
		if !r.Permissions.Valid() {
			return fmt.Errorf("the rule for %q on %q has no valid permission", r.Principal, r.Path)
		}
		if err := lockpath.ValidatePrefix(r.Path); err != nil {
			return fmt.Errorf("invalid rule for %q on %q: %w", r.Principal, r.Path, err)
		}
		if i == 0 {
			continue
		}
		switch c := acl.Rules[i-1].compare(r); {
		case c == 0:
			return fmt.Errorf("duplicate rules for %q on %s: combine them into one rule", r.Principal, r.Path)
		case c > 0:
			return errors.New("rules must be sorted by path and principal")
		}
	}
	return nil
}

func checkPattern(pattern string, checkName func(string) error) error {
	if pattern == "" {
		return errors.New("principal must not be empty: use * to match all principals")
	}
	if i := strings.IndexByte(pattern, '*'); i >= 0 && i < len(pattern)-1 {
		return fmt.Errorf("invalid principal %q: * is allowed only at the end", pattern)
	}
	return checkName(pattern)
}

// RedundantRule pairs a redundant rule with another rule that already grants the same permissions.
type RedundantRule struct{ Rule, CoveredBy Rule }

// RedundantRules returns the rules that can be removed without changing any permissions.
func (acl *ACL) RedundantRules() (idle []RedundantRule) {
	for _, r := range acl.Rules {
		i := slices.IndexFunc(acl.Rules, func(by Rule) bool {
			return by != r && patternIncludes(by.Principal, r.Principal) && lockpath.Contains(by.Path, r.Path) &&
				r.Permissions.withImplied()&^by.Permissions.withImplied() == 0
		})
		if i >= 0 {
			idle = append(idle, RedundantRule{Rule: r, CoveredBy: acl.Rules[i]})
		}
	}
	return idle
}

// patternIncludes reports whether pattern matches every principal that other matches.
func patternIncludes(pattern, other string) bool {
	start, open := strings.CutSuffix(pattern, "*")
	return pattern == other || open && strings.HasPrefix(strings.TrimSuffix(other, "*"), start)
}

// EntriesFor returns the rules and quotas that apply to principal.
func (acl *ACL) EntriesFor(principal string) ACL {
	return ACL{
		Rules: acl.PermissionsOf(principal).Rules(),
		Quotas: slices.DeleteFunc(slices.Clone(acl.Quotas), func(q Quota) bool {
			if q.Namespace != "" {
				return !acl.PermissionsOf(principal).Allows(Read, q.Namespace)
			}
			return !MatchesPattern(q.Principal, principal)
		}),
	}
}

// HasOperator reports whether any principal is an operator.
func (acl *ACL) HasOperator() bool {
	return slices.ContainsFunc(acl.Rules, func(r Rule) bool { return r.Path == lockpath.Root && r.Permissions&Admin != 0 })
}
