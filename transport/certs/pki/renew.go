package pki

import (
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"lockstep/internal/configfile"
	"lockstep/transport/certs"
)

// ErrNothingToRenew is returned if a directory has no certificate to renew.
var ErrNothingToRenew = errors.New("nothing to renew")

// RenewedCert is a certificate that RenewCerts has replaced.
type RenewedCert struct {
	// Principal is the name in the certificate.
	Principal string
	// IssuerID is the ID of the CA that issued the new certificate.
	IssuerID string
	NotAfter time.Time
}

// RenewCerts reissues the node and client certificates in dir with the same names and new keys, and updates
// the CA bundle. Any hosts are added to the node certificate. It does not need the old keys, and is
// safe to rerun after an interruption.
func RenewCerts(a *certs.CA, dir string, validity certs.Validity, hosts ...string) ([]RenewedCert, error) {
	var all []RenewedCert
	for _, names := range []keyPairFiles{{NodeCertFile, NodeKeyFile}, {ClientCertFile, ClientKeyFile}} {
		path := filepath.Join(dir, names.cert)
		old, err := ReadCertificate(path)
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			return all, err
		}
		if err := saveBundle(dir, a); err != nil {
			return all, err
		}
		pair, err := reissue(a, old, hosts, validity)
		if err != nil {
			return all, fmt.Errorf("%s: %w", path, err)
		}
		// A process that reloads between these two writes sees a mismatched pair and keeps its current credentials.
		if err := replaceFile(filepath.Join(dir, names.key), pair.Key, 0o600); err != nil {
			return all, err
		}
		if err := replaceFile(path, pair.Cert, 0o644); err != nil {
			return all, err
		}
		fresh, err := certs.ParseCertificate(pair.Cert)
		if err != nil {
			return all, err
		}
		all = append(all, RenewedCert{Principal: fresh.Subject.CommonName, IssuerID: certs.CAID(a.Certificate()), NotAfter: fresh.NotAfter})
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("%w: %s has neither %s nor %s: see `lockstepd certs --help`", ErrNothingToRenew, dir, NodeCertFile, ClientCertFile)
	}
	return all, nil
}

// reissue issues a new certificate with the same names as old.
func reissue(a *certs.CA, old *x509.Certificate, added []string, validity certs.Validity) (certs.KeyPair, error) {
	principal, node, err := certs.DefaultIdentity(old)
	if err != nil {
		return certs.KeyPair{}, err
	}
	if node == "" {
		return a.IssueClient(principal, validity)
	}
	hosts := slices.Clone(old.DNSNames)
	for _, ip := range old.IPAddresses {
		hosts = append(hosts, ip.String())
	}
	return a.IssueNode(node, append(hosts, added...), validity)
}

// ReadCertificate reads a node or client certificate from path.
func ReadCertificate(path string) (*x509.Certificate, error) {
	data, err := configfile.Read(path)
	if err != nil {
		return nil, err
	}
	cert, err := certs.ParseCertificate(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return cert, nil
}
