package pki

import (
	"bytes"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"lockstep/internal/configfile"
	"lockstep/transport/certs"
)

// Names of the files.
const (
	// CAFile has the certificates of all CAs that the cluster trusts: one, or two while an
	// CA is being replaced. Every node and client needs it.
	CAFile = "ca.pem"
	// CAKeyFile has the private key of the CA that issues certificates. Anyone who has it can act as any
	// node or client.
	CAKeyFile = "ca-key.pem"
	// NodeFile and NodeKeyFile have the certificate and key of a node.
	NodeFile    = "node.pem"
	NodeKeyFile = "node-key.pem"
	// ClientFile and ClientKeyFile have the certificate and key of a client.
	ClientFile    = "client.pem"
	ClientKeyFile = "client-key.pem"
	// ClientConfigFile says where the cluster is, and names the three files of a client.
	ClientConfigFile = "client.yaml"
)

const (
	// CAValidity is the default validity of a CA.
	CAValidity = 10 * 365 * 24 * time.Hour
	// LeafValidity is the default validity of the certificates of nodes and clients.
	LeafValidity = 2 * 365 * 24 * time.Hour
)

// ErrExists is returned if a file exists and would be overwritten.
var ErrExists = errors.New("file already exists")

// errKeyMissing is returned by CA if the directory has CA certificates, but no CAKeyFile.
var errKeyMissing = errors.New("cannot issue certificates without the CA key")

// Init creates the CA of a cluster in dir.
func Init(dir, cluster string, validity certs.Validity) error {
	if _, err := CA(dir); errors.Is(err, errKeyMissing) { // a new key would not match CAFile
		return fmt.Errorf("%w: %s: %w", ErrExists, filepath.Join(dir, CAFile), err)
	}
	ca, err := certs.NewCA(cluster, validity)
	if err != nil {
		return err
	}
	pair, err := ca.Pair()
	if err != nil {
		return err
	}
	pair.Cert = certs.EncodeBundle(ca.Bundle())
	return save(dir, files{cert: CAFile, key: CAKeyFile}, pair, nil)
}

// CA reads the CA from dir.
func CA(dir string) (*certs.CA, error) {
	cert, err := os.ReadFile(filepath.Join(dir, CAFile))
	if err != nil {
		return nil, fmt.Errorf("no certificate authority in %s (to create one: `lockstepd certs init`; "+
			"if the directory is lost, see `lockstepd certs ca --help`): %w", dir, err)
	}
	key, err := os.ReadFile(filepath.Join(dir, CAKeyFile))
	if errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("%w: %w; if it is lost, run `lockstepd certs ca add`, copy %s to every node and client, "+
			"then run `lockstepd certs ca use`", errKeyMissing, err, filepath.Join(dir, CAFile))
	}
	if err != nil {
		return nil, fmt.Errorf("read the CA's key, which is needed to issue certificates: %w", err)
	}
	ca, err := certs.LoadCA(certs.Pair{Cert: cert, Key: key})
	if err != nil {
		return nil, fmt.Errorf("%s: %w; if %s is damaged, move it away and see `lockstepd certs ca --help`", dir, err, CAKeyFile)
	}
	return ca, nil
}

// IssueNode issues a certificate for a node. It writes the certificate, its key and the certificates
// of the CAs to dir.
func IssueNode(a *certs.CA, dir, node string, hosts []string, validity certs.Validity) error {
	pair, err := a.IssueNode(node, hosts, validity)
	if err != nil {
		return err
	}
	return save(dir, files{cert: NodeFile, key: NodeKeyFile}, pair, a)
}

// IssueClient issues a certificate for a client that acts as the principal. It writes the
// certificate, its key and the certificates of the CAs to dir.
func IssueClient(a *certs.CA, dir, principal string, validity certs.Validity) error {
	pair, err := a.IssueClient(principal, validity)
	if err != nil {
		return err
	}
	return save(dir, files{cert: ClientFile, key: ClientKeyFile}, pair, a)
}

type files struct{ cert, key string }

// save writes a certificate, its key and the certificates of the CAs. It writes the key first,
// readable only by its owner.
func save(dir string, names files, pair certs.Pair, a *certs.CA) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if err := create(filepath.Join(dir, names.key), pair.Key, 0o600); err != nil {
		return err
	}
	if err := create(filepath.Join(dir, names.cert), pair.Cert, 0o644); err != nil {
		return err
	}
	if a == nil {
		return nil
	}
	return saveBundle(dir, a)
}

// saveBundle writes the certificates of the CAs. The file may exist already, because all
// certificates of a cluster share it. saveBundle refuses to replace that of another cluster.
func saveBundle(dir string, a *certs.CA) error {
	path, bundle := filepath.Join(dir, CAFile), certs.EncodeBundle(a.Bundle())
	have, err := os.ReadFile(path)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return create(path, bundle, 0o644)
	case err != nil:
		return err
	case bytes.Equal(have, bundle):
		return nil
	}
	if trusted, err := certs.ParseBundle(have); err == nil && !slices.ContainsFunc(trusted, func(t *x509.Certificate) bool {
		return slices.ContainsFunc(a.Bundle(), t.Equal)
	}) {
		return fmt.Errorf("%w: %s belongs to another CA: choose another directory; "+
			"if this one has missed a replacement of the CA, delete %s and repeat the command", ErrExists, path, path)
	}
	return replace(path, bundle, 0o644)
}

func create(path string, data []byte, mode os.FileMode) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if errors.Is(err, os.ErrExist) {
		return fmt.Errorf("%w: %s: keep using it, or choose another directory; `lockstepd certs renew` renews nodes and clients",
			ErrExists, path)
	}
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return errors.Join(err, f.Close())
}

// replace replaces a file atomically. The new file has the mode and, if possible, the owner of the old one.
func replace(path string, data []byte, mode os.FileMode) error {
	old, err := os.Stat(path)
	if err == nil {
		mode = old.Mode().Perm()
	}
	if err := configfile.Write(path, data, mode); err != nil || old == nil {
		return err
	}
	if owner, ok := old.Sys().(*syscall.Stat_t); ok {
		_ = os.Chown(path, int(owner.Uid), int(owner.Gid)) // only root can, and only root needs to
	}
	return nil
}
