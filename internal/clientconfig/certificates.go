package clientconfig

import (
	"fmt"
	"os"
	"regexp"
	"strings"

	"lockstep/internal/configfile"
)

// PEM holds a client's PEM-encoded credentials.
type PEM struct{ CA, Cert, Key []byte }

// AsText is the placeholder for an inline certificate or key. It keeps the contents out of messages.
const AsText = "(given as text)"

// looksEncoded reports whether name could be a base64-encoded key, which is at least 64 characters long.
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

// hideText replaces inline PEM data in the file name fields with AsText. It rejects other encodings.
func (f *Found) hideText() error {
	for _, file := range f.files(&f.text) {
		given := file.name.Value
		if strings.Contains(given, "-----BEGIN") {
			*file.data = []byte(strings.ReplaceAll(given, `\n`, "\n")) // many platforms escape newlines in variables
			file.name.Value = AsText
		} else if _, err := os.Stat(given); err != nil && looksEncoded(given) {
			return withOrigin(file.name.Source, fmt.Errorf("the %s is neither a file nor PEM text, which begins with -----BEGIN", file.is))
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
			return PEM{}, fmt.Errorf("cannot read the %s (from %s): %w", file.is, file.name.Source, err)
		}
	}
	return p, nil
}
