package certs

import (
	"crypto/x509"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"
)

// These prefixes identify the certificate field that a name came from.
const (
	commonNamePrefix = "cn:"
	dnsNamePrefix    = "dns:"
	spiffePrefix     = "spiffe://"
)

const (
	// maxCommonNameLength is the X.509 length limit, in characters.
	maxCommonNameLength = 64
	// MaxPrincipalLength is the maximum length in bytes of a principal from an external CA.
	MaxPrincipalLength = 256
)

var (
	oidCommonName = []int{2, 5, 4, 3}

	dnsNameRegexp = regexp.MustCompile(`^[a-z0-9_-]+(\.[a-z0-9_-]+)*$`)
	// spiffeIDRegexp only matches canonical IDs, without escapes, a port, user info, a query or dot segments.
	spiffeIDRegexp    = regexp.MustCompile(`^spiffe://[a-z0-9._-]+(/\.*[\w-][\w.-]*)+$`)
	namePatternRegexp = regexp.MustCompile(`^(cn:[^\s\pC]\PC*|dns:[a-z0-9_*-]+(\.[a-z0-9_-]+)*|spiffe://(\*|[a-z0-9._-]+(/[\w.*-]+)+))$`)
)

// NamePattern matches names in certificates. It has one of the forms cn:NAME, dns:NAME and
// spiffe://DOMAIN/PATH, with at most one "*".
type NamePattern string

// Check returns an ErrInvalidName if the pattern is malformed.
func (p NamePattern) Check() error {
	if !namePatternRegexp.MatchString(string(p)) || strings.Count(string(p), "*") > 1 {
		return fmt.Errorf("%w: %q: expected a pattern with at most one *, such as cn:team-*, dns:*.example.com (in lowercase) "+
			"or spiffe://example.com/ns/shop/*", ErrInvalidName, p)
	}
	return nil
}

// CheckNodePattern is like Check, and also rejects a pattern that matches every name.
func (p NamePattern) CheckNodePattern() error {
	if p == commonNamePrefix+"*" || p == dnsNamePrefix+"*" || p == spiffePrefix+"*" {
		return fmt.Errorf("%w: %q is too broad: use a pattern that only matches node certificates, such as dns:*.locks.example.com",
			ErrInvalidName, p)
	}
	return p.Check()
}

// match matches a certificate name, such as "cn:shop", against p and returns the text matched by "*".
func (p NamePattern) match(name string) (part string, ok bool) {
	before, after, hasWildcard := strings.Cut(string(p), "*")
	if !hasWildcard {
		return "", name == before
	}
	rest, hasPrefix := strings.CutPrefix(name, before)
	part, hasSuffix := strings.CutSuffix(rest, after)
	return part, hasPrefix && hasSuffix && part != ""
}

// CheckDNSName returns an ErrInvalidName unless the name is a DNS name in lowercase, without a wildcard.
func CheckDNSName(name string) error {
	if !dnsNameRegexp.MatchString(name) {
		return fmt.Errorf("%w: %q is not a lowercase DNS name such as locks.example.com", ErrInvalidName, name)
	}
	return nil
}

// certificateNames returns a certificate's names with their field prefixes. A single-valued field that appears
// more than once is ignored, because the CA may have validated only one of the values.
func certificateNames(cert *x509.Certificate) []string {
	var names []string
	commonNames := 0
	for _, attribute := range cert.Subject.Names {
		if attribute.Type.Equal(oidCommonName) {
			commonNames++
		}
	}
	if name := cert.Subject.CommonName; name != "" && commonNames <= 1 && utf8.RuneCountInString(name) <= maxCommonNameLength {
		names = append(names, commonNamePrefix+name)
	}
	if len(cert.URIs) == 1 && spiffeIDRegexp.MatchString(cert.URIs[0].String()) {
		names = append(names, cert.URIs[0].String())
	}
	for _, name := range cert.DNSNames {
		names = append(names, dnsNamePrefix+strings.ToLower(name))
	}
	return names
}
