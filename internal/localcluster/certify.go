package localcluster

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"

	"lockstep/transport"
	"lockstep/transport/authn"
	"lockstep/transport/certs"
	"lockstep/transport/certs/pki"
	"lockstep/transport/clocks/system"
	"lockstep/transport/quictcp"
)

// ClientPrincipal is the identity in a development cluster's client certificate.
const ClientPrincipal = "operator"

// Certificates that expire within certRenewalWindow are renewed at startup.
const certRenewalWindow = 60 * 24 * time.Hour

// ensureCertificates creates the CA, node and client certificates if they are missing, and renews node and client
// certificates that are about to expire.
func (l DirLayout) ensureCertificates(p *Topology) error {
	now := system.Clocks().Wall()
	if isFileMissing(filepath.Join(l.CADir(), pki.CAFile)) {
		if err := pki.InitCA(l.CADir(), p.Cluster, certs.Validity{IssuedAt: now, Lifetime: pki.DefaultCAValidity}); err != nil {
			return fmt.Errorf("failed to create the certificate authority: %w", err)
		}
	}
	ca, err := pki.ReadCA(l.CADir())
	if err != nil {
		return err
	}
	leaf := certs.Validity{IssuedAt: now, Lifetime: pki.DefaultLeafValidity}
	for _, m := range p.Members {
		if file := filepath.Join(l.NodeDir(m.Node), pki.NodeCertFile); !isFileMissing(file) {
			if err := renewIfExpiring(ca, file, leaf); err != nil {
				return err
			}
			continue
		}
		host, _, err := net.SplitHostPort(m.Address)
		if err != nil {
			return err
		}
		if err := pki.IssueNode(ca, l.NodeDir(m.Node), m.Node, []string{host, "localhost"}, leaf); err != nil {
			return fmt.Errorf("failed to issue a certificate for %s: %w", m.Node, err)
		}
	}
	if file := filepath.Join(l.ClientDir(), pki.ClientCertFile); !isFileMissing(file) {
		return renewIfExpiring(ca, file, leaf)
	}
	if err := pki.IssueClient(ca, l.ClientDir(), ClientPrincipal, leaf); err != nil {
		return fmt.Errorf("failed to issue the client certificate: %w", err)
	}
	return nil
}

// LoadClientCredentials loads the cluster's client credentials.
func (l DirLayout) LoadClientCredentials() (*certs.Credentials, error) {
	var files [3][]byte
	for i, name := range []string{pki.CAFile, pki.ClientCertFile, pki.ClientKeyFile} {
		var err error
		files[i], err = os.ReadFile(filepath.Join(l.ClientDir(), name))
		if err != nil {
			return nil, err
		}
	}
	return certs.Load(files[0], certs.KeyPair{Cert: files[1], Key: files[2]}, system.Clocks().Wall)
}

// NewClientNetwork returns a network that authenticates with the cluster's client certificate. If from is not
// empty, it is used as the source address. The caller must close the network.
func (l DirLayout) NewClientNetwork(from string, via transport.Name) (*quictcp.Network, error) {
	creds, err := l.LoadClientCredentials()
	if err != nil {
		return nil, err
	}
	cfg := quictcp.DefaultConfig(via)
	cfg.QUIC.LocalDialAddr = from
	return quictcp.New(cfg, quictcp.Deps{Auth: authn.NewStatic(creds)})
}

func renewIfExpiring(ca *certs.CA, file string, validity certs.Validity) error {
	dir := filepath.Dir(file)
	old, err := pki.ReadCertificate(file)
	if err == nil && old.NotAfter.Before(validity.IssuedAt.Add(certRenewalWindow)) {
		_, err = pki.RenewCerts(ca, dir, validity)
	}
	if err != nil {
		return fmt.Errorf("failed to renew the certificates in %s: %w", dir, err)
	}
	return nil
}

func isFileMissing(file string) bool {
	_, err := os.Stat(file)
	return errors.Is(err, os.ErrNotExist)
}
