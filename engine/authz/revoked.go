package authz

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// nodes is the prefix of node principals.
const nodes = "node/"

var (
	// serialSyntax is how nodes format a serial number. X.509 allows 20 bytes.
	serialSyntax = regexp.MustCompile(`^(0|[1-9a-f][0-9a-f]{0,39})$`)
	// fieldPrefix matches what naming rules and openssl put before a name.
	fieldPrefix = regexp.MustCompile(`(?i)^(subject *[=:] *)?/?(cn|dns|uri) *[=:] *`)
)

// Credential identifies a certificate by its serial number, or a password by its ID.
type Credential struct {
	Principal, Serial, Password string
	// Issued is in seconds since 1970.
	Issued int64
}

// Revoked permanently revokes credentials. Exactly one of Serial, Before and Password is set.
type Revoked struct {
	// Principal is a pattern, as in a Rule, if Before is set. Otherwise it is only a label, so a
	// wrong name cannot disable the revocation.
	Principal string
	// Serial revokes one certificate.
	Serial string
	// Before revokes all credentials issued before this time, in seconds since 1970.
	Before int64
	// Password revokes the password with this ID, and prevents it from being issued again.
	Password string
}

func (r Revoked) compare(other Revoked) int {
	return cmp.Or(strings.Compare(r.Principal, other.Principal), strings.Compare(r.Serial, other.Serial),
		strings.Compare(r.Password, other.Password))
}

// OfNode reports whether the revocation names nodes.
func (r Revoked) OfNode() bool { return strings.HasPrefix(r.Principal, nodes) }

// Covers reports whether r revokes a credential.
func (r Revoked) Covers(c Credential) bool {
	switch {
	case r.Serial != "":
		return r.Serial == c.Serial
	case r.Password != "":
		return r.Password == c.Password
	case c.Issued >= r.Before:
		return false
	case strings.HasPrefix(c.Principal, nodes) && !r.OfNode():
		return false // as in rules, "*" means every client
	}
	// A DNS name becomes a lowercase principal, however the certificate spells it.
	return Matches(r.Principal, c.Principal) || strings.Contains(c.Principal, ".") && Matches(strings.ToLower(r.Principal), c.Principal)
}

// Resembles is like Covers, but ignores case and issue times. It finds what an operator may mean.
func (r Revoked) Resembles(c Credential) bool {
	r.Principal, c.Principal = strings.ToLower(r.Principal), strings.ToLower(c.Principal)
	r.Before = c.Issued + 1
	return r.Covers(c)
}

// Revokes returns the entry that revokes a credential, if there is one.
func (l *List) Revokes(c Credential) (by Revoked, revoked bool) {
	for _, r := range l.Revoked {
		if r.Covers(c) {
			return r, true
		}
	}
	return Revoked{}, false
}

// Missing returns the revocations that would add to those of the list. A nil list has none.
func (l *List) Missing(revocations []Revoked) []Revoked {
	if l == nil {
		return revocations
	}
	return slices.DeleteFunc(slices.Clone(revocations), func(r Revoked) bool {
		i, found := slices.BinarySearchFunc(l.Revoked, r, Revoked.compare)
		return found && l.Revoked[i].Before >= r.Before
	})
}

// Revoke adds revocations, and replaces the passwords that they cover with tombstones. Otherwise
// such a password could be reissued with a later date. It does not modify the list's old slices.
func (l *List) Revoke(revocations ...Revoked) {
	added := List{Revoked: l.Missing(revocations)}
	if len(added.Revoked) == 0 {
		return
	}
	all := slices.Concat(l.Revoked, added.Revoked)
	var kept []Password
	for _, p := range l.Passwords {
		if _, revoked := added.Revokes(p.credential()); revoked {
			all = append(all, Revoked{Principal: p.Principal, Password: p.ID})
		} else {
			kept = append(kept, p)
		}
	}
	slices.SortFunc(all, func(a, b Revoked) int { return cmp.Or(a.compare(b), cmp.Compare(b.Before, a.Before)) })
	l.Revoked = slices.CompactFunc(all, func(a, b Revoked) bool { return a.compare(b) == 0 })
	l.Passwords = kept
}

// BareName removes surrounding whitespace and a prefix such as "dns:" or "CN=" from a name.
func BareName(name string) string {
	return fieldPrefix.ReplaceAllString(strings.TrimSpace(name), "")
}

func (l *List) checkRevoked(checkName func(string) string) string {
	for i, r := range l.Revoked {
		if what := cmp.Or(checkName(r.Principal), r.check(checkName)); what != "" {
			return what
		}
		if i > 0 && l.Revoked[i-1].compare(r) >= 0 {
			return fmt.Sprintf("the revocation for %q is listed twice or out of order", r.Principal+r.Serial)
		}
	}
	return ""
}

// check rejects a revocation that cannot match any credential.
func (r Revoked) check(checkName func(string) string) string {
	switch {
	case r.Serial != "" && r.Password == "" && r.Before == 0:
		if !serialSyntax.MatchString(r.Serial) {
			return fmt.Sprintf("the serial number is %.64q: want up to 40 hexadecimal digits, in lowercase and without leading zeros", r.Serial)
		}
		return ""
	case r.Serial == "" && r.Password != "" && r.Before == 0:
		return checkPasswordID(r.Password)
	case r.Serial != "" || r.Password != "" || r.Before <= 0:
		return "a revocation needs exactly one of: a serial number, a password ID, or a principal with a time"
	case r.Principal != BareName(r.Principal):
		return fmt.Sprintf("the principal is %q: write only the name, %q", r.Principal, BareName(r.Principal))
	}
	return checkPattern(r.Principal, checkName)
}
