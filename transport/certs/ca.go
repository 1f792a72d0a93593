package certs

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"slices"
	"time"
)

// serialBits is the size of a certificate serial number in bits. It is large enough that random serial
// numbers do not collide.
const serialBits = 127

// clockSkewMargin is subtracted from a new certificate's start time to tolerate clock skew.
const clockSkewMargin = 5 * time.Minute

// CA is a cluster's certificate authority. Anyone with its key can impersonate any node or client.
type CA struct {
	cert *x509.Certificate
	key  crypto.Signer
	// bundle holds all trusted CAs, including this one.
	bundle []*x509.Certificate
}

// KeyPair is a PEM encoded certificate and its private key.
type KeyPair struct {
	Cert, Key []byte
	// CertFile and KeyFile are the names of the files, and CAFile names the CA bundle. They are
	// for error messages and may be empty.
	CertFile, KeyFile, CAFile string
}

// Validity is the period in which a certificate is valid.
type Validity struct {
	// IssuedAt is a wall time.
	IssuedAt time.Time
	// Lifetime is how long the certificate is valid after IssuedAt. It must be positive.
	Lifetime time.Duration
}

// NewCA creates a CA for the named cluster.
func NewCA(cluster string, validity Validity) (*CA, error) {
	if err := checkName("cluster", cluster); err != nil {
		return nil, err
	}
	key, err := newKey()
	if err != nil {
		return nil, err
	}
	template, err := newTemplate(cluster+builtInCASuffix, validity)
	if err != nil {
		return nil, err
	}
	template.Subject.Organization = []string{cluster}
	template.IsCA = true
	template.BasicConstraintsValid = true
	template.MaxPathLenZero = true
	template.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("certs: failed to generate CA: %w", err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("certs: failed to generate CA: %w", err)
	}
	return &CA{cert: cert, key: key, bundle: []*x509.Certificate{cert}}, nil
}

// LoadCA is the inverse of CA.KeyPair. If pair.Cert is a bundle, it returns the CA that matches the key.
func LoadCA(pair KeyPair) (*CA, error) {
	bundle, err := ParseBundle(pair.Cert)
	if err != nil {
		return nil, err
	}
	key, err := parseKey(pair.Key)
	if err != nil {
		return nil, err
	}
	for _, cert := range bundle {
		if keyMatchesCert(key, cert) {
			return &CA{cert: cert, key: key, bundle: bundle}, nil
		}
	}
	return nil, fmt.Errorf("%w: the CA key does not match any certificate in the bundle", ErrKeyMismatch)
}

// Certificate returns the CA's certificate.
func (c *CA) Certificate() *x509.Certificate { return c.cert }

// Bundle returns the certificates of all CAs that the cluster trusts. Every process needs them.
func (c *CA) Bundle() []*x509.Certificate { return c.bundle }

// ClusterName returns the name of the cluster that the CA was created for.
func (c *CA) ClusterName() (string, error) { return ClusterName(c.cert) }

// ClusterName returns the cluster name in a CA certificate.
func ClusterName(ca *x509.Certificate) (string, error) {
	if len(ca.Subject.Organization) == 0 {
		return "", fmt.Errorf("%w: the CA certificate has no cluster name", ErrInvalidName)
	}
	return ca.Subject.Organization[0], nil
}

// KeyPair returns the CA's certificate and key in PEM form. The key is only needed to issue certificates.
func (c *CA) KeyPair() (KeyPair, error) { return encodeKeyPair(c.cert.Raw, c.key) }

// IssueNode issues a node certificate. hosts lists optional DNS names and IP addresses to add as
// subject alternative names.
func (c *CA) IssueNode(id string, hosts []string, validity Validity) (KeyPair, error) {
	if err := checkName("node id", id); err != nil {
		return KeyPair{}, err
	}
	template, err := newTemplate(nodePrincipalPrefix+id, validity)
	if err != nil {
		return KeyPair{}, err
	}
	template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	template.DNSNames = []string{NodeServerName}
	for _, host := range hosts {
		switch ip := net.ParseIP(host); {
		case ip == nil && !slices.Contains(template.DNSNames, host):
			template.DNSNames = append(template.DNSNames, host)
		case ip != nil && !slices.ContainsFunc(template.IPAddresses, ip.Equal):
			template.IPAddresses = append(template.IPAddresses, ip)
		}
	}
	return c.issue(template)
}

// IssueClient issues a client certificate for principal.
func (c *CA) IssueClient(principal string, validity Validity) (KeyPair, error) {
	if err := CheckPrincipal(principal); err != nil {
		return KeyPair{}, err
	}
	template, err := newTemplate(principal, validity)
	if err != nil {
		return KeyPair{}, err
	}
	template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	return c.issue(template)
}

func (c *CA) issue(template *x509.Certificate) (KeyPair, error) {
	template.Subject.Organization = c.cert.Subject.Organization
	template.KeyUsage = x509.KeyUsageDigitalSignature
	if template.NotAfter.After(c.cert.NotAfter) {
		template.NotAfter = c.cert.NotAfter
	}
	key, err := newKey()
	if err != nil {
		return KeyPair{}, err
	}
	der, err := x509.CreateCertificate(rand.Reader, template, c.cert, key.Public(), c.key)
	if err != nil {
		return KeyPair{}, fmt.Errorf("certs: failed to issue certificate for %q: %w", template.Subject.CommonName, err)
	}
	return encodeKeyPair(der, key)
}

func newKey() (crypto.Signer, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("certs: failed to generate key: %w", err)
	}
	return key, nil
}

func newTemplate(commonName string, validity Validity) (*x509.Certificate, error) {
	if validity.Lifetime <= 0 || validity.IssuedAt.IsZero() {
		return nil, fmt.Errorf("certs: invalid validity: %v from %v", validity.Lifetime, validity.IssuedAt)
	}
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), serialBits))
	if err != nil {
		return nil, fmt.Errorf("certs: failed to generate serial number: %w", err)
	}
	return &x509.Certificate{
		SerialNumber: serial,
		Subject:      pkix.Name{CommonName: commonName},
		NotBefore:    validity.IssuedAt.Add(-clockSkewMargin),
		NotAfter:     validity.IssuedAt.Add(validity.Lifetime),
	}, nil
}

func encodeKeyPair(der []byte, key crypto.Signer) (KeyPair, error) {
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return KeyPair{}, fmt.Errorf("certs: failed to encode key: %w", err)
	}
	return KeyPair{
		Cert: pem.EncodeToMemory(&pem.Block{Type: certBlockType, Bytes: der}),
		Key:  pem.EncodeToMemory(&pem.Block{Type: keyBlockType, Bytes: keyDER}),
	}, nil
}
