package adminserver

import (
	"crypto/tls"
	"sync/atomic"

	"lockstep/transport/certs"
)

// TLS returns a configuration for clients that may have no certificate, such as probes and scrapers with a
// token. It accepts a client certificate only if the cluster's CA issued it. The server shows own, or the
// node's certificate if own is nil.
func TLS(node func() *certs.Credentials, own *Pair) *tls.Config {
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
		if own != nil {
			cfg.Certificates = nil
			cfg.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return own.Current(), nil }
		}
		return cfg, nil
	}}
}

// Pair is a certificate and its key in two files.
type Pair struct {
	cert, key string
	last      atomic.Pointer[tls.Certificate]
}

// LoadPair reads a certificate and its key from PEM files.
func LoadPair(cert, key string) (*Pair, error) {
	p := &Pair{cert: cert, key: key}
	return p, p.read()
}

func (p *Pair) read() error {
	c, err := tls.LoadX509KeyPair(p.cert, p.key)
	if err == nil {
		p.last.Store(&c)
	}
	return err
}

// Current returns the pair in the files. While they cannot be used, because somebody is replacing them, it
// returns the last one.
func (p *Pair) Current() *tls.Certificate {
	_ = p.read()
	return p.last.Load()
}
