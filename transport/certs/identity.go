package certs

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

const (
	// NodeServerName is the default DNS name in every node certificate. NamingRules.ServerName overrides it.
	NodeServerName = "node.lockstep.internal"
	// MaxNameLength is the maximum length of a principal, node ID or cluster name in bytes. X.509 limits
	// a common name to 64 characters.
	MaxNameLength = 59

	nodePrincipalPrefix = "node/"
	// builtInCASuffix is appended to the cluster name to form the built-in CA's common name. The suffix " CA"
	// is avoided because many external CAs use it and would be mistaken for built-in ones.
	builtInCASuffix = " authority"
)

// DefaultIdentity returns a certificate's principal and node ID, if any, according to DefaultNamingRules. It does
// not verify the certificate; use Credentials for that.
func DefaultIdentity(cert *x509.Certificate) (principal, node string, err error) {
	return DefaultNamingRules().identify(cert, "" /* claimed */)
}

// Names returns the names in the process's certificate, in the format used by naming rules.
func (c *Credentials) Names() []string { return certificateNames(c.certificate.Leaf) }

// Identify returns a peer's principal and, if the peer is a node, its node ID. The certificate chain
// must already have been verified.
func (c *Credentials) Identify(presented []*x509.Certificate) (principal, node string, err error) {
	if len(presented) == 0 {
		return "", "", ErrNoCertificate
	}
	return c.namingRules.identify(presented[0], claimedNodeID(presented))
}

// IdentifyServer is like Identify for a server accepted by ClientTLS. It returns ErrWrongCertType if the server
// is not a node.
func (c *Credentials) IdentifyServer(presented []*x509.Certificate) (principal, node string, err error) {
	if len(presented) == 0 {
		return "", "", ErrNoCertificate
	}
	node = cmp.Or(claimedNodeID(presented), nodeIDFromCommonName(presented[0]))
	switch {
	case node == "":
		return "", "", fmt.Errorf("%w: %s is not a node certificate", ErrWrongCertType, describeCert(presented[0]))
	case c.Node == "": // clients trust any node that has the right server name
		return nodePrincipalPrefix + node, node, nil
	}
	return c.namingRules.identify(presented[0], node)
}

// IssueTime returns when a certificate was issued. For external CAs it uses NotBefore, which may be
// too early. This errs on the safe side, because a revocation applies to all certificates issued
// before it.
func IssueTime(cert *x509.Certificate) time.Time {
	if isBuiltInCAName(cert.Issuer) {
		return cert.NotBefore.Add(clockSkewMargin)
	}
	return cert.NotBefore
}

// isBuiltInCAName reports whether a CA's name has the format used by NewCA.
func isBuiltInCAName(ca pkix.Name) bool {
	return len(ca.Organization) == 1 && ca.CommonName == ca.Organization[0]+builtInCASuffix
}

// isExternalCA reports whether a CA was created by something other than NewCA. In addition to having the
// expected name, a built-in CA must be a root that does not allow intermediates.
func isExternalCA(ca *x509.Certificate) bool {
	return !isBuiltInCAName(ca.Subject) || !ca.MaxPathLenZero || !bytes.Equal(ca.RawSubject, ca.RawIssuer)
}

// CheckPrincipal returns an error wrapping ErrInvalidName if the built-in CA cannot issue a client
// certificate for name.
func CheckPrincipal(name string) error {
	if isReservedName(name) {
		return fmt.Errorf("%w: principal %q: names beginning with %q are reserved for nodes, and %q for SPIFFE IDs",
			ErrInvalidName, name, nodePrincipalPrefix, spiffePrefix)
	}
	return checkName("principal", name)
}

func isReservedName(name string) bool {
	return strings.HasPrefix(name, nodePrincipalPrefix) || strings.HasPrefix(name, spiffePrefix)
}

func checkName(kind, name string) error {
	switch {
	case name == "":
		return fmt.Errorf("%w: empty %s", ErrInvalidName, kind)
	case len(name) > MaxNameLength:
		return fmt.Errorf("%w: %s is too long (%d bytes, maximum %d)", ErrInvalidName, kind, len(name), MaxNameLength)
	case !isPrintable(name):
		return fmt.Errorf("%w: %s %q is not printable UTF-8", ErrInvalidName, kind, name)
	}
	return nil
}

func isPrintable(name string) bool {
	return utf8.ValidString(name) && !strings.ContainsFunc(name, unicode.IsControl)
}
