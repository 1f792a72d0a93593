package nodeconfig

import (
	"fmt"
	"strings"
	"time"

	"lockstep/internal/configfile"
	"lockstep/transport/certreload"
	"lockstep/transport/certs"
)

// Read reads the PEM files.
func (t TLS) Read() (files certreload.CredentialFiles, err error) {
	for _, f := range []struct {
		key, path string
		into      *[]byte
	}{{"tls.ca", t.CA, &files.CA}, {"tls.certificate", t.Certificate, &files.Cert}, {"tls.key", t.Key, &files.Key}} {
		*f.into, err = configfile.Read(f.path)
		if err != nil {
			return certreload.CredentialFiles{}, fmt.Errorf("%s: %w", f.key, err)
		}
	}
	return files, nil
}

// Load parses the files returned by Read as the given node's credentials.
func (t TLS) Load(files certreload.CredentialFiles, node string) (*certs.Credentials, error) {
	own := certs.KeyPair{Cert: files.Cert, Key: files.Key, CertFile: t.Certificate, KeyFile: t.Key, CAFile: t.CA}
	return certs.LoadNode(files.CA, own, time.Now, t.NamingRules, node)
}

func (c *checker) naming() {
	naming := c.loaded.TLS.NamingRules
	c.check("tls.nodes", naming.NodePatterns == nil || len(naming.NodePatterns) > 0, "is empty: set a pattern such as dns:*.locks.example.com")
	for _, pattern := range naming.NodePatterns {
		c.verdict("tls.nodes", pattern.CheckForNodes())
	}
	c.check("tls.clients", naming.ClientPatterns == nil || len(naming.ClientPatterns) > 0, "is empty: set a pattern such as dns:*.apps.example.com")
	for _, pattern := range naming.ClientPatterns {
		c.verdict("tls.clients", pattern.Check())
	}
	c.verdict("tls.server-name", certs.CheckDNSName(naming.ServerName))
}

// patterns is a flag value holding certificate name patterns.
type patterns []certs.NamePattern

func (v *patterns) Set(s string) error {
	*v = patterns{} // nil would select the default
	if s == "" {
		return nil
	}
	for part := range strings.SplitSeq(s, ",") {
		*v = append(*v, certs.NamePattern(strings.TrimSpace(part)))
	}
	return nil
}

func (v *patterns) String() string {
	var texts []string
	for _, pattern := range *v {
		texts = append(texts, string(pattern))
	}
	return strings.Join(texts, ",")
}

func (v *patterns) Type() string { return "pattern,..." }
