package certs

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"time"
)

// idBytes is how many bytes of its key ID tell an authority apart.
const idBytes = 4

// VerifyDialer checks the certificates that a process showed when it connected. It returns the ID of the
// authority that issued the first one, or one of this package's errors.
func (c *Credentials) VerifyDialer(shown []*x509.Certificate) (issuer string, err error) {
	return c.verify(shown, x509.ExtKeyUsageClientAuth, "")
}

// Trusts reports whether one of the authorities that are trusted now issued a certificate. It ignores the
// clock.
func (c *Credentials) Trusts(cert *x509.Certificate) bool { return c.issuerOf(cert) != nil }

// Former reports whether the authority with an ID is trusted, but older than the one that issued the
// process's own certificate. It is about to be dropped.
func (c *Credentials) Former(id string) bool {
	for _, a := range c.authorities {
		switch AuthorityID(a) {
		case c.Issuer:
			return false
		case id:
			return true
		}
	}
	return false
}

// issuerOf returns the trusted authority that signed a certificate, or nil.
func (c *Credentials) issuerOf(cert *x509.Certificate) *x509.Certificate {
	for _, a := range c.authorities {
		if cert.CheckSignatureFrom(a) == nil {
			return a
		}
	}
	return nil
}

// verify checks the certificates that a peer showed. The authorities issue every certificate
// directly, so chains have no intermediate certificates.
func (c *Credentials) verify(shown []*x509.Certificate, usage x509.ExtKeyUsage, dnsName string) (issuer string, err error) {
	if len(shown) == 0 {
		return "", ErrNoCertificate
	}
	leaf := shown[0]
	chains, err := leaf.Verify(x509.VerifyOptions{
		Roots: c.roots, CurrentTime: c.wall(), DNSName: dnsName, KeyUsages: []x509.ExtKeyUsage{usage},
	})
	if err != nil {
		return "", c.explain(leaf, err)
	}
	if _, _, err := Identity(leaf); err != nil {
		return "", err
	}
	chain := chains[0]
	return AuthorityID(chain[len(chain)-1]), nil
}

// explain converts errors of x509 to this package's errors.
func (c *Credentials) explain(leaf *x509.Certificate, err error) error {
	issuer := c.issuerOf(leaf)
	if issuer == nil {
		return fmt.Errorf("%w: %s; %s trusts only %s", ErrUnknownAuthority, describe(leaf), c.here(), c.trusted())
	}
	if err := c.expired("" /* file */, leaf, issuer); err != nil {
		return err
	}
	var invalid x509.CertificateInvalidError
	if errors.As(err, &invalid) && invalid.Reason == x509.IncompatibleUsage {
		return fmt.Errorf("%w: %s may not be used this way", ErrKind, describe(leaf))
	}
	var host x509.HostnameError
	if errors.As(err, &host) {
		return fmt.Errorf("%w: %s is not a node certificate", ErrKind, describe(leaf))
	}
	return fmt.Errorf("%w: %s: %w", ErrUnknownAuthority, describe(leaf), err)
}

// expired returns an ErrExpired that names the certificate, or its authority, that is not valid now. file is
// the certificate's file name.
func (c *Credentials) expired(file string, leaf, issuer *x509.Certificate) error {
	now := c.wall()
	outside := func(cert *x509.Certificate) bool { return now.Before(cert.NotBefore) || now.After(cert.NotAfter) }
	switch {
	case outside(leaf):
		return fmt.Errorf("%w: %s; %s", ErrExpired, described(file, leaf), c.clock())
	case outside(issuer):
		return fmt.Errorf("%w: %s; %s", ErrExpired, describe(issuer), c.clock())
	}
	return nil
}

// here names this process. A node's errors also reach its peers.
func (c *Credentials) here() string {
	if c.Node == "" {
		return "this client"
	}
	return "node " + c.Node
}

// clock says what time it is here.
func (c *Credentials) clock() string {
	if c.Node == "" {
		return "the clock here says " + date(c.wall())
	}
	return "the clock of node " + c.Node + " says " + date(c.wall())
}

// trusted names the trusted authorities.
func (c *Credentials) trusted() string {
	names := make([]string, len(c.authorities))
	for i, a := range c.authorities {
		names[i] = nameOf(a)
	}
	return strings.Join(names, " and ")
}

// AuthorityID returns a short ID of an authority, which tells authorities of the same name apart.
func AuthorityID(authority *x509.Certificate) string {
	id := authority.SubjectKeyId
	if len(id) < idBytes {
		sum := sha256.Sum256(authority.RawSubjectPublicKeyInfo)
		id = sum[:]
	}
	return hex.EncodeToString(id[:idBytes])
}

func nameOf(authority *x509.Certificate) string {
	return fmt.Sprintf("%q (%s)", authority.Subject.CommonName, AuthorityID(authority))
}

// describe names a certificate, its issuer and its validity.
func describe(cert *x509.Certificate) string {
	// An untrusted certificate may have names of any length.
	issuer := fmt.Sprintf("%.64q", cert.Issuer.CommonName)
	if id := cert.AuthorityKeyId; len(id) >= idBytes {
		issuer += " (" + hex.EncodeToString(id[:idBytes]) + ")"
	}
	return fmt.Sprintf("certificate of %.64q, issued by %s, valid from %s to %s",
		cert.Subject.CommonName, issuer, date(cert.NotBefore), date(cert.NotAfter))
}

// described adds the file of a certificate, if it is known.
func described(file string, cert *x509.Certificate) string {
	if file == "" {
		return describe(cert)
	}
	return file + ", " + describe(cert)
}

func date(t time.Time) string { return t.UTC().Format(time.RFC3339) }
