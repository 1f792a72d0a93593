package certs

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Credentials holds a process's certificate and trusted CAs. It is immutable; renewing a certificate
// creates a new value.
type Credentials struct {
	certificate tls.Certificate
	parsedChain []*x509.Certificate
	// certWithNodeIDClaim is parsedChain plus a certificate that states the node ID (see appendNodeIDClaim), or
	// nil if the common name already identifies the node.
	certWithNodeIDClaim *tls.Certificate
	namingRules         NamingRules
	trustedCAs          []*x509.Certificate
	rootCAPool          *x509.CertPool
	wallClock           func() time.Time
	statelessResetKey   [sha256.Size]byte
	certFile            string

	// Principal and Node are the names in the certificate. Node is empty for clients. Servers with
	// custom NamingRules may derive a different principal from the same certificate.
	Principal, Node string
	// Serial is the certificate's serial number in hex.
	Serial string
	// IssuedAt is when the certificate was issued, and NotAfter when it or a CA in its chain expires.
	IssuedAt, NotAfter time.Time
	// IssuerID is the ID of the trusted CA at the root of the chain.
	IssuerID string
	// ServerName, if set, overrides the DNS name that ClientTLS requires in the server certificate. It
	// must be set before first use.
	ServerName string
}

// CAInfo describes a trusted CA.
type CAInfo struct {
	// ID distinguishes CAs with the same name.
	ID string
	// Name is the common name in the certificate.
	Name string
	// NotAfter is when the CA expires, which invalidates every certificate it has issued.
	NotAfter time.Time
}

// Load parses a CA bundle and a key pair that chains to it. Any intermediate CAs must follow the leaf
// in own.Cert. Handshakes use wall to check expiry and DefaultNamingRules to identify peers.
func Load(bundle []byte, own KeyPair, wall func() time.Time) (*Credentials, error) {
	c, err := parseCredentials(bundle, own, wall, DefaultNamingRules())
	if err != nil {
		return nil, err
	}
	anyName := DefaultNamingRules()
	anyName.ClientPatterns = append(anyName.ClientPatterns, dnsNamePrefix+"*") // clients don't have the server's naming rules
	c.Principal, c.Node, err = anyName.identify(c.certificate.Leaf, "" /* claimed */)
	if errors.Is(err, ErrNoIdentity) {
		return nil, fmt.Errorf("%w: none of its names %s is a valid principal", ErrNoIdentity, formatNames(certificateNames(c.certificate.Leaf)))
	}
	if err != nil {
		return nil, err
	}
	return c, nil
}

// LoadNode is like Load for a node certificate. It returns ErrWrongCertType if the certificate is not valid for
// node under the naming rules.
func LoadNode(bundle []byte, own KeyPair, wall func() time.Time, naming NamingRules, node string) (*Credentials, error) {
	if !isNodeID(node) {
		return nil, fmt.Errorf("%w: %q is not a valid node ID", ErrInvalidName, node)
	}
	c, err := parseCredentials(bundle, own, wall, naming.withDefaults())
	if err != nil {
		return nil, err
	}
	if err := naming.checkExternalCARules(c.trustedCAs); err != nil {
		return nil, err
	}
	leaf := c.certificate.Leaf
	c.Principal, c.Node, err = c.namingRules.identify(leaf, node)
	if err := cmp.Or(err, checkTLSCompatible(leaf)); err != nil {
		return nil, fmt.Errorf("%s: %w", cmp.Or(own.CertFile, "certificate"), err)
	}
	if nodeIDFromCommonName(leaf) == node && slices.Equal(c.namingRules.matchNodeIDs(certificateNames(leaf)), []string{node}) {
		return c, nil
	}
	// Nodes that share a certificate need different reset keys. Otherwise an attacker could use one node
	// as an oracle to reset another's connections (RFC 9000, section 21.11).
	c.statelessResetKey = deriveKey(c.statelessResetKey[:], node)
	c.certWithNodeIDClaim, err = appendNodeIDClaim(c.certificate, node)
	if err != nil {
		return nil, err
	}
	return c, nil
}

// MatchesHost reports whether common TLS clients accept the certificate when they dial this DNS
// name or IP address.
func (c *Credentials) MatchesHost(host string) bool {
	return c.certificate.Leaf.VerifyHostname(host) == nil
}

// parseCredentials leaves Principal and Node for the caller to set.
func parseCredentials(bundle []byte, own KeyPair, wall func() time.Time, naming NamingRules) (*Credentials, error) {
	cas, err := ParseBundle(bundle)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", cmp.Or(own.CAFile, "CAs"), err)
	}
	presented, err := parseChain(own.Cert)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", cmp.Or(own.CertFile, "certificate"), err)
	}
	key, err := parseKey(own.Key)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", cmp.Or(own.KeyFile, "key"), err)
	}
	leaf := presented[0]
	if !keyMatchesCert(key, leaf) {
		return nil, fmt.Errorf("%w: %s is not the key for %s", ErrKeyMismatch, cmp.Or(own.KeyFile, "this"), describeCertFile(own.CertFile, leaf))
	}
	c := &Credentials{
		certificate: tls.Certificate{PrivateKey: key, Leaf: leaf}, parsedChain: presented, namingRules: naming,
		trustedCAs: cas, rootCAPool: x509.NewCertPool(), wallClock: wall,
		Serial: leaf.SerialNumber.Text(16), IssuedAt: IssueTime(leaf), certFile: own.CertFile,
	}
	for _, a := range cas {
		c.rootCAPool.AddCert(a)
	}
	signed := c.findChain(presented)
	if signed == nil {
		return nil, fmt.Errorf("%w: %s; %s contains only %s; append any intermediate CAs to the certificate file",
			ErrUnknownCA, c, cmp.Or(own.CAFile, "the bundle"), c.describeTrustedCAs())
	}
	if valid, err := c.verifyChain(own.CertFile, presented, x509.ExtKeyUsageClientAuth); err == nil {
		signed = valid // prefer the chain that peers will verify
	}
	c.IssuerID, c.NotAfter = CAID(signed.root()), signed.notAfter()
	for _, cert := range presented {
		c.certificate.Certificate = append(c.certificate.Certificate, cert.Raw)
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("%w: private key: %w", ErrInvalidPEM, err)
	}
	c.statelessResetKey = deriveKey(keyDER, "lockstep stateless reset")
	return c, nil
}

