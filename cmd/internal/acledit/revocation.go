package acledit

import (
	"errors"
	"fmt"
	"math/big"
	"regexp"
	"slices"
	"strings"

	"lockstep/client/admin"
	"lockstep/engine/authz"
	"lockstep/transport/password"
)

// ErrInvalidRevocation is returned, wrapped, if a revocation is ambiguous or cannot match any credential.
var ErrInvalidRevocation = errors.New("nothing was revoked")

const (
	// If a serial number has at least minUniqueSerialDigits digits, parsing it in the wrong base is unlikely to
	// match another certificate.
	minUniqueSerialDigits = 16
	// If a serial number has at most maxSequentialSerialDigits digits, parsing it in the wrong base could easily
	// match another certificate, because some CAs assign serial numbers sequentially.
	maxSequentialSerialDigits = 4
)

var (
	serialLabelPattern = regexp.MustCompile(`^\s*serial([ _]?number)?\s*[=:]?`)
	// opensslShortSerialPattern matches a short serial number as printed by "openssl x509 -text", such
	// as "4096 (0x1000)".
	opensslShortSerialPattern = regexp.MustCompile(`^[0-9]+ \((0x[0-9a-f]+)\)$`)
	hexSerialPattern          = regexp.MustCompile(`^(0x)?[0-9a-f]+([-:\s]+[0-9a-f]{2})*$`)
	serialSeparatorPattern    = regexp.MustCompile(`^0x|[-:\s]`)
	certFileNamePattern       = regexp.MustCompile(`\.(pem|crt|cer|key|der|p12)$`)
)

// ToAuthzRevocation converts a revocation to the engine's type.
func ToAuthzRevocation(r admin.RevokedCertificate) authz.Revocation {
	converted := authz.Revocation{Principal: r.Principal, Serial: r.Serial, Password: r.Password}
	if !r.IssuedBefore.IsZero() {
		converted.IssuedBefore = r.IssuedBefore.Unix()
	}
	return converted
}

func toAuthzCredential(c admin.Credential) authz.Credential {
	return authz.Credential{Principal: c.Principal, Serial: c.Serial, PasswordID: c.Password, IssuedAt: c.Issued.Unix()}
}

// IsRevokedBy reports whether a node would reject a credential because of r.
func IsRevokedBy(r admin.RevokedCertificate, c admin.Credential) bool {
	return ToAuthzRevocation(r).Covers(toAuthzCredential(c))
}

// RevocationResolver converts operator input into revocations.
type RevocationResolver struct {
	// ClusterACLs holds the ACL of each reachable cluster.
	ClusterACLs []*admin.Access
	// FindCredentials returns the credentials that nodes have seen; see admin.Client.FindCredentials.
	FindCredentials func(admin.RevokedCertificate) []admin.Credential
}

// Resolve returns the revocations to store. known is false if they match no known credential or
// principal, which usually indicates a typo.
func (rr RevocationResolver) Resolve(r admin.RevokedCertificate) (all []admin.RevokedCertificate, known bool, err error) {
	r.Principal = authz.TrimSubjectPrefix(r.Principal)
	id, isFullPassword := password.ParseID(r.Principal)
	switch {
	case isFullPassword:
		r = admin.RevokedCertificate{Password: id}
	case password.IsID(r.Principal) && r.Serial == "" && rr.passwordOwner(r.Principal) != "":
		r = admin.RevokedCertificate{Password: r.Principal}
	}
	switch {
	case r.Serial != "":
		all, known, err = rr.resolveSerial(r)
	case r.Password != "":
		r.Principal = rr.passwordOwner(r.Password)
		all, known = []admin.RevokedCertificate{r}, r.Principal != ""
	default:
		all, known, err = rr.resolveName(r)
	}
	if err := ToAuthzList(admin.ACL{Revoked: all}).Validate(func(string) error { return nil }); err != nil {
		return nil, false, fmt.Errorf("%w: %w", ErrInvalidRevocation, err)
	}
	return all, known, err
}

// passwordOwner returns the principal of a current or revoked password, or "".
func (rr RevocationResolver) passwordOwner(id string) string {
	for _, list := range rr.ClusterACLs {
		for _, p := range list.Passwords {
			if p.ID == id {
				return p.Principal
			}
		}
		for _, r := range list.Revoked {
			if r.Password == id && r.Principal != "" {
				return r.Principal
			}
		}
	}
	return ""
}

// parseSerial returns the possible interpretations of a serial number in canonical form: hexadecimal
// first, then decimal if applicable. It returns nil for invalid input.
func parseSerial(text string) (candidates []string) {
	text = strings.TrimSpace(serialLabelPattern.ReplaceAllString(strings.ToLower(text), ""))
	text = opensslShortSerialPattern.ReplaceAllString(text, "$1")
	if !hexSerialPattern.MatchString(text) {
		return nil
	}
	const maxBits = 160
	if n, _ := new(big.Int).SetString(serialSeparatorPattern.ReplaceAllString(text, ""), 16); n.BitLen() <= maxBits {
		candidates = append(candidates, n.Text(16))
	}
	if n, decimal := new(big.Int).SetString(text, 10); decimal && text[0] != '0' && n.BitLen() <= maxBits {
		candidates = append(candidates, n.Text(16))
	}
	return slices.Compact(candidates)
}

