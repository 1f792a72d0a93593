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

// Credentials are a process's own certificate and the CAs that it trusts. They never change.
// A renewal creates new ones.
type Credentials struct {
	certificate tls.Certificate
	// shown has the parsed chain of certificate. claiming adds the node's claim to it, and is nil if the common name says enough.
	shown    []*x509.Certificate
	claiming *tls.Certificate
	naming   Naming
	cas      []*x509.Certificate
	roots    *x509.CertPool
	wall     func() time.Time
	resetKey [sha256.Size]byte
	file     string

	// Principal and Node are the names in the certificate. Node is "" for a client. Nodes with another Naming may
	// take another of a client's names as its principal.
	Principal, Node string
	// Serial is the serial number of the certificate in hexadecimal digits.
	Serial string
	// Issued is when the certificate was issued, and NotAfter when it or a CA in its chain expires.
	Issued, NotAfter time.Time
	// Issuer is the ID of the trusted CA from which the certificate descends.
	Issuer string
	// ServerName, if not empty, is the name that ClientTLS asks for, instead of that of the Naming. The peer's certificate must have it.
	// It must be set before the first use.
	ServerName string
}

// CAInfo describes a trusted CA.
type CAInfo struct {
	// ID tells CAs of one cluster apart.
	ID string
	// Name is the common name in the certificate.
	Name string
	// NotAfter is when the CA's certificate expires, and with it all that it has issued.
	NotAfter time.Time
}

// Load reads the certificates of the trusted CAs and the process's own pair, which must descend from one of them. Its
// issuing CAs follow the pair's certificate. Every handshake checks expiry against wall. Peers are named by DefaultNaming.
func Load(bundle []byte, own Pair, wall func() time.Time) (*Credentials, error) {
	c, err := load(bundle, own, wall, DefaultNaming())
	if err != nil {
		return nil, err
	}
	anyName := DefaultNaming()
	anyName.Clients = append(anyName.Clients, dnsName+"*") // a client does not know which names the nodes accept
	c.Principal, c.Node, err = anyName.identify(c.certificate.Leaf, "" /* claimed */)
	if errors.Is(err, ErrNoIdentity) {
		return nil, fmt.Errorf("%w: none of its names, %s, can be a principal", ErrNoIdentity, quoted(namesOf(c.certificate.Leaf)))
	}
	if err != nil {
		return nil, err
	}
	return c, nil
}

// LoadNode is like Load for the node with an ID. It returns an ErrKind if nodes with this naming would not accept it as that node.
func LoadNode(bundle []byte, own Pair, wall func() time.Time, naming Naming, node string) (*Credentials, error) {
	if !isNodeID(node) {
		return nil, fmt.Errorf("%w: %q is not a node ID", ErrName, node)
	}
	c, err := load(bundle, own, wall, naming.withDefaults())
	if err != nil {
		return nil, err
	}
	if err := naming.checkExplicit(c.cas); err != nil {
		return nil, err
	}
	leaf := c.certificate.Leaf
	c.Principal, c.Node, err = c.naming.identify(leaf, node)
	if err := cmp.Or(err, checkUsable(leaf)); err != nil {
		return nil, fmt.Errorf("%s: %w", cmp.Or(own.File, "certificate"), err)
	}
	if nodeInCommonName(leaf) == node && slices.Equal(c.naming.nodesIn(namesOf(leaf)), []string{node}) {
		return c, nil
	}
	// With the same reset key, one node would tell anybody how to end the connections of another (RFC 9000, section 21.11).
	c.resetKey = derive(c.resetKey[:], node)
	c.claiming, err = withClaim(c.certificate, node)
	if err != nil {
		return nil, err
	}
	return c, nil
}

// HasHost reports whether common TLS clients accept the certificate when they dial this DNS name or IP address.
func (c *Credentials) HasHost(host string) bool {
	return c.certificate.Leaf.VerifyHostname(host) == nil
}