func deriveKey(secret []byte, purpose string) [sha256.Size]byte {
	mac := hmac.New(sha256.New, secret)
	mac.Write([]byte(purpose))
	return [sha256.Size]byte(mac.Sum(nil))
}

// StatelessResetKey returns the QUIC stateless reset key. It is derived from the private key, so a restarted
// process can reset its predecessor's connections.
func (c *Credentials) StatelessResetKey() [sha256.Size]byte { return c.statelessResetKey }

// CAs returns the trusted CAs in the order in which they appear in the bundle.
func (c *Credentials) CAs() []CAInfo {
	all := make([]CAInfo, len(c.trustedCAs))
	for i, a := range c.trustedCAs {
		all[i] = CAInfo{ID: CAID(a), Name: a.Subject.CommonName, NotAfter: a.NotAfter}
	}
	return all
}

// String describes the certificate's file, subject, issuer and validity period.
func (c *Credentials) String() string { return describeCertFile(c.certFile, c.certificate.Leaf) }

// Validate verifies the process's own certificate as a peer with the same CAs would, returning errors
// such as ErrExpired.
func (c *Credentials) Validate() error {
	_, err := c.verifyChain(c.certFile, c.parsedChain, x509.ExtKeyUsageClientAuth)
	if err == nil && c.Node != "" {
		_, err = c.verifyChain(c.certFile, c.parsedChain, x509.ExtKeyUsageServerAuth)
	}
	return err
}

// RejectionError builds the error to return when a peer rejects this certificate. cause is one of this
// package's errors, or nil if the peer gave no reason. details is what the peer sent.
func (c *Credentials) RejectionError(cause error, details string) error {
	if cause == nil {
		if err := c.Validate(); err != nil {
			return err
		}
		return fmt.Errorf("see the server log for details; the client presented %s", c)
	}
	if errors.Is(cause, ErrExpired) {
		details += "; " + c.describeCurrentTime()
	}
	if c.certFile != "" {
		details = c.certFile + ", " + details
	}
	return fmt.Errorf("%w: %s", cause, details)
}

// ServerTLS returns a configuration for accepting connections. It requires TLS 1.3 and a client
// certificate signed by a trusted CA. If rejected is not nil, it is called with one of this package's
// errors for each rejected peer.
func (c *Credentials) ServerTLS(protocol string, rejected func(error)) *tls.Config {
	cfg := c.UnverifiedServerTLS(protocol)
	cfg.VerifyConnection = func(state tls.ConnectionState) error {
		_, err := c.VerifyIncomingChain(state.PeerCertificates)
		if err != nil && rejected != nil {
			rejected(err)
		}
		return err
	}
	return cfg
}

// UnverifiedServerTLS returns a configuration that accepts any client certificate whose key the client
// holds. The caller must call VerifyIncomingChain before using the connection. Verifying after the handshake
// lets the server send a detailed error instead of a bare TLS alert.
func (c *Credentials) UnverifiedServerTLS(protocol string) *tls.Config {
	cfg := c.baseTLSConfig(protocol)
	cfg.ClientAuth = tls.RequireAnyClientCert
	if c.certWithNodeIDClaim != nil {
		cfg.Certificates = nil
		cfg.GetCertificate = func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			return c.chainForProtocols(hello.SupportedProtos...), nil
		}
	}
	return cfg
}

// Roots returns the trusted CAs as a new pool.
func (c *Credentials) Roots() *x509.CertPool { return c.rootCAPool.Clone() }

// ClientTLS returns a configuration for dialing. It requires TLS 1.3 and a node certificate from a
// trusted CA. Otherwise the handshake fails with one of this package's errors.
func (c *Credentials) ClientTLS(protocol string) *tls.Config {
	cfg := c.baseTLSConfig(protocol)
	name := cmp.Or(c.ServerName, c.namingRules.ServerName)
	cfg.ServerName = name
	// Verify in VerifyConnection instead, so that failures return this package's errors. Without this
	// setting, crypto/tls would run the same checks first.
	cfg.InsecureSkipVerify = true
	cfg.VerifyConnection = func(state tls.ConnectionState) error {
		if _, err := c.VerifyServer(state.PeerCertificates); err != nil {
			return err
		}
		if err := checkServerName(state.PeerCertificates[0], name); err != nil || c.Node == "" {
			return err
		}
		_, _, err := c.IdentifyServer(state.PeerCertificates)
		return err
	}
	// Always send the certificate, even if the server lists other CAs. A server in another cluster then
	// reports an unknown CA instead of a missing certificate.
	cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		return c.chainForProtocols(protocol), nil
	}
	return cfg
}

func (c *Credentials) baseTLSConfig(protocol string) *tls.Config {
	return &tls.Config{
		Certificates: []tls.Certificate{c.certificate},
		NextProtos:   []string{protocol},
		MinVersion:   tls.VersionTLS13,
		Time:         c.wallClock,
		// Disable resumption, because a resumed session would keep using the old certificate's identity
		// after a renewal.
		SessionTicketsDisabled: true,
	}
}
