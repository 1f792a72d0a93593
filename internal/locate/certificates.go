package locate

import (
	"fmt"

	"lockstep/internal/configfile"
)

// PEM has the certificates of a client.
type PEM struct{ CA, Cert, Key []byte }

// Read reads the certificates.
func (f *Found) Read() (p PEM, err error) {
	for _, file := range []struct {
		is   string
		name Value
		into *[]byte
	}{{"authority", f.CA, &p.CA}, {"certificate", f.Cert, &p.Cert}, {"key", f.Key, &p.Key}} {
		*file.into, err = configfile.Read(file.name.Value)
		if err != nil {
			return PEM{}, fmt.Errorf("cannot read the %s that %s names: %w", file.is, file.name.From, err)
		}
	}
	return p, nil
}
