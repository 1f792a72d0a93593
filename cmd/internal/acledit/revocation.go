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

// ErrRevocation is returned, wrapped, if a revocation is ambiguous or cannot match any credential.
var ErrRevocation = errors.New("nothing was revoked")

const (
	// If a serial number has at least uniqueDigits digits, parsing it in the wrong base is unlikely to
	// match another certificate.
	uniqueDigits = 16
	// If a serial number has at most counterDigits digits, parsing it in the wrong base could easily
	// match another certificate, because some CAs assign serial numbers sequentially.
	counterDigits = 4
)

var (
	serialLabel = regexp.MustCompile(`^\s*serial([ _]?number)?\s*[=:]?`)
	// bothBases matches a short serial number as printed by "openssl x509 -text", such as "4096 (0x1000)".
	bothBases = regexp.MustCompile(`^[0-9]+ \((0x[0-9a-f]+)\)$`)
	hexSerial = regexp.MustCompile(`^(0x)?[0-9a-f]+([-:\s]+[0-9a-f]{2})*$`)
	separator = regexp.MustCompile(`^0x|[-:\s]`)
	fileName  = regexp.MustCompile(`\.(pem|crt|cer|key|der|p12)$`)
)

// Revocation converts a revocation to the engine's type.
func Revocation(r admin.RevokedCertificate) authz.Revocation {
	converted := authz.Revocation{Principal: r.Principal, Serial: r.Serial, Password: r.Password}
	if !r.IssuedBefore.IsZero() {
		converted.IssuedBefore = r.IssuedBefore.Unix()
	}
	return converted
}

func credential(c admin.Credential) authz.Credential {
	return authz.Credential{Principal: c.Principal, Serial: c.Serial, PasswordID: c.Password, IssuedAt: c.Issued.Unix()}
}

// Covers reports whether a node would reject a credential because of r.
func Covers(r admin.RevokedCertificate, c admin.Credential) bool {
	return Revocation(r).Covers(credential(c))
}

// Resolver converts operator input into revocations.
type Resolver struct {
	// Lists holds the ACL of each reachable cluster.
	Lists []*admin.Access
	// Find returns the credentials that nodes have seen; see admin.Client.FindCredentials.
	Find func(admin.RevokedCertificate) []admin.Credential
}

// Resolve returns the revocations to store. known is false if they match no known credential or
// principal, which usually indicates a typo.
func (v Resolver) Resolve(r admin.RevokedCertificate) (all []admin.RevokedCertificate, known bool, err error) {
	r.Principal = authz.TrimSubjectPrefix(r.Principal)
	id, whole := password.ParseID(r.Principal)
	switch {
	case whole:
		r = admin.RevokedCertificate{Password: id}
	case password.IsID(r.Principal) && r.Serial == "" && v.passwordOwner(r.Principal) != "":
		r = admin.RevokedCertificate{Password: r.Principal}
	}
	switch {
	case r.Serial != "":
		all, known, err = v.resolveSerial(r)
	case r.Password != "":
		r.Principal = v.passwordOwner(r.Password)
		all, known = []admin.RevokedCertificate{r}, r.Principal != ""
	default:
		all, known, err = v.resolveName(r)
	}
	if err := List(admin.ACL{Revoked: all}).Validate(func(string) error { return nil }); err != nil {
		return nil, false, fmt.Errorf("%w: %w", ErrRevocation, err)
	}
	return all, known, err
}

