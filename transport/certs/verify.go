package certs

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// idBytes is how many bytes of its key ID tell a CA apart.
const idBytes = 4

// Trust describes a verified certificate chain.
type Trust struct {
	// Issuer is the ID of the trusted CA.
	Issuer string
	// Expires is when the first certificate in the chain expires, including the CA certificate.
	Expires time.Time
}

func (ch chain) trust() Trust { return Trust{Issuer: CAID(ch.root()), Expires: ch.notAfter()} }

// VerifyDialer checks the certificates that a process presented when it connected. It returns one of
// this package's errors if they are not acceptable.
func (c *Credentials) VerifyDialer(shown []*x509.Certificate) (Trust, error) {
	verified, err := c.verify("" /* file */, shown, x509.ExtKeyUsageClientAuth)
	if err != nil {
		return Trust{}, err
	}
	_, node, err := c.Identify(shown)
	if err != nil {
		return Trust{}, err
	}
	if node != "" && slices.ContainsFunc(verified[1:], limitsUsage) { // a CA for clients must not make nodes
		return c.VerifyServer(shown)
	}
	return verified.trust(), nil
}

// VerifyServer checks a server's certificate chain. ClientTLS also checks its names.
func (c *Credentials) VerifyServer(shown []*x509.Certificate) (Trust, error) {
	verified, err := c.verify("" /* file */, shown, x509.ExtKeyUsageServerAuth)
	if err != nil {
		return Trust{}, err
	}
	return verified.trust(), nil
}

// Until returns the time left until t on the clock that certificates are checked against.
func (c *Credentials) Until(t time.Time) time.Duration { return t.Sub(c.wall()) }

func limitsUsage(cert *x509.Certificate) bool { return len(cert.ExtKeyUsage) > 0 }

// Trusts reports whether the certificates of a verified peer descend from one of the CAs that are trusted now. It
// ignores the clock.
func (c *Credentials) Trusts(shown []*x509.Certificate) bool { return c.chainOf(shown) != nil }

// Former reports whether the CA with an ID is trusted, but older than the one that issued the
// process's own certificate. It is about to be dropped. The order of an organisation's CAs means nothing.
func (c *Credentials) Former(id string) bool {
	for _, a := range c.cas {
		switch CAID(a) {
		case c.Issuer:
			return false
		case id:
			return builtIn(a.Subject)
		}
	}
	return false
}

// verify returns the chain of shown[0] if it is valid now, and may be used in this way. file is for errors, and may be empty.
func (c *Credentials) verify(file string, shown []*x509.Certificate, usage x509.ExtKeyUsage) (chain, error) {
	if len(shown) == 0 {
		return nil, ErrNoCertificate
	}
	intermediates := x509.NewCertPool()
	for _, issuer := range c.issuers(shown)[len(c.cas):] {
		intermediates.AddCert(issuer[0])
	}
	chains, err := shown[0].Verify(x509.VerifyOptions{
		Roots: c.roots, Intermediates: intermediates, CurrentTime: c.wall(), KeyUsages: []x509.ExtKeyUsage{usage},
	})
	if err != nil {
		return nil, c.explain(file, shown, usage, err)
	}
	// A CA certificate that was renewed with the same key gives a second chain.
	return slices.MaxFunc(chains, func(a, b []*x509.Certificate) int { return chain(a).notAfter().Compare(chain(b).notAfter()) }), nil
}

// explain converts errors of x509 to this package's errors.
func (c *Credentials) explain(file string, shown []*x509.Certificate, usage x509.ExtKeyUsage, err error) error {
	leaf, signed := described(file, shown[0]), c.chainOf(shown)
	if signed == nil {
		return fmt.Errorf("%w: %s; %s trusts only %s", ErrUnknownCA, leaf, c.here(), c.trusted())
	}
	if err := c.expired(file, signed); err != nil {
		return err
	}
	if invalid, is := errors.AsType[x509.CertificateInvalidError](err); is && invalid.Reason == x509.IncompatibleUsage {
		name := "clientAuth"
		if usage == x509.ExtKeyUsageServerAuth {
			name = "serverAuth"
		}
		return fmt.Errorf("%w: %s may not be used this way: it or its CA lacks the extended key usage %s", ErrKind, leaf, name)
	}
	return fmt.Errorf("%w: %s: %w", ErrUnknownCA, leaf, err)
}

// expired returns an ErrExpired that names the first certificate of a chain that is not valid now. file is
// the file name of the chain's leaf.
func (c *Credentials) expired(file string, ch chain) error {
	now := c.wall()
	for _, cert := range ch {
		if now.Before(cert.NotBefore) || now.After(cert.NotAfter) {
			return fmt.Errorf("%w: %s; %s", ErrExpired, described(file, cert), c.clock())
		}
		file = ""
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

// trusted names the trusted CAs.
func (c *Credentials) trusted() string {
	names := make([]string, len(c.cas))
	for i, a := range c.cas {
		names[i] = nameOf(a)
	}
	return strings.Join(names, " and ")
}

// CAID returns a short ID of a CA, which tells CAs of the same name apart.
func CAID(ca *x509.Certificate) string {
	id := ca.SubjectKeyId
	if len(id) < idBytes {
		sum := sha256.Sum256(ca.RawSubjectPublicKeyInfo)
		id = sum[:]
	}
	return hex.EncodeToString(id[:idBytes])
}

func nameOf(ca *x509.Certificate) string {
	return fmt.Sprintf("%q (%s)", ca.Subject.CommonName, CAID(ca))
}

// describe names a certificate, its issuer and its validity.
func describe(cert *x509.Certificate) string {
	// An untrusted certificate may have names of any length.
	issuer := fmt.Sprintf("%.64q", cert.Issuer.CommonName)
	if id := cert.AuthorityKeyId; len(id) >= idBytes {
		issuer += " (" + hex.EncodeToString(id[:idBytes]) + ")"
	}
	return fmt.Sprintf("certificate of %q, issued by %s, valid from %s to %s",
		subject(cert), issuer, date(cert.NotBefore), date(cert.NotAfter))
}

// subject returns a name of a certificate for errors.
func subject(cert *x509.Certificate) string {
	name := cert.Subject.CommonName
	if names := namesOf(cert); name == "" && len(names) > 0 {
		name = strings.TrimPrefix(names[0], dnsName)
	}
	if !printable(name) {
		return "?"
	}
	return fmt.Sprintf("%.64s", name)
}

// described adds the file of a certificate, if it is known.
func described(file string, cert *x509.Certificate) string {
	if file == "" {
		return describe(cert)
	}
	return file + ", " + describe(cert)
}

func date(t time.Time) string { return t.UTC().Format(time.RFC3339) }
