package settings

import (
	"fmt"
	"time"

	"lockstep/internal/configfile"
	"lockstep/transport/certs"
	"lockstep/transport/renewal"
)

// Read reads the PEM files.
func (t TLS) Read() (files renewal.Files, err error) {
	for _, f := range []struct {
		key, path string
		into      *[]byte
	}{{"tls.ca", t.CA, &files.CA}, {"tls.certificate", t.Certificate, &files.Cert}, {"tls.key", t.Key, &files.Key}} {
		*f.into, err = configfile.Read(f.path)
		if err != nil {
			return renewal.Files{}, fmt.Errorf("%s: %w", f.key, err)
		}
	}
	return files, nil
}

// Load parses what Read has returned.
func (t TLS) Load(files renewal.Files) (*certs.Credentials, error) {
	return certs.Load(files.CA, certs.Pair{Cert: files.Cert, Key: files.Key, File: t.Certificate, KeyFile: t.Key, CAFile: t.CA}, time.Now)
}
