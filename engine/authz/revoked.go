package authz

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"lockstep/engine/unicode15"
)

// These limits keep the list small enough for one snapshot record. Revocations cannot be deleted, but
// an operator who reaches a limit can still revoke credentials with a broader entry, such as "*".
const (
	// MaxRevokedIDs is the maximum number of revoked serial numbers and password IDs. Active passwords
	// count toward the limit so that they can always be revoked.
	MaxRevokedIDs = 1 << 16
	// MaxRevokedNames is the maximum number of revoked names and patterns, not counting "*" and "node/*".
	MaxRevokedNames = 1 << 14
)

const nodePrincipalPrefix = "node/"

var (
	// serialNumberPattern matches a serial number in canonical form. X.509 limits serial numbers to 20 bytes.
	serialNumberPattern = regexp.MustCompile(`^(0|[1-9a-f][0-9a-f]{0,39})$`)
	// subjectFieldPrefix matches prefixes such as "CN=" that appear in naming rules and openssl output.
	subjectFieldPrefix = regexp.MustCompile(`(?i)^(subject *[=:] *)?/?(cn|dns|uri) *[=:] *`)
)

// Credential identifies a certificate by its serial number, or a password by its ID.
type Credential struct {
	Principal, Serial, PasswordID string
	// IssuedAt is in Unix seconds.
	IssuedAt int64
}

// Revocation permanently revokes credentials. Exactly one of Serial, IssuedBefore and Password is set.
type Revocation struct {
	// Principal is a pattern, as in a Rule, if IssuedBefore is set. Otherwise it is only a label, so a
	// wrong name cannot disable the revocation.
	Principal string
	// Serial revokes the certificate with this serial number.
	Serial string
	// IssuedBefore revokes all credentials issued before this time, in Unix seconds.
	IssuedBefore int64
	// Password revokes the password with this ID, and prevents it from being issued again.
	Password string
}

func (r Revocation) compare(other Revocation) int {
	return cmp.Or(strings.Compare(r.Principal, other.Principal), strings.Compare(r.Serial, other.Serial),
		strings.Compare(r.Password, other.Password))
}

// AppliesToNodes reports whether the revocation applies to node principals.
func (r Revocation) AppliesToNodes() bool { return strings.HasPrefix(r.Principal, nodePrincipalPrefix) }

// Covers reports whether r revokes a credential.
func (r Revocation) Covers(c Credential) bool {
	switch {
	case r.Serial != "":
		return r.Serial == c.Serial
	case r.Password != "":
		return r.Password == c.PasswordID
	}
	return c.IssuedAt < r.IssuedBefore && r.MatchesPrincipal(c.Principal)
}

// MatchesPrincipal reports whether a revocation by name applies to a principal.
func (r Revocation) MatchesPrincipal(principal string) bool {
	if strings.HasPrefix(principal, nodePrincipalPrefix) && !r.AppliesToNodes() {
		return false // "*" matches all clients but not nodes
	}
	// DNS names are lowercased when they are mapped to principals.
	return MatchesPattern(r.Principal, principal) ||
		strings.Contains(principal, ".") && MatchesPattern(unicode15.ToLower(r.Principal), principal)
}

// IsNearMatch is like Covers, but ignores case and issue times. It is used to find near matches for
// operator input.
func (r Revocation) IsNearMatch(c Credential) bool {
	r.Principal, c.Principal = unicode15.ToLower(r.Principal), unicode15.ToLower(c.Principal)
	r.IssuedBefore = c.IssuedAt + 1
	return r.Covers(c)
}

// RevocationIndex finds revocations without scanning them all. Patterns are stored under "*".
type RevocationIndex map[string][]Revocation

// NewRevocationIndex indexes revocations by serial number, password ID or lowercase name.
func NewRevocationIndex(revocations []Revocation) RevocationIndex {
	index := make(RevocationIndex, len(revocations))
	for _, r := range revocations {
		key := cmp.Or(r.Serial, r.Password, unicode15.ToLower(r.Principal))
		if strings.HasSuffix(key, "*") {
			key = "*"
		}
		index[key] = append(index[key], r)
	}
	return index
}

// FindRevocation returns an entry that revokes a credential, if there is one.
func (i RevocationIndex) FindRevocation(c Credential) (by Revocation, revoked bool) {
	for _, key := range [...]string{cmp.Or(c.Serial, c.PasswordID), unicode15.ToLower(c.Principal), "*"} {
		if by, revoked := findRevocation(i[key], c); revoked {
			return by, true
		}
	}
	return Revocation{}, false
}

