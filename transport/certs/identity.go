package certs

import (
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

const (
	// NodeServerName is the DNS name in every node's certificate.
	NodeServerName = "node.lockstep.internal"
	// MaxName is the maximum length of a principal, node ID or cluster name in bytes. X.509 limits
	// a common name to 64 characters.
	MaxName = 59

	nodePrefix = "node/"
)

// Identity returns the principal that a certificate names and, for a node's certificate, the node
// ID. It does not verify the certificate: see Credentials.
func Identity(cert *x509.Certificate) (principal, node string, err error) {
	name := cert.Subject.CommonName
	id, claimsNode := strings.CutPrefix(name, nodePrefix)
	switch {
	case !claimsNode:
		if err := CheckPrincipal(name); err != nil {
			return "", "", fmt.Errorf("%w: %w", ErrNoIdentity, err)
		}
		return name, "", nil
	case checkName("node id", id) != nil:
		return "", "", fmt.Errorf("%w: %w", ErrNoIdentity, checkName("node id", id))
	case !slices.Contains(cert.ExtKeyUsage, x509.ExtKeyUsageServerAuth):
		return "", "", fmt.Errorf("%w: %q is a node name in a client certificate", ErrKind, name)
	}
	return name, id, nil
}

// Issued returns the time at which Authority issued a certificate. For certificates of other authorities
// it may be some minutes late, because they do not all backdate them.
func Issued(cert *x509.Certificate) time.Time { return cert.NotBefore.Add(backdate) }

// CheckPrincipal returns an error that wraps ErrName if no client can have this name.
func CheckPrincipal(name string) error {
	if strings.HasPrefix(name, nodePrefix) {
		return fmt.Errorf("%w: principal %q: names beginning with %q are reserved for nodes", ErrName, name, nodePrefix)
	}
	return checkName("principal", name)
}

func checkName(what, name string) error {
	switch {
	case name == "":
		return fmt.Errorf("%w: empty %s", ErrName, what)
	case len(name) > MaxName:
		return fmt.Errorf("%w: %s of %d bytes, at most %d", ErrName, what, len(name), MaxName)
	case !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl):
		return fmt.Errorf("%w: %s %q is not printable UTF-8", ErrName, what, name)
	}
	return nil
}
