package authz

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"lockstep/engine/unicode15"
)

const (
	// MaxPasswordNetworks is the maximum number of allowed networks per password.
	MaxPasswordNetworks = 16
	// MaxPasswordNoteBytes is the maximum length of Password.Note.
	MaxPasswordNoteBytes = 256

	passwordIDDigits = 12
	// unmatchableNetwork is a network that matches no clients. It is needed because an empty list
	// allows every address.
	unmatchableNetwork = "0.0.0.0/32"
	// maxUnixSeconds is the end of the year 9999, the latest time that can be encoded as JSON.
	maxUnixSeconds = 253402300799
)

// Password is a credential that authenticates a principal.
//
// The type is also used for updates. If Hash is set, the update issues the password, or tightens its
// limits if it already exists. If Revoke is set, the password is revoked. Otherwise, the update
// replaces Expires and Networks.
type Password struct {
	// ID is the public part of the password: 12 hexadecimal digits.
	ID string
	// Hash is the SHA-256 of the whole password.
	Hash      [32]byte
	Principal string
	Note      string
	// Issued and Expires are in Unix seconds. If Expires is 0, the password never expires.
	Issued, Expires int64
	// Networks restricts the password to these CIDR ranges, such as "10.0.0.0/8". If empty, any address
	// is allowed.
	Networks []string
	// Revoke is set only in updates.
	Revoke bool
}

func (p *Password) hasHash() bool { return p.Hash != [32]byte{} }

// Expired reports whether the password has expired as of now, in Unix seconds.
func (p *Password) Expired(now int64) bool { return p.Expires != 0 && now >= p.Expires }

// UsableFrom reports whether the password may be used from an IP address, which may have a port.
func (p *Password) UsableFrom(address string) bool {
	if len(p.Networks) == 0 {
		return true
	}
	withPort, err := netip.ParseAddrPort(address)
	ip := withPort.Addr()
	if err != nil {
		ip, _ = netip.ParseAddr(address) // no network contains the zero address
	}
	ip = ip.Unmap().WithZone("")
	return slices.ContainsFunc(p.Networks, func(text string) bool {
		network, _ := netip.ParsePrefix(text)
		return network.Contains(ip)
	})
}

// FindPassword returns the password with the given ID, or nil if there is none. acl may be nil.
func (acl *ACL) FindPassword(id string) *Password {
	if acl != nil {
		if i, found := findPassword(acl.Passwords, id); found {
			return &acl.Passwords[i]
		}
	}
	return nil
}

func findPassword(in []Password, id string) (int, bool) {
	return slices.BinarySearchFunc(in, id, func(p Password, id string) int { return strings.Compare(p.ID, id) })
}

func (p *Password) credential() Credential {
	return Credential{Principal: p.Principal, PasswordID: p.ID, IssuedAt: p.Issued}
}

// changePassword applies an update in place.
func (acl *ACL) changePassword(c *Password) error {
	switch i, found := findPassword(acl.Passwords, c.ID); {
	case c.hasHash():
		return acl.issuePassword(c)
	case !found:
		return fmt.Errorf("password %s not found: run `lockstep passwords` to list password IDs", c.ID)
	case c.Revoke:
		acl.AddRevocations(Revocation{Principal: acl.Passwords[i].Principal, Password: c.ID})
	default:
		acl.Passwords[i].Expires, acl.Passwords[i].Networks = c.Expires, c.Networks
	}
	return nil
}

func (acl *ACL) issuePassword(p *Password) error {
	i, found := findPassword(acl.Passwords, p.ID)
	by, revoked := acl.FindRevocation(p.credential())
	switch {
	case revoked && by.Password != "":
		return fmt.Errorf("password %s is permanently revoked: generate a new one", p.ID)
	case revoked:
		return fmt.Errorf("password %s predates the revocation of %s: check your clock and generate a new one",
			p.ID, unicode15.Quote(by.Principal))
	case found && (acl.Passwords[i].Hash != p.Hash || acl.Passwords[i].Principal != p.Principal):
		return fmt.Errorf("password %s already exists with a different secret or principal: generate a password with a new ID", p.ID)
	case found:
		acl.Passwords[i].mergeStricterLimits(p)
	case len(acl.Passwords) >= MaxEntries:
		return fmt.Errorf("the limit of %d passwords has been reached: revoke expired or unused passwords", len(acl.Passwords))
	default:
		acl.Passwords = slices.Insert(acl.Passwords, i, *p)
	}
	return nil
}

