package adminserver

import (
	"crypto/tls"
	"errors"
	"sync/atomic"

	"lockstep/internal/configfile"
	"lockstep/transport/certs"
)

// NewTLSConfig returns a server configuration in which client certificates are optional, but must be
// issued by the cluster CA if present. The server presents keyPair, or the node certificate if it is
// nil.
func NewTLSConfig(node func() *certs.Credentials, keyPair *KeyPair) *tls.Config {
	const protocol = "http/1.1"
	return &tls.Config{MinVersion: tls.VersionTLS13, GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		cfg := node().ServerTLS(protocol, nil)
		cfg.ClientAuth = tls.RequestClientCert
		verify := cfg.VerifyConnection
		cfg.VerifyConnection = func(state tls.ConnectionState) error {
			if len(state.PeerCertificates) == 0 {
				return nil
			}
			return verify(state)
		}
		if keyPair != nil {
			cfg.Certificates = nil
			cfg.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return keyPair.Current(), nil }
		}
		return cfg, nil
	}}
}

// KeyPair is a certificate and private key loaded from files.
type KeyPair struct {
	certFile, keyFile string
	lastValidCert     atomic.Pointer[tls.Certificate]
}

// LoadKeyPair reads a certificate and its key from PEM files.
func LoadKeyPair(cert, key string) (*KeyPair, error) {
	p := &KeyPair{certFile: cert, keyFile: key}
	return p, p.reload()
}

func (p *KeyPair) reload() error {
	cert, certErr := configfile.Read(p.certFile)
	key, keyErr := configfile.Read(p.keyFile)
	if err := errors.Join(certErr, keyErr); err != nil {
		return err
	}
	c, err := certs.ParseTLSKeyPair(certs.KeyPair{Cert: cert, Key: key, CertFile: p.certFile, KeyFile: p.keyFile})
	if err == nil {
		p.lastValidCert.Store(&c)
	}
	return err
}

// Current reloads and returns the certificate. If the files are invalid, for example during a
// rotation, it returns the last valid certificate.
func (p *KeyPair) Current() *tls.Certificate {
	_ = p.reload()
	return p.lastValidCert.Load()
}