// load returns credentials without Principal and Node.
func load(bundle []byte, own Pair, wall func() time.Time, naming Naming) (*Credentials, error) {
	cas, err := ParseBundle(bundle)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", cmp.Or(own.CAFile, "CAs"), err)
	}
	shown, err := parseChain(own.Cert)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", cmp.Or(own.File, "certificate"), err)
	}
	key, err := parseKey(own.Key)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", cmp.Or(own.KeyFile, "key"), err)
	}
	leaf := shown[0]
	if !belongs(key, leaf) {
		return nil, fmt.Errorf("%w: %s is not the key of %s", ErrKey, cmp.Or(own.KeyFile, "this"), described(own.File, leaf))
	}
	c := &Credentials{
		certificate: tls.Certificate{PrivateKey: key, Leaf: leaf}, shown: shown, naming: naming,
		cas: cas, roots: x509.NewCertPool(), wall: wall,
		Serial: leaf.SerialNumber.Text(16), Issued: Issued(leaf), file: own.File,
	}
	for _, a := range cas {
		c.roots.AddCert(a)
	}
	signed := c.chainOf(shown)
	if signed == nil {
		return nil, fmt.Errorf("%w: %s; %s has only %s; the certificates of issuing CAs must follow in the certificate's file",
			ErrUnknownCA, c, cmp.Or(own.CAFile, "the bundle"), c.trusted())
	}
	if valid, err := c.verify(own.File, shown, x509.ExtKeyUsageClientAuth); err == nil {
		signed = valid // the chain that peers will use
	}
	c.Issuer, c.NotAfter = CAID(signed.root()), signed.notAfter()
	for _, cert := range shown {
		c.certificate.Certificate = append(c.certificate.Certificate, cert.Raw)
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("%w: private key: %w", ErrPEM, err)
	}
	c.resetKey = derive(keyDER, "lockstep stateless reset")
	return c, nil
}

func derive(secret []byte, purpose string) [sha256.Size]byte {
	mac := hmac.New(sha256.New, secret)
	mac.Write([]byte(purpose))
	return [sha256.Size]byte(mac.Sum(nil))
}

// ResetKey returns a secret that stays the same after a restart with the same private key. A
// transport uses it to tell peers that it has forgotten their connections.
func (c *Credentials) ResetKey() [sha256.Size]byte { return c.resetKey }

// CAs returns the trusted CAs, in the order of their bundle.
func (c *Credentials) CAs() []CAInfo {
	all := make([]CAInfo, len(c.cas))
	for i, a := range c.cas {
		all[i] = CAInfo{ID: CAID(a), Name: a.Subject.CommonName, NotAfter: a.NotAfter}
	}
	return all
}

// String names the certificate, its file, its issuer and its validity.
func (c *Credentials) String() string { return described(c.file, c.certificate.Leaf) }

// Check returns the error with which a peer that trusts the same CAs would reject the process's own certificate now,
// such as ErrExpired.
func (c *Credentials) Check() error {
	_, err := c.verify(c.file, c.shown, x509.ExtKeyUsageClientAuth)
	if err == nil && c.Node != "" {
		_, err = c.verify(c.file, c.shown, x509.ExtKeyUsageServerAuth)
	}
	return err
}

// Rejected returns the error for a peer that did not accept this certificate. why is one of this package's
// errors, and facts what the peer said about it. If the peer gave no reason, why is nil.
func (c *Credentials) Rejected(why error, facts string) error {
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
// certificate of a trusted CA. If rejected is not nil, it is called with one of this package's
// errors for each rejected peer.
func (c *Credentials) ServerTLS(protocol string, rejected func(error)) *tls.Config {
	cfg := c.UnverifiedServerTLS(protocol)
	cfg.VerifyConnection = func(state tls.ConnectionState) error {
		_, err := c.VerifyDialer(state.PeerCertificates)
		if err != nil && rejected != nil {
			rejected(err)
		}
		return err
	}
	return cfg
}

// UnverifiedServerTLS returns a configuration that accepts any client certificate, after the client has
// proven that it has the key. The caller must pass the certificates to VerifyDialer before it uses the
// connection. A rejection can then say why, while TLS sends only the number of an alert.
func (c *Credentials) UnverifiedServerTLS(protocol string) *tls.Config {
	cfg := c.base(protocol)
	cfg.ClientAuth = tls.RequireAnyClientCert
	if c.claiming != nil {
		cfg.Certificates = nil
		cfg.GetCertificate = func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			return c.chainFor(hello.SupportedProtos...), nil
		}
	}
	return cfg
}

// Roots returns the trusted CAs as a new pool.
func (c *Credentials) Roots() *x509.CertPool { return c.roots.Clone() }

// ClientTLS returns a configuration for dialing. It requires TLS 1.3 and accepts only nodes of the
// trusted CAs. A handshake with any other peer fails with one of this package's errors.
func (c *Credentials) ClientTLS(protocol string) *tls.Config {
	cfg := c.base(protocol)
	name := cmp.Or(c.ServerName, c.naming.ServerName)
	cfg.ServerName = name
	// VerifyConnection does the verification, so that its errors are this package's errors. Without
	// this setting, crypto/tls would do the same verification first.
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
	// The client shows its certificate no matter which CAs the server names. A server of
	// another cluster then rejects the certificate as foreign, not as missing.
	cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		return c.chainFor(protocol), nil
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