// FindRevocation is like RevocationIndex.FindRevocation, but scans the whole list.
func (acl *ACL) FindRevocation(c Credential) (by Revocation, revoked bool) {
	return findRevocation(acl.Revoked, c)
}

func findRevocation(in []Revocation, c Credential) (by Revocation, revoked bool) {
	for _, r := range in {
		if r.Covers(c) {
			return r, true
		}
	}
	return Revocation{}, false
}

// UnlistedRevocations returns the revocations that are not yet in the list. acl may be nil.
func (acl *ACL) UnlistedRevocations(revocations []Revocation) []Revocation {
	if acl == nil {
		return revocations
	}
	return slices.DeleteFunc(slices.Clone(revocations), func(r Revocation) bool {
		i, found := slices.BinarySearchFunc(acl.Revoked, r, Revocation.compare)
		return found && acl.Revoked[i].IssuedBefore >= r.IssuedBefore
	})
}

// AddRevocations adds revocations and replaces the affected passwords with tombstones, which prevents them
// from being reissued with a later date. It does not modify the list's existing slices.
func (acl *ACL) AddRevocations(revocations ...Revocation) {
	added := acl.UnlistedRevocations(revocations)
	if len(added) == 0 {
		return
	}
	all, index := slices.Concat(acl.Revoked, added), NewRevocationIndex(added)
	var kept []Password
	for _, p := range acl.Passwords {
		if _, revoked := index.FindRevocation(p.credential()); revoked {
			all = append(all, Revocation{Principal: p.Principal, Password: p.ID})
		} else {
			kept = append(kept, p)
		}
	}
	slices.SortFunc(all, func(a, b Revocation) int { return cmp.Or(a.compare(b), cmp.Compare(b.IssuedBefore, a.IssuedBefore)) })
	acl.Revoked = slices.CompactFunc(all, func(a, b Revocation) bool { return a.compare(b) == 0 })
	acl.Passwords = kept
}

// RevocationUsage returns the number of entries that count toward MaxRevokedIDs and MaxRevokedNames.
func (acl *ACL) RevocationUsage() (ids, names int) {
	for _, r := range acl.Revoked {
		if r.IssuedBefore == 0 {
			ids++
		} else if r.Principal != "*" && r.Principal != nodePrincipalPrefix+"*" {
			names++
		}
	}
	return ids + len(acl.Passwords), names
}

func (acl *ACL) checkRevocationLimits() error {
	switch ids, names := acl.RevocationUsage(); {
	case ids > MaxRevokedIDs:
		return fmt.Errorf("reached the limit of %d passwords and revoked serial numbers: use certificates and revoke by name", MaxRevokedIDs)
	case names > MaxRevokedNames:
		return fmt.Errorf("reached the limit of %d revoked names: revoke a serial number, a listed pattern, * or node/*", MaxRevokedNames)
	}
	return nil
}

// TrimSubjectPrefix removes surrounding whitespace and a prefix such as "dns:" or "CN=" from a name.
func TrimSubjectPrefix(name string) string {
	return subjectFieldPrefix.ReplaceAllString(strings.TrimSpace(name), "")
}

func (acl *ACL) checkRevocations(checkName func(string) error) error {
	for i, r := range acl.Revoked {
		if err := cmp.Or(checkName(r.Principal), r.validate(checkName)); err != nil {
			return err
		}
		if i > 0 && acl.Revoked[i-1].compare(r) >= 0 {
			return fmt.Errorf("the revocation for %q is listed twice or out of order", r.Principal+r.Serial)
		}
	}
	return nil
}

func (r Revocation) validate(checkName func(string) error) error {
	switch {
	case r.Serial != "" && r.Password == "" && r.IssuedBefore == 0:
		if !serialNumberPattern.MatchString(r.Serial) {
			return fmt.Errorf("invalid serial number %.64q: must be up to 40 lowercase hexadecimal digits without leading zeros", r.Serial)
		}
		return nil
	case r.Serial == "" && r.Password != "" && r.IssuedBefore == 0:
		return checkPasswordID(r.Password)
	case r.Serial != "" || r.Password != "" || r.IssuedBefore <= 0:
		return errors.New("a revocation needs exactly one of: a serial number, a password ID, or a principal with a time")
	case r.Principal != TrimSubjectPrefix(r.Principal):
		return fmt.Errorf("invalid principal %q: use the bare name %q", r.Principal, TrimSubjectPrefix(r.Principal))
	}
	return checkPattern(r.Principal, checkName)
}
