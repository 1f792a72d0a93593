package certs

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"time"
)

// Credentials are a process's own certificate and the authorities that it trusts. They never change.
// A renewal creates new ones.
type Credentials struct {
	certificate tls.Certificate
	authorities []*x509.Certificate
	roots       *x509.CertPool
	wall        func() time.Time
	resetKey    [sha256.Size]byte
	file        string

	// Principal and Node are the names in the certificate. Node is "" for a client.
	Principal, Node string
	// Serial is the serial number of the certificate in hexadecimal digits.
	Serial string
	// Issued is when the certificate was issued, and NotAfter when it expires.
	Issued, NotAfter time.Time
	// Issuer is the ID of the authority that issued the certificate.
	Issuer string
	// ServerName, if not empty, is the name that ClientTLS asks for, so that a proxy can route by it. The peer must still be a node.
	// It must be set before the first use.
	ServerName string
}

// AuthorityInfo describes a trusted authority.
type AuthorityInfo struct {
	// ID tells authorities of one cluster apart.
	ID string
	// Name is the common name in the certificate.
	Name string
	// NotAfter is when the authority's certificate expires, and with it all that it has issued.
	NotAfter time.Time
}

// Load reads the certificates of the trusted authorities and the process's own pair, which one of
// them must have issued. Every handshake checks expiry against wall.
func Load(bundle []byte, own Pair, wall func() time.Time) (*Credentials, error) {
	authorities, err := ParseBundle(bundle)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", cmp.Or(own.CAFile, "authorities"), err)
	}
	leaf, err := ParseCertificate(own.Cert)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", cmp.Or(own.File, "certificate"), err)
	}
	key, err := parseKey(own.Key)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", cmp.Or(own.KeyFile, "key"), err)
	}
	if !belongs(key, leaf) {
		return nil, fmt.Errorf("%w: %s is not the key of %s", ErrKey, cmp.Or(own.KeyFile, "this"), described(own.File, leaf))
	}
	c := &Credentials{
		certificate: tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: key, Leaf: leaf},
		authorities: authorities, roots: x509.NewCertPool(), wall: wall,
		Serial: leaf.SerialNumber.Text(16), Issued: Issued(leaf), NotAfter: leaf.NotAfter, file: own.File,
	}
	for _, a := range authorities {
		c.roots.AddCert(a)
	}
	c.Principal, c.Node, err = Identity(leaf)
	if err != nil {
		return nil, err
	}
	issuer := c.issuerOf(leaf)
	if issuer == nil {
		return nil, fmt.Errorf("%w: %s; %s has only %s", ErrUnknownAuthority, c, cmp.Or(own.CAFile, "the bundle"), c.trusted())
	}
	c.Issuer = AuthorityID(issuer)
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("%w: private key: %w", ErrPEM, err)
	}
	mac := hmac.New(sha256.New, keyDER)
	mac.Write([]byte("lockstep stateless reset"))
	mac.Sum(c.resetKey[:0])
	return c, nil
}

// ResetKey returns a secret that stays the same after a restart with the same private key. A
// transport uses it to tell peers that it has forgotten their connections.
func (c *Credentials) ResetKey() [sha256.Size]byte { return c.resetKey }

// Authorities returns the trusted authorities, in the order of their bundle.
func (c *Credentials) Authorities() []AuthorityInfo {
	all := make([]AuthorityInfo, len(c.authorities))
	for i, a := range c.authorities {
		all[i] = AuthorityInfo{ID: AuthorityID(a), Name: a.Subject.CommonName, NotAfter: a.NotAfter}
	}
	return all
}

// String names the certificate, its file, its issuer and its validity.
func (c *Credentials) String() string { return described(c.file, c.certificate.Leaf) }

// Check returns an ErrExpired if the process's own certificate, or that of its authority, is not valid now.
func (c *Credentials) Check() error {
	leaf := c.certificate.Leaf
	return c.expired(c.file, leaf, c.issuerOf(leaf))
}

// Refused returns the error for a peer that did not accept this certificate. why is one of this package's
// errors, and facts what the peer said about it. If the peer gave no reason, why is nil.
func (c *Credentials) Refused(why error, facts string) error {
	if why == nil {
		if err := c.Check(); err != nil {
			return err
		}
		return fmt.Errorf("the reason is in the log of the node; this is %s", c)
	}
	if errors.Is(why, ErrExpired) {
		facts += "; " + c.clock()
	}
	if c.file != "" {
		facts = c.file + ", " + facts
	}
	return fmt.Errorf("%w: %s", why, facts)
}

// ServerTLS returns a configuration for accepting connections. It requires TLS 1.3 and a client
// certificate of a trusted authority. If refused is not nil, it is called with one of this package's
// errors for each rejected peer.
func (c *Credentials) ServerTLS(protocol string, refused func(error)) *tls.Config {
	cfg := c.UnverifiedServerTLS(protocol)
	cfg.VerifyConnection = func(state tls.ConnectionState) error {
		_, err := c.VerifyDialer(state.PeerCertificates)
		if err != nil && refused != nil {
			refused(err)
		}
		return err
	}
	return cfg
}

// UnverifiedServerTLS returns a configuration that accepts any client certificate, after the client has
// proven that it has the key. The caller must pass the certificates to VerifyDialer before it uses the
// connection. A refusal can then say why, while TLS sends only the number of an alert.
func (c *Credentials) UnverifiedServerTLS(protocol string) *tls.Config {
	cfg := c.base(protocol)
	cfg.ClientAuth = tls.RequireAnyClientCert
	return cfg
}

// Roots returns the trusted authorities as a new pool.
func (c *Credentials) Roots() *x509.CertPool { return c.roots.Clone() }

// ClientTLS returns a configuration for dialing. It requires TLS 1.3 and accepts only nodes of the
// trusted authorities. A handshake with any other peer fails with one of this package's errors.
func (c *Credentials) ClientTLS(protocol string) *tls.Config {
	cfg := c.base(protocol)
	cfg.ServerName = cmp.Or(c.ServerName, NodeServerName)
	// VerifyConnection does the verification, so that its errors are this package's errors. Without
	// this setting, crypto/tls would do the same verification first.
	cfg.InsecureSkipVerify = true
	cfg.VerifyConnection = func(state tls.ConnectionState) error {
		_, err := c.verify(state.PeerCertificates, x509.ExtKeyUsageServerAuth, NodeServerName)
		return err
	}
	// The client shows its certificate no matter which authorities the server names. A server of
	// another cluster then rejects the certificate as foreign, not as missing.
	cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		return &c.certificate, nil
	}
	return cfg
}

func (c *Credentials) base(protocol string) *tls.Config {
	return &tls.Config{
		Certificates: []tls.Certificate{c.certificate},
		NextProtos:   []string{protocol},
		MinVersion:   tls.VersionTLS13,
		Time:         c.wall,
		// A resumed session would keep an identity after its certificate was renewed.
		SessionTicketsDisabled: true,
	}
}
