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

const caIDBytes = 4

// ChainTrust describes a verified certificate chain.
type ChainTrust struct {
	// IssuerID is the ID of the trusted CA.
	IssuerID string
	// ExpiresAt is the earliest expiry time in the chain, including the CA certificate.
	ExpiresAt time.Time
}

func (chain certChain) toChainTrust() ChainTrust {
	return ChainTrust{IssuerID: CAID(chain.root()), ExpiresAt: chain.notAfter()}
}

// VerifyIncomingChain verifies the certificate chain presented on an incoming connection. On failure, it
// returns one of this package's errors.
func (c *Credentials) VerifyIncomingChain(presented []*x509.Certificate) (ChainTrust, error) {
	verified, err := c.verifyChain("" /* file */, presented, x509.ExtKeyUsageClientAuth)
	if err != nil {
		return ChainTrust{}, err
	}
	_, node, err := c.Identify(presented)
	if err != nil {
		return ChainTrust{}, err
	}
	if node != "" && slices.ContainsFunc(verified[1:], restrictsKeyUsage) { // a client-only CA must not be able to issue node certificates
		return c.VerifyServer(presented)
	}
	return verified.toChainTrust(), nil
}

// VerifyServer checks a server's certificate chain. ClientTLS also checks its names.
func (c *Credentials) VerifyServer(presented []*x509.Certificate) (ChainTrust, error) {
	verified, err := c.verifyChain("" /* file */, presented, x509.ExtKeyUsageServerAuth)
	if err != nil {
		return ChainTrust{}, err
	}
	return verified.toChainTrust(), nil
}

// TimeUntil returns the time left until t on the clock that certificates are checked against.
func (c *Credentials) TimeUntil(t time.Time) time.Duration { return t.Sub(c.wallClock()) }

func restrictsKeyUsage(cert *x509.Certificate) bool { return len(cert.ExtKeyUsage) > 0 }

// TrustsChain reports whether a previously verified chain still leads to a trusted CA. It ignores expiry.
func (c *Credentials) TrustsChain(presented []*x509.Certificate) bool {
	return c.findChain(presented) != nil
}

// IsFormerCA reports whether id is a trusted built-in CA that predates this process's issuer, meaning that it is
// being rotated out. It is always false for external CAs, whose order in the bundle is arbitrary.
func (c *Credentials) IsFormerCA(id string) bool {
	for _, a := range c.trustedCAs {
		switch CAID(a) {
		case c.IssuerID:
			return false
		case id:
			return isBuiltInCAName(a.Subject)
		}
	}
	return false
}

// verifyChain checks that presented[0] is currently valid for usage and returns its chain. file is an optional
// name for error messages.
func (c *Credentials) verifyChain(file string, presented []*x509.Certificate, usage x509.ExtKeyUsage) (certChain, error) {
	if len(presented) == 0 {
		return nil, ErrNoCertificate
	}
	intermediates := x509.NewCertPool()
	for _, issuer := range c.issuerChains(presented)[len(c.trustedCAs):] {
		intermediates.AddCert(issuer[0])
	}
	chains, err := presented[0].Verify(x509.VerifyOptions{
		Roots: c.rootCAPool, Intermediates: intermediates, CurrentTime: c.wallClock(), KeyUsages: []x509.ExtKeyUsage{usage},
	})
	if err != nil {
		return nil, c.translateVerifyError(file, presented, usage, err)
	}
	// There can be several chains if a CA certificate was renewed with the same key.
	return slices.MaxFunc(chains, func(a, b []*x509.Certificate) int { return certChain(a).notAfter().Compare(certChain(b).notAfter()) }), nil
}

func (c *Credentials) translateVerifyError(file string, presented []*x509.Certificate, usage x509.ExtKeyUsage, err error) error {
	leaf, signed := describeCertFile(file, presented[0]), c.findChain(presented)
	if signed == nil {
		return fmt.Errorf("%w: %s; %s trusts only %s", ErrUnknownCA, leaf, c.describeLocalProcess(), c.describeTrustedCAs())
	}
	if err := c.checkValidityPeriod(file, signed); err != nil {
		return err
	}
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.IncompatibleUsage {
		name := "clientAuth"
		if usage == x509.ExtKeyUsageServerAuth {
			name = "serverAuth"
		}
		return fmt.Errorf("%w: %s: the certificate or its CA is missing the extended key usage %s", ErrWrongCertType, leaf, name)
	}
	return fmt.Errorf("%w: %s: %w", ErrUnknownCA, leaf, err)
}

// checkValidityPeriod returns ErrExpired for the first certificate in chain that is outside its validity period. file
// is the leaf's file name.
func (c *Credentials) checkValidityPeriod(file string, chain certChain) error {
	now := c.wallClock()
	for _, cert := range chain {
		if now.Before(cert.NotBefore) || now.After(cert.NotAfter) {
			return fmt.Errorf("%w: %s; %s", ErrExpired, describeCertFile(file, cert), c.describeCurrentTime())
		}
		file = ""
	}
	return nil
}

// describeLocalProcess describes this process in error messages. Nodes use their ID, because their
// errors are sent to peers.
func (c *Credentials) describeLocalProcess() string {
	if c.Node == "" {
		return "this client"
	}
	return "node " + c.Node
}

func (c *Credentials) describeCurrentTime() string {
	if c.Node == "" {
		return "the current time is " + formatTime(c.wallClock())
	}
	return "the time on node " + c.Node + " is " + formatTime(c.wallClock())
}

func (c *Credentials) describeTrustedCAs() string {
	names := make([]string, len(c.trustedCAs))
	for i, a := range c.trustedCAs {
		names[i] = describeCA(a)
	}
	return strings.Join(names, " and ")
}

// CAID returns a short ID that distinguishes CAs with the same name.
func CAID(ca *x509.Certificate) string {
	id := ca.SubjectKeyId
	if len(id) < caIDBytes {
		sum := sha256.Sum256(ca.RawSubjectPublicKeyInfo)
		id = sum[:]
	}
	return hex.EncodeToString(id[:caIDBytes])
}

func describeCA(ca *x509.Certificate) string {
	return fmt.Sprintf("%q (%s)", ca.Subject.CommonName, CAID(ca))
}

func describeCert(cert *x509.Certificate) string {
	// Truncate the name, because an untrusted certificate can make it arbitrarily long.
	issuer := fmt.Sprintf("%.64q", cert.Issuer.CommonName)
	if id := cert.AuthorityKeyId; len(id) >= caIDBytes {
		issuer += " (" + hex.EncodeToString(id[:caIDBytes]) + ")"
	}
	return fmt.Sprintf("certificate for %q, issued by %s, valid from %s to %s",
		subjectName(cert), issuer, formatTime(cert.NotBefore), formatTime(cert.NotAfter))
}

// subjectName returns a printable certificate name for error messages.
func subjectName(cert *x509.Certificate) string {
	name := cert.Subject.CommonName
	if names := certificateNames(cert); name == "" && len(names) > 0 {
		name = strings.TrimPrefix(names[0], dnsNamePrefix)
	}
	if !isPrintable(name) {
		return "?"
	}
	return fmt.Sprintf("%.64s", name)
}

// describeCertFile is like describeCert, but includes the file name if there is one.
func describeCertFile(file string, cert *x509.Certificate) string {
	if file == "" {
		return describeCert(cert)
	}
	return file + ", " + describeCert(cert)
}

func formatTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }
