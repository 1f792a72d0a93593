package pki

import (
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"lockstep/internal/configfile"
	"lockstep/transport/certs"
)

// In a CA directory, CAFile lists all CA certificates, oldest first. The issuing CA's key is in
// CAKeyFile, and the other keys are in files named after their CA IDs. The functions below order their
// writes so that they are safe to rerun after an interruption.

const inactiveKeyGlob = "ca-key-*.pem"

// ErrCARotation is returned for a CA that does not exist or cannot be added or dropped.
var ErrCARotation = errors.New("certificate authority")

// CAState describes a CA's role in a CA rotation.
type CAState string

// CA states, in lifecycle order.
const (
	// CAStateNext means that the CA is trusted but does not issue certificates yet.
	CAStateNext CAState = "next"
	// CAStateIssuing means that the CA signs new certificates. Only one CA is in this state.
	CAStateIssuing CAState = "issues certificates"
	// CAStateFormer means that the CA has been replaced, but its certificates may still be in use.
	CAStateFormer CAState = "former"
	// CAStateKeyMissing means that the CA is trusted and has not been replaced, but cannot issue certificates
	// because its key is missing.
	CAStateKeyMissing CAState = "key missing"
)

// CAInfo describes a CA returned by ListCAs.
type CAInfo struct {
	ID, Name string
	NotAfter time.Time
	State    CAState
}

// readCAs returns the CA certificates in dir, oldest first, and the index of the issuing CA. If its
// key is lost, the index is -1. That is not an error, because rotation does not need the old key.
func readCAs(dir string) (bundle []*x509.Certificate, issuing int, err error) {
	a, err := ReadCA(dir)
	if err == nil {
		return a.Bundle(), slices.IndexFunc(a.Bundle(), a.Certificate().Equal), nil
	}
	if !errors.Is(err, errKeyMissing) {
		return nil, 0, err
	}
	text, err := configfile.Read(filepath.Join(dir, CAFile))
	if err != nil {
		return nil, 0, err
	}
	bundle, err = certs.ParseBundle(text)
	return bundle, -1, err
}

// ListCAs returns the CAs in dir, oldest first.
func ListCAs(dir string) ([]CAInfo, error) {
	bundle, issuing, err := readCAs(dir)
	if err != nil {
		return nil, err
	}
	return describeCAs(dir, bundle, issuing), nil
}

func describeCAs(dir string, bundle []*x509.Certificate, issuing int) []CAInfo {
	var all []CAInfo
	for i, cert := range bundle {
		state := CAStateFormer
		switch _, err := os.Stat(inactiveKeyPath(dir, cert)); {
		case i == issuing:
			state = CAStateIssuing
		case i > issuing && err != nil:
			state = CAStateKeyMissing
		case i == len(bundle)-1:
			state = CAStateNext
		}
		all = append(all, CAInfo{ID: certs.CAID(cert), Name: cert.Subject.CommonName, NotAfter: cert.NotAfter, State: state})
	}
	return all
}

// AddCA starts a rotation by creating a new CA in dir, which only needs to contain CAFile. It does nothing if a
// next CA and its key already exist. The new CA does not issue certificates until UseCA is called.
func AddCA(dir string, validity certs.Validity) (added bool, err error) {
	bundle, issuing, err := readCAs(dir)
	if err != nil {
		return false, err
	}
	newest := len(bundle) - 1
	if newest > 0 && issuing == newest { // continuing would report success without replacing the issuing CA
		return false, fmt.Errorf("%w: the rotation to %s is unfinished: complete it with `lockstepd certs ca drop` before you replace that CA",
			ErrCARotation, certs.CAID(bundle[newest]))
	}
	if newest > 0 && describeCAs(dir, bundle, issuing)[newest].State != CAStateKeyMissing {
		return false, nil
	}
	cluster, err := certs.ClusterName(bundle[newest])
	if err != nil {
		return false, err
	}
	next, err := certs.NewCA(cluster, validity)
	if err != nil {
		return false, err
	}
	pair, err := next.KeyPair()
	if err != nil {
		return false, err
	}
	if err := configfile.WriteAtomic(inactiveKeyPath(dir, next.Certificate()), pair.Key, 0o600); err != nil {
		return false, err
	}
	return true, replaceFile(filepath.Join(dir, CAFile), certs.EncodeBundle(append(bundle, next.Certificate())), 0o644)
}

// UseCA makes the given CA the issuing CA. An empty ID selects the newest one.
func UseCA(dir, id string) error {
	bundle, issuing, err := readCAs(dir)
	if err != nil {
		return err
	}
	chosen := bundle[len(bundle)-1]
	if id != "" {
		chosen, err = findCA(bundle, id)
		if err != nil {
			return err
		}
	}
	if issuing >= 0 && chosen.Equal(bundle[issuing]) {
		return nil
	}
	if _, err := os.Stat(inactiveKeyPath(dir, chosen)); err != nil {
		return fmt.Errorf("%w: cannot use %s without its key: %w", ErrCARotation, certs.CAID(chosen), err)
	}
	if issuing >= 0 {
		current, err := configfile.Read(filepath.Join(dir, CAKeyFile))
		if err != nil {
			return err
		}
		if err := configfile.WriteAtomic(inactiveKeyPath(dir, bundle[issuing]), current, 0o600); err != nil {
			return err
		}
	}
	return os.Rename(inactiveKeyPath(dir, chosen), filepath.Join(dir, CAKeyFile))
}

// DropCA removes a CA and its key, or all former CAs if id is empty. It does nothing if the CA has
// already been removed, and returns an error for the issuing CA.
func DropCA(dir, id string) (dropped []string, err error) {
	a, err := ReadCA(dir)
	if err != nil {
		return nil, err
	}
	states := describeCAs(dir, a.Bundle(), slices.IndexFunc(a.Bundle(), a.Certificate().Equal))
	var kept []*x509.Certificate
	for i, cert := range a.Bundle() {
		switch info := states[i]; {
		case info.ID == id && info.State == CAStateIssuing:
			return nil, fmt.Errorf("%w: cannot drop %s because it is the issuing CA: run `lockstepd certs ca use` to switch first",
				ErrCARotation, id)
		case info.ID == id, id == "" && info.State == CAStateFormer:
			dropped = append(dropped, info.ID)
		default:
			kept = append(kept, cert)
		}
	}
	if len(dropped) > 0 {
		if err := replaceFile(filepath.Join(dir, CAFile), certs.EncodeBundle(kept), 0o644); err != nil {
			return nil, err
		}
	}
	return dropped, removeUnusedKeys(dir, kept)
}

func removeUnusedKeys(dir string, trusted []*x509.Certificate) error {
	keys, err := filepath.Glob(filepath.Join(dir, inactiveKeyGlob))
	if err != nil {
		return err
	}
	var errs []error
	for _, key := range keys {
		if !slices.ContainsFunc(trusted, func(t *x509.Certificate) bool { return inactiveKeyPath(dir, t) == key }) {
			errs = append(errs, os.Remove(key))
		}
	}
	return errors.Join(errs...)
}

func findCA(bundle []*x509.Certificate, id string) (*x509.Certificate, error) {
	var ids []string
	for _, cert := range bundle {
		if certs.CAID(cert) == id {
			return cert, nil
		}
		ids = append(ids, certs.CAID(cert))
	}
	return nil, fmt.Errorf("%w: %q not found (available: %s)", ErrCARotation, id, strings.Join(ids, " and "))
}

func inactiveKeyPath(dir string, ca *x509.Certificate) string {
	return filepath.Join(dir, strings.Replace(inactiveKeyGlob, "*", certs.CAID(ca), 1))
}
