package pki

import (
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"lockstep/transport/certs"
)

// ErrNothing is returned if a directory has no certificate to renew.
var ErrNothing = errors.New("nothing to renew")

// Renewed is a certificate that Renew has replaced.
type Renewed struct {
	// Principal is the name in the certificate.
	Principal string
	// Issuer is the ID of its CA.
	Issuer   string
	NotAfter time.Time
}

// Renew replaces the certificates of a node and of a client in dir, each by one with the same names and a
// new key, and the certificates of the CAs. It needs only the old certificates, not their keys. It
// may be repeated, also after it was interrupted. The certificate of a node also gets the names and addresses in hosts.
func Renew(a *certs.CA, dir string, validity certs.Validity, hosts ...string) ([]Renewed, error) {
	var all []Renewed
	for _, names := range []files{{NodeFile, NodeKeyFile}, {ClientFile, ClientKeyFile}} {
		path := filepath.Join(dir, names.cert)
		old, err := Certificate(path)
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
		// A process that reads the files now finds a key that does not belong to its certificate, and keeps
		// the old ones.
		if err := replace(filepath.Join(dir, names.key), pair.Key, 0o600); err != nil {
			return all, err
		}
		if err := replace(path, pair.Cert, 0o644); err != nil {
			return all, err
		}
		fresh, err := certs.ParseCertificate(pair.Cert)
		if err != nil {
			return all, err
		}
		all = append(all, Renewed{Principal: fresh.Subject.CommonName, Issuer: certs.CAID(a.Certificate()), NotAfter: fresh.NotAfter})
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("%w: %s has neither %s nor %s: see `lockstepd certs --help`", ErrNothing, dir, NodeFile, ClientFile)
	}
	return all, nil
}

// reissue issues a certificate with the names of an old one.
func reissue(a *certs.CA, old *x509.Certificate, added []string, validity certs.Validity) (certs.Pair, error) {
	principal, node, err := certs.Identity(old)
	if err != nil {
		return certs.Pair{}, err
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

// Certificate reads the certificate of a node or a client from its file.
func Certificate(path string) (*x509.Certificate, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	cert, err := certs.ParseCertificate(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return cert, nil
}