func (rr RevocationResolver) resolveSerial(r admin.RevokedCertificate) (all []admin.RevokedCertificate, known bool, err error) {
	entered, named := r.Serial, authz.Revocation{Principal: r.Principal}
	var unseen []admin.RevokedCertificate
	var otherOwner string
	candidates := parseSerial(entered)
	for i, serial := range candidates {
		r.Serial = serial
		seen := rr.FindCredentials(r)
		switch {
		case slices.ContainsFunc(seen, func(c admin.Credential) bool { return r.Principal == "" || named.IsNearMatch(toAuthzCredential(c)) }):
			all = append(all, r)
		case len(seen) > 0:
			otherOwner = seen[0].Principal
		case i == 0 || len(serial) >= minUniqueSerialDigits:
			unseen = append(unseen, r)
		}
	}
	switch {
	case len(all) == 1 && (all[0].Serial == candidates[0] || len(all[0].Serial) > maxSequentialSerialDigits):
		return all, true, nil
	case len(all) > 0, otherOwner != "" && len(candidates) > 1 && len(candidates[1]) <= maxSequentialSerialDigits:
		return nil, false, fmt.Errorf("%w: the serial number %q may be hexadecimal or decimal: use 0x%s or 0x%s",
			ErrInvalidRevocation, entered, candidates[0], candidates[1])
	case otherOwner != "":
		return nil, false, fmt.Errorf("%w: the serial number %q belongs to the principal %q, not to %q",
			ErrInvalidRevocation, entered, otherOwner, r.Principal)
	case len(unseen) == 0:
		return nil, false, fmt.Errorf("%w: invalid serial number %q: must be at most 40 hexadecimal digits", ErrInvalidRevocation, entered)
	}
	return unseen, false, nil
}

func (rr RevocationResolver) resolveName(r admin.RevokedCertificate) (all []admin.RevokedCertificate, known bool, err error) {
	similar := rr.findSimilarCredentials(r)
	if len(similar) == 0 {
		similar = rr.findSimilarPrincipals(r)
	}
	if len(similar) == 0 && certFileNamePattern.MatchString(r.Principal) {
		return nil, false, fmt.Errorf("%w: %q looks like a file: specify the certificate's principal instead", ErrInvalidRevocation, r.Principal)
	}
	// Operators routinely revoke a node's unused certificates, so it is normal for no active certificate to match.
	known = slices.ContainsFunc(similar, func(c admin.Credential) bool {
		return IsRevokedBy(r, c) || ToAuthzRevocation(r).AppliesToNodes() && matchesIgnoringIssueTime(r, c)
	})
	return []admin.RevokedCertificate{r}, known, nil
}

// matchesIgnoringIssueTime is like IsRevokedBy, but ignores the issue time.
func matchesIgnoringIssueTime(r admin.RevokedCertificate, c admin.Credential) bool {
	return IsRevokedBy(r, admin.Credential{Principal: c.Principal})
}

// FindPostdatedCredentials returns additional revocations for existing credentials that match r's
// principal but are dated after its cutoff time. This happens if the issuer's clock was ahead.
func (rr RevocationResolver) FindPostdatedCredentials(r admin.RevokedCertificate) (all []admin.RevokedCertificate) {
	r.Principal = authz.TrimSubjectPrefix(r.Principal)
	for _, c := range rr.findSimilarCredentials(r) {
		if matchesIgnoringIssueTime(r, c) && !IsRevokedBy(r, c) {
			all = append(all, admin.RevokedCertificate{Principal: c.Principal, Serial: c.Serial, Password: c.Password})
		}
	}
	return all
}

// findSimilarCredentials returns the known certificates and passwords whose principals resemble r's.
func (rr RevocationResolver) findSimilarCredentials(r admin.RevokedCertificate) []admin.Credential {
	all := rr.FindCredentials(r)
	for _, list := range rr.ClusterACLs {
		for _, p := range list.Passwords {
			all = append(all, admin.Credential{Principal: p.Principal, Password: p.ID, Issued: p.Issued})
		}
	}
	return slices.DeleteFunc(all, func(c admin.Credential) bool { return !ToAuthzRevocation(r).IsNearMatch(toAuthzCredential(c)) })
}

// findSimilarPrincipals searches the ACLs for principals similar to r.Principal. It returns a
// placeholder credential, with no issue time, for each match.
func (rr RevocationResolver) findSimilarPrincipals(r admin.RevokedCertificate) (all []admin.Credential) {
	add := func(principal string) {
		if c := (admin.Credential{Principal: principal}); principal != "" && ToAuthzRevocation(r).IsNearMatch(toAuthzCredential(c)) {
			all = append(all, c)
		}
	}
	for _, list := range rr.ClusterACLs {
		for _, rule := range list.Rules {
			add(rule.Principal)
		}
		for _, usage := range list.Usage {
			add(usage.Principal)
		}
		for _, revoked := range list.Revoked {
			if revoked.Password != "" { // other revocations may contain mistyped names
				add(revoked.Principal)
			}
		}
	}
	return all
}
