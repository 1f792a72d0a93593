package clientconfig

import (
	"fmt"
	"os"
	"regexp"
	"strings"

	"lockstep/internal/configfile"
)

// PEM has the certificates of a client.
type PEM struct{ CA, Cert, Key []byte }

// AsText replaces a certificate or key that was given as text, so that no message can contain it.
const AsText = "(given as text)"

// looksEncoded reports whether a name may be a key in base64. The shortest one has 64 characters.
func looksEncoded(name string) bool {
	return !strings.Contains(name, ".") && regexp.MustCompile(`[A-Za-z0-9+/]{64}`).MatchString(name)
}

type pemFile struct {
	is   string
	name *Value
	data *[]byte
}

func (f *Found) files(p *PEM) []pemFile {
	return []pemFile{{"CA", &f.CA, &p.CA}, {"certificate", &f.Cert, &p.Cert}, {"key", &f.Key, &p.Key}}
}

// hideText moves PEM text out of the names of files. It rejects text in other encodings.
func (f *Found) hideText() error {
	for _, file := range f.files(&f.text) {
		given := file.name.Value
		if strings.Contains(given, "-----BEGIN") {
			*file.data = []byte(strings.ReplaceAll(given, `\n`, "\n")) // as many platforms write a variable of several lines
			file.name.Value = AsText
		} else if _, err := os.Stat(given); err != nil && looksEncoded(given) {
			return withOrigin(file.name.From, fmt.Errorf("the %s is neither a file nor PEM text, which begins with -----BEGIN", file.is))
		}
	}
	return nil
}

// Read reads the certificates.
func (f *Found) Read() (p PEM, err error) {
	p = f.text
	for _, file := range f.files(&p) {
		if *file.data != nil {
			continue
		}
		*file.data, err = configfile.Read(file.name.Value)
		if err != nil {
			return PEM{}, fmt.Errorf("cannot read the %s (from %s): %w", file.is, file.name.From, err)
		}
	}
	return p, nil
}
