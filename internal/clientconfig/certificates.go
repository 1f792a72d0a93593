package clientconfig

import (
	"fmt"
	"os"
	"regexp"
	"strings"

	"lockstep/internal/configfile"
)

// PEMCredentials holds a client's PEM-encoded credentials.
type PEMCredentials struct{ CA, Cert, Key []byte }

// InlinePEMPlaceholder is the placeholder for an inline certificate or key. It keeps the contents out of messages.
const InlinePEMPlaceholder = "(given as text)"

// looksLikeBase64Key reports whether name could be a base64-encoded key, which is at least 64 characters long.
func looksLikeBase64Key(name string) bool {
	return !strings.Contains(name, ".") && regexp.MustCompile(`[A-Za-z0-9+/]{64}`).MatchString(name)
}

type pemFile struct {
	description string
	path        *SourcedValue
	data        *[]byte
}

func (c *ResolvedConfig) pemFiles(p *PEMCredentials) []pemFile {
	return []pemFile{{"CA", &c.CA, &p.CA}, {"certificate", &c.Cert, &p.Cert}, {"key", &c.Key, &p.Key}}
}

// extractInlinePEM replaces inline PEM data in the file name fields with InlinePEMPlaceholder. It
// rejects other encodings.
func (c *ResolvedConfig) extractInlinePEM() error {
	for _, file := range c.pemFiles(&c.inlinePEM) {
		given := file.path.Value
		if strings.Contains(given, "-----BEGIN") {
			*file.data = []byte(strings.ReplaceAll(given, `\n`, "\n")) // many platforms escape newlines in variables
			file.path.Value = InlinePEMPlaceholder
		} else if _, err := os.Stat(given); err != nil && looksLikeBase64Key(given) {
			return withSource(file.path.Source, fmt.Errorf("the %s is neither a file nor PEM text, which begins with -----BEGIN", file.description))
		}
	}
	return nil
}

// ReadCredentials reads the certificates.
func (c *ResolvedConfig) ReadCredentials() (p PEMCredentials, err error) {
	p = c.inlinePEM
	for _, file := range c.pemFiles(&p) {
		if *file.data != nil {
			continue
		}
		*file.data, err = configfile.Read(file.path.Value)
		if err != nil {
			return PEMCredentials{}, fmt.Errorf("cannot read the %s (from %s): %w", file.description, file.path.Source, err)
		}
	}
	return p, nil
}
