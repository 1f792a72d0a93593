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

// Standard file names.
const (
	// CAFile is the bundle of trusted CA certificates, which every node and client needs. It contains
	// one CA, or two during a rotation.
	CAFile = "ca.pem"
	// CAKeyFile is the issuing CA's private key. Anyone with this key can impersonate any node or client.
	CAKeyFile = "ca-key.pem"
	// NodeCertFile and NodeKeyFile hold a node's certificate and key.
	NodeCertFile = "node.pem"
	NodeKeyFile  = "node-key.pem"
	// ClientCertFile and ClientKeyFile hold a client's certificate and key.
	ClientCertFile = "client.pem"
	ClientKeyFile  = "client-key.pem"
	// ClientConfigFile lists the cluster endpoints and the client's CA, certificate and key files.
	ClientConfigFile = "client.yaml"
)

const (
	// DefaultCAValidity is the default validity of a CA.
	DefaultCAValidity = 10 * 365 * 24 * time.Hour
	// DefaultLeafValidity is the default validity of node and client certificates.
	DefaultLeafValidity = 2 * 365 * 24 * time.Hour
)

// ErrExists is returned if a file exists and would be overwritten.
var ErrExists = errors.New("file already exists")

// errKeyMissing is returned by ReadCA if the directory has CA certificates, but no CAKeyFile.
var errKeyMissing = errors.New("cannot issue certificates without the CA key")

// InitCA creates a new cluster CA in dir.
func InitCA(dir, cluster string, validity certs.Validity) error {
	if _, err := ReadCA(dir); errors.Is(err, errKeyMissing) { // a new key would not match CAFile
		return fmt.Errorf("%w: %s: %w", ErrExists, filepath.Join(dir, CAFile), err)
	}
	ca, err := certs.NewCA(cluster, validity)
	if err != nil {
		return err
	}
	pair, err := ca.KeyPair()
	if err != nil {
		return err
	}
	pair.Cert = certs.EncodeBundle(ca.Bundle())
	return saveKeyPair(dir, keyPairFiles{cert: CAFile, key: CAKeyFile}, pair, nil)
}

// ReadCA reads the CA from dir.
func ReadCA(dir string) (*certs.CA, error) {
	cert, err := configfile.Read(filepath.Join(dir, CAFile))
	if err != nil {
		return nil, fmt.Errorf("no certificate authority in %s (to create one: `lockstepd certs init`; "+
			"if the directory is lost, see `lockstepd certs ca --help`): %w", dir, err)
	}
	key, err := configfile.Read(filepath.Join(dir, CAKeyFile))
	if errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("%w: %w; if it is lost, run `lockstepd certs ca add`, copy %s to every node and client, "+
			"then run `lockstepd certs ca use`", errKeyMissing, err, filepath.Join(dir, CAFile))
	}
	if err != nil {
		return nil, fmt.Errorf("failed to read the CA key: %w", err)
	}
	ca, err := certs.LoadCA(certs.KeyPair{Cert: cert, Key: key})
	if err != nil {
		return nil, fmt.Errorf("%s: %w; if %s is damaged, move it aside and see `lockstepd certs ca --help`", dir, err, CAKeyFile)
	}
	return ca, nil
}

// IssueNode issues a node certificate and writes it to dir along with its key and the CA bundle.
func IssueNode(a *certs.CA, dir, node string, hosts []string, validity certs.Validity) error {
	pair, err := a.IssueNode(node, hosts, validity)
	if err != nil {
		return err
	}
	return saveKeyPair(dir, keyPairFiles{cert: NodeCertFile, key: NodeKeyFile}, pair, a)
}

// IssueClient issues a client certificate for principal and writes it to dir along with its key and
// the CA bundle.
func IssueClient(a *certs.CA, dir, principal string, validity certs.Validity) error {
	pair, err := a.IssueClient(principal, validity)
	if err != nil {
		return err
	}
	return saveKeyPair(dir, keyPairFiles{cert: ClientCertFile, key: ClientKeyFile}, pair, a)
}

type keyPairFiles struct{ cert, key string }

// saveKeyPair writes a key, its certificate and the CA bundle, in that order. The key is only
// readable by its owner.
func saveKeyPair(dir string, names keyPairFiles, pair certs.KeyPair, a *certs.CA) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if err := createFile(filepath.Join(dir, names.key), pair.Key, 0o600); err != nil {
		return err
	}
	if err := createFile(filepath.Join(dir, names.cert), pair.Cert, 0o644); err != nil {
		return err
	}
	if a == nil {
		return nil
	}
	return saveBundle(dir, a)
}

// saveBundle creates or updates the CA bundle. It will not overwrite a bundle from a different cluster.
func saveBundle(dir string, a *certs.CA) error {
	path, bundle := filepath.Join(dir, CAFile), certs.EncodeBundle(a.Bundle())
	have, err := configfile.Read(path)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return createFile(path, bundle, 0o644)
	case err != nil:
		return err
	case bytes.Equal(have, bundle):
		return nil
	}
	if trusted, err := certs.ParseBundle(have); err == nil && !slices.ContainsFunc(trusted, func(t *x509.Certificate) bool {
		return slices.ContainsFunc(a.Bundle(), t.Equal)
	}) {
		return fmt.Errorf("%w: %s belongs to another CA: choose another directory; "+
			"if the file predates a CA rotation, delete %s and try again", ErrExists, path, path)
	}
	return replaceFile(path, bundle, 0o644)
}

func createFile(path string, data []byte, mode os.FileMode) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if errors.Is(err, os.ErrExist) {
		return fmt.Errorf("%w: %s: choose another directory, or run `lockstepd certs renew` to renew a node or client certificate",
			ErrExists, path)
	}
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return errors.Join(err, f.Close())
}

// replaceFile atomically replaces a file, preserving its mode and, if possible, its owner.
func replaceFile(path string, data []byte, mode os.FileMode) error {
	old, err := os.Stat(path)
	if err == nil {
		mode = old.Mode().Perm()
	}
	if err := configfile.WriteAtomic(path, data, mode); err != nil || old == nil {
		return err
	}
	if owner, ok := old.Sys().(*syscall.Stat_t); ok {
		_ = os.Chown(path, int(owner.Uid), int(owner.Gid)) // best effort; only matters when running as root
	}
	return nil
}