// passwordOwner returns the principal of a current or revoked password, or "".
func (v Resolver) passwordOwner(id string) string {
	for _, list := range v.Lists {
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
func parseSerial(text string) (readings []string) {
	text = strings.TrimSpace(serialLabel.ReplaceAllString(strings.ToLower(text), ""))
	text = bothBases.ReplaceAllString(text, "$1")
	if !hexSerial.MatchString(text) {
		return nil
	}
	const maxBits = 160
	if n, _ := new(big.Int).SetString(separator.ReplaceAllString(text, ""), 16); n.BitLen() <= maxBits {
		readings = append(readings, n.Text(16))
	}
	if n, decimal := new(big.Int).SetString(text, 10); decimal && text[0] != '0' && n.BitLen() <= maxBits {
		readings = append(readings, n.Text(16))
	}
	return slices.Compact(readings)
}

func (v Resolver) resolveSerial(r admin.RevokedCertificate) (all []admin.RevokedCertificate, known bool, err error) {
	typed, named := r.Serial, authz.Revocation{Principal: r.Principal}
	var unseen []admin.RevokedCertificate
	var otherOwner string
	readings := parseSerial(typed)
	for i, serial := range readings {
		r.Serial = serial
		seen := v.Find(r)
		switch {
		case slices.ContainsFunc(seen, func(c admin.Credential) bool { return r.Principal == "" || named.LooselyCovers(credential(c)) }):
			all = append(all, r)
		case len(seen) > 0:
			otherOwner = seen[0].Principal
		case i == 0 || len(serial) >= uniqueDigits:
			unseen = append(unseen, r)
		}
	}
	switch {
	case len(all) == 1 && (all[0].Serial == readings[0] || len(all[0].Serial) > counterDigits):
		return all, true, nil
	case len(all) > 0, otherOwner != "" && len(readings) > 1 && len(readings[1]) <= counterDigits:
		return nil, false, fmt.Errorf("%w: the serial number %q may be hexadecimal or decimal: use 0x%s or 0x%s",
			ErrRevocation, typed, readings[0], readings[1])
	case otherOwner != "":
		return nil, false, fmt.Errorf("%w: the serial number %q belongs to the principal %q, not to %q",
			ErrRevocation, typed, otherOwner, r.Principal)
	case len(unseen) == 0:
		return nil, false, fmt.Errorf("%w: invalid serial number %q: must be at most 40 hexadecimal digits", ErrRevocation, typed)
	}
	return unseen, false, nil
}

func (v Resolver) resolveName(r admin.RevokedCertificate) (all []admin.RevokedCertificate, known bool, err error) {
	similar := v.credentials(r)
	if len(similar) == 0 {
		similar = v.names(r)
	}
	if len(similar) == 0 && fileName.MatchString(r.Principal) {
		return nil, false, fmt.Errorf("%w: %q looks like a file: specify the certificate's principal instead", ErrRevocation, r.Principal)
	}
	// Operators routinely revoke a node's unused certificates, so it is normal for no active certificate to match.
	known = slices.ContainsFunc(similar, func(c admin.Credential) bool {
		return Covers(r, c) || Revocation(r).AppliesToNodes() && matchesName(r, c)
	})
	return []admin.RevokedCertificate{r}, known, nil
}

// matchesName is like Covers, but ignores the issue time.
func matchesName(r admin.RevokedCertificate, c admin.Credential) bool {
	return Covers(r, admin.Credential{Principal: c.Principal})
}

// Postdated returns additional revocations for existing credentials that match r's principal but are
// dated after its cutoff time. This happens if the issuer's clock was ahead.
func (v Resolver) Postdated(r admin.RevokedCertificate) (all []admin.RevokedCertificate) {
	r.Principal = authz.TrimSubjectPrefix(r.Principal)
	for _, c := range v.credentials(r) {
		if matchesName(r, c) && !Covers(r, c) {
			all = append(all, admin.RevokedCertificate{Principal: c.Principal, Serial: c.Serial, Password: c.Password})
		}
	}
	return all
}

// credentials returns the known certificates and passwords whose principals resemble r's.
func (v Resolver) credentials(r admin.RevokedCertificate) []admin.Credential {
	all := v.Find(r)
	for _, list := range v.Lists {
		for _, p := range list.Passwords {
			all = append(all, admin.Credential{Principal: p.Principal, Password: p.ID, Issued: p.Issued})
		}
	}
	return slices.DeleteFunc(all, func(c admin.Credential) bool { return !Revocation(r).LooselyCovers(credential(c)) })
}

// names searches the ACLs for principals similar to r.Principal. It returns a placeholder credential,
// with no issue time, for each match.
func (v Resolver) names(r admin.RevokedCertificate) (all []admin.Credential) {
	add := func(principal string) {
		if c := (admin.Credential{Principal: principal}); principal != "" && Revocation(r).LooselyCovers(credential(c)) {
			all = append(all, c)
		}
	}
	for _, list := range v.Lists {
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
