package certs

import (
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
)

// wildcardNodeID is a wildcard node ID, used for certificates that all nodes share.
const wildcardNodeID = "*"

// NamingRules maps certificate names to nodes and principals. An external CA issues certificates for many
// purposes, so a valid signature alone is not enough to grant access. NodePatterns and ClientPatterns may be nil
// only if every trusted CA is built in.
type NamingRules struct {
	// NodePatterns lists the patterns for node certificates, where "*" matches the node ID. If a name in the
	// certificate is identical to the pattern itself, the certificate is valid for every node. A node
	// certificate can never be used as a client certificate.
	NodePatterns []NamePattern
	// ClientPatterns lists the patterns for client certificates. The first pattern that matches wins, and the
	// full matched name becomes the principal.
	ClientPatterns []NamePattern
	// ServerName is a DNS name that every node certificate must contain. Clients use it to recognize
	// nodes, since they do not have the patterns. It also brings nodes under the CA's name constraints,
	// which do not apply to common names.
	ServerName string
}

// DefaultNamingRules returns the rules for the built-in CA. They also accept a SPIFFE ID from clients
// without a common name.
func DefaultNamingRules() NamingRules {
	return NamingRules{
		NodePatterns:   []NamePattern{commonNamePrefix + nodePrincipalPrefix + "*"},
		ClientPatterns: []NamePattern{commonNamePrefix + "*", spiffePrefix + "*"}, ServerName: NodeServerName,
	}
}

func (n NamingRules) withDefaults() NamingRules {
	if n.NodePatterns == nil {
		n.NodePatterns = DefaultNamingRules().NodePatterns
	}
	if n.ClientPatterns == nil {
		n.ClientPatterns = DefaultNamingRules().ClientPatterns
	}
	return n
}

// checkExternalCARules returns an ErrNamingRulesRequired if a default rule would apply to an external CA. The
// defaults accept any common name, which many CAs sign without checking it.
func (n NamingRules) checkExternalCARules(cas []*x509.Certificate) error {
	var missing []string
	if n.NodePatterns == nil {
		missing = append(missing, "tls.nodes")
	}
	if n.ClientPatterns == nil {
		missing = append(missing, "tls.clients")
	}
	external := slices.IndexFunc(cas, isExternalCA)
	if external < 0 || len(missing) == 0 {
		return nil
	}
	return fmt.Errorf("%w: %s was not created by `lockstepd certs`; set %s, then restart the node (see docs/operate/external-ca.md)",
		ErrNamingRulesRequired, describeCA(cas[external]), strings.Join(missing, " and "))
}

// identify returns a certificate's principal and node ID, if any. claimed is the node ID that the peer
// claims, or "".
func (n NamingRules) identify(cert *x509.Certificate, claimed string) (principal, node string, err error) {
	names := certificateNames(cert)
	nodes := n.matchNodeIDs(names)
	switch {
	case len(nodes) == 0 && claimed == "":
		principal, err = n.matchPrincipal(names)
		return principal, "", err
	case len(nodes) == 0:
		return "", "", fmt.Errorf("%w: it belongs to a client (%s) or tls.nodes is wrong: %s matches none of its names %s",
			ErrWrongCertType, subjectName(cert), n.NodePatterns, formatNames(names))
	case claimed == "" && (len(nodes) > 1 || nodes[0] == wildcardNodeID):
		return "", "", fmt.Errorf("%w: this is a shared node certificate; use a client certificate", ErrWrongCertType)
	case claimed == "":
		claimed = nodes[0]
	case !isNodeID(claimed) || !slices.Contains(nodes, claimed) && !slices.Contains(nodes, wildcardNodeID):
		return "", "", fmt.Errorf("%w: it belongs to node %.200s, but this is node %s", ErrWrongCertType, strings.Join(nodes, " or "), claimed)
	}
	if !slices.Contains(cert.ExtKeyUsage, x509.ExtKeyUsageServerAuth) {
		return "", "", fmt.Errorf("%w: the certificate for node %s is missing the extended key usage serverAuth", ErrWrongCertType, claimed)
	}
	if err := checkServerName(cert, n.ServerName); err != nil {
		return "", "", err
	}
	return nodePrincipalPrefix + claimed, claimed, nil
}

func (n NamingRules) matchNodeIDs(names []string) []string {
	var nodes []string
	for _, pattern := range n.NodePatterns {
		for _, name := range names {
			if name == string(pattern) {
				return []string{wildcardNodeID}
			}
			if id, ok := pattern.match(name); ok && isNodeID(id) {
				nodes = append(nodes, id)
			}
		}
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}

// isNodeID reports whether id is a valid node ID. Dots and slashes are excluded so that "*" cannot
// match subdomains or subpaths, which may have different owners.
func isNodeID(id string) bool {
	return checkName("node id", id) == nil && !strings.ContainsAny(id, "*./")
}

// AllowsPrincipal reports whether any certificate could map to principal under these rules.
func (n NamingRules) AllowsPrincipal(principal string) bool {
	names := []string{commonNamePrefix + principal, dnsNamePrefix + principal}
	if strings.HasPrefix(principal, spiffePrefix) {
		names = []string{principal}
	}
	_, err := n.withDefaults().matchPrincipal(names)
	return err == nil
}

// matchPrincipal returns the principal for the first certificate name that matches a client pattern.
func (n NamingRules) matchPrincipal(names []string) (string, error) {
	for _, pattern := range n.ClientPatterns {
		for _, name := range names {
			_, matches := pattern.match(name)
			if principal, valid := principalFromName(name); matches && valid {
				return principal, nil
			}
		}
	}
	return "", fmt.Errorf("%w: its names are %s, but tls.clients accepts %s", ErrNoIdentity, formatNames(names), n.ClientPatterns)
}

// principalFromName converts a certificate name to a principal by removing its "cn:" or "dns:" prefix. It
// rejects names that are reserved for nodes, and SPIFFE IDs that did not come from the URI field.
func principalFromName(name string) (principal string, valid bool) {
	if text, ok := strings.CutPrefix(name, commonNamePrefix); ok {
		return text, isPrintable(text) && !isReservedName(text)
	}
	if text, ok := strings.CutPrefix(name, dnsNamePrefix); ok {
		return text, dnsNameRegexp.MatchString(text) && len(text) <= MaxPrincipalLength
	}
	return name, len(name) <= MaxPrincipalLength
}

// checkServerName checks that the certificate contains exactly the given DNS name. Wildcards do not
// match, because wildcard certificates are often shared by unrelated servers.
func checkServerName(cert *x509.Certificate, name string) error {
	if slices.ContainsFunc(cert.DNSNames, func(dnsName string) bool { return strings.EqualFold(dnsName, name) }) {
		return nil
	}
	return fmt.Errorf("%w: %q is not a node certificate because it is missing the DNS name %s; add the name or set "+
		"server-name to one of %s", ErrWrongCertType, subjectName(cert), name, formatNames(cert.DNSNames))
}

func formatNames(names []string) string { return fmt.Sprintf("%.100q", names[:min(len(names), 8)]) }