// mergeStricterLimits merges another copy of the same password into p, keeping the stricter value of each limit.
func (p *Password) mergeStricterLimits(other *Password) {
	p.Issued = min(p.Issued, other.Issued)
	p.Expires = min(cmp.Or(p.Expires, other.Expires), cmp.Or(other.Expires, p.Expires))
	p.Networks = intersectNetworks(p.Networks, other.Networks)
}

// intersectNetworks returns the networks that both lists allow. An empty list allows every address.
func intersectNetworks(a, b []string) []string {
	if len(a) == 0 {
		return b
	}
	if len(b) == 0 || slices.Equal(a, b) {
		return a
	}
	both := slices.DeleteFunc(slices.Concat(a, b),
		func(network string) bool { return !isNetworkCovered(network, a) || !isNetworkCovered(network, b) })
	if len(both) == 0 {
		return []string{unmatchableNetwork}
	}
	slices.Sort(both)
	both = slices.Compact(both)
	return both[:min(len(both), MaxPasswordNetworks)]
}

func isNetworkCovered(network string, list []string) bool {
	inner, _ := netip.ParsePrefix(network)
	return slices.ContainsFunc(list, func(text string) bool {
		outer, _ := netip.ParsePrefix(text)
		return outer.Bits() <= inner.Bits() && outer.Contains(inner.Addr())
	})
}

// HasOnlyCompletePasswords reports whether every password is a complete entry rather than an
// update. This must be true for a stored list.
func (acl *ACL) HasOnlyCompletePasswords() bool {
	return !slices.ContainsFunc(acl.Passwords, func(p Password) bool { return !p.hasHash() })
}

func (acl *ACL) checkPasswords(checkName func(string) error) error {
	if len(acl.Passwords) > MaxEntries {
		return fmt.Errorf("too many passwords: %d (maximum %d)", len(acl.Passwords), MaxEntries)
	}
	for i := range acl.Passwords {
		p := &acl.Passwords[i]
		if err := cmp.Or(checkName(p.Principal), checkPasswordID(p.ID), p.validate(), p.checkTimesAndNetworks()); err != nil {
			return err
		}
		if i > 0 && acl.Passwords[i-1].ID >= p.ID {
			return fmt.Errorf("password %s is listed twice or out of order", p.ID)
		}
	}
	return nil
}

func checkPasswordID(id string) error {
	if len(id) != passwordIDDigits || strings.Trim(id, "0123456789abcdef") != "" {
		return fmt.Errorf("invalid password ID: must be %d hexadecimal digits", passwordIDDigits) // omit id, which may be a secret
	}
	return nil
}

func (p *Password) validate() error {
	switch {
	case len(p.Note) > MaxPasswordNoteBytes || !isPrintable(p.Note):
		return fmt.Errorf("invalid password note: must be a single line of at most %d bytes", MaxPasswordNoteBytes)
	case !p.hasHash() && p.Principal == "" && p.Note == "":
		return nil
	case !p.hasHash() || p.Revoke:
		return errors.New("a new password requires a 32-byte hash, and an update may set only the ID and limits")
	case p.Principal == "" || strings.Contains(p.Principal, "*") || !isPrintable(p.Principal):
		return fmt.Errorf("invalid principal %q: a password requires an exact name, not a pattern", p.Principal)
	case strings.HasPrefix(p.Principal, nodePrincipalPrefix):
		return fmt.Errorf("%q is reserved for nodes, which only use certificates: choose another name", p.Principal)
	}
	return nil
}

func isPrintable(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(s, unicode.IsControl)
}

func (p *Password) checkTimesAndNetworks() error {
	if min(p.Issued, p.Expires) < 0 || max(p.Issued, p.Expires) > maxUnixSeconds {
		return errors.New("password issue and expiry times must be between the years 1970 and 9999")
	}
	if len(p.Networks) > MaxPasswordNetworks {
		return fmt.Errorf("too many networks for one password (%d, maximum %d): use wider CIDR ranges", len(p.Networks), MaxPasswordNetworks)
	}
	for _, text := range p.Networks {
		if network, err := netip.ParsePrefix(text); err != nil || network.Masked().String() != text || network.Addr().Is4In6() {
			return fmt.Errorf("invalid network %.64q: use CIDR notation without host bits, such as 10.0.0.0/8 or fd00::/8", text)
		}
	}
	return nil
}
