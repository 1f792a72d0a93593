package nodeconfig

import (
	"fmt"
	"strings"
	"time"

	"lockstep/internal/configfile"
	"lockstep/transport/certreload"
	"lockstep/transport/certs"
)

// ReadFiles reads the PEM files.
func (t TLS) ReadFiles() (files certreload.CredentialFiles, err error) {
	for _, f := range []struct {
		key, path string
		into      *[]byte
	}{{"tls.ca", t.CAFile, &files.CA}, {"tls.certificate", t.CertFile, &files.Cert}, {"tls.key", t.KeyFile, &files.Key}} {
		*f.into, err = configfile.Read(f.path)
		if err != nil {
			return certreload.CredentialFiles{}, fmt.Errorf("%s: %w", f.key, err)
		}
	}
	return files, nil
}

// LoadCredentials parses the files returned by ReadFiles as the given node's credentials.
func (t TLS) LoadCredentials(files certreload.CredentialFiles, node string) (*certs.Credentials, error) {
	pair := certs.KeyPair{Cert: files.Cert, Key: files.Key, CertFile: t.CertFile, KeyFile: t.KeyFile, CAFile: t.CAFile}
	return certs.LoadNode(files.CA, pair, time.Now, t.NamingRules, node)
}

func (c *configValidator) checkCertNamePatterns() {
	naming := c.config.TLS.NamingRules
	c.require("tls.nodes", naming.NodePatterns == nil || len(naming.NodePatterns) > 0,
		"is empty: set a pattern such as dns:*.locks.example.com")
	for _, pattern := range naming.NodePatterns {
		c.requireNoError("tls.nodes", pattern.CheckNodePattern())
	}
	c.require("tls.clients", naming.ClientPatterns == nil || len(naming.ClientPatterns) > 0,
		"is empty: set a pattern such as dns:*.apps.example.com")
	for _, pattern := range naming.ClientPatterns {
		c.requireNoError("tls.clients", pattern.Check())
	}
	c.requireNoError("tls.server-name", certs.CheckDNSName(naming.ServerName))
}

type certPatternsFlag []certs.NamePattern

func (f *certPatternsFlag) Set(s string) error {
	*f = certPatternsFlag{} // nil would select the default
	if s == "" {
		return nil
	}
	for part := range strings.SplitSeq(s, ",") {
		*f = append(*f, certs.NamePattern(strings.TrimSpace(part)))
	}
	return nil
}

func (f *certPatternsFlag) String() string {
	var texts []string
	for _, pattern := range *f {
		texts = append(texts, string(pattern))
	}
	return strings.Join(texts, ",")
}

func (f *certPatternsFlag) Type() string { return "pattern,..." }
