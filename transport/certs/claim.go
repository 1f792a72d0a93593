package certs

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"math/big"
	"slices"
	"strings"
)

// A certificate alone may not identify a node, because nodes can share one and clients do not have the naming
// rules. A node whose common name is not "node/ID" therefore appends a claim to its chain: a self-signed
// certificate with that name and the same key. TLS 1.3 permits extra certificates (RFC 8446, section 4.4.2) and
// the handshake signature covers them, so both transports can identify the peer from the handshake alone. A
// claim grants no authority. It only selects among the nodes that the real certificate is valid for.

// appendNodeIDClaim returns a copy of own with a claim for node appended to the chain.
func appendNodeIDClaim(own tls.Certificate, node string) (*tls.Certificate, error) {
	claim := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: nodePrincipalPrefix + node},
		NotBefore: own.Leaf.NotBefore, NotAfter: own.Leaf.NotAfter,
	}
	der, err := x509.CreateCertificate(rand.Reader, claim, claim, own.Leaf.PublicKey, own.PrivateKey)
	if err != nil {
		return nil, fmt.Errorf("certs: failed to sign identity claim for node %s: %w", node, err)
	}
	own.Certificate = append(slices.Clip(own.Certificate), der)
	return &own, nil
}

// claimedNodeID returns the node ID that a peer claims, or "". presented must not be empty.
func claimedNodeID(presented []*x509.Certificate) string {
	last := presented[len(presented)-1]
	if len(presented) == 1 || !bytes.Equal(last.RawSubjectPublicKeyInfo, presented[0].RawSubjectPublicKeyInfo) {
		return ""
	}
	return nodeIDFromCommonName(last)
}

func nodeIDFromCommonName(cert *x509.Certificate) string {
	if id, ok := strings.CutPrefix(cert.Subject.CommonName, nodePrincipalPrefix); ok && isNodeID(id) {
		return id
	}
	return ""
}

// chainForProtocols returns the chain to present for the given ALPN protocols. The claim is only included for
// Lockstep protocols, because other TLS libraries may reject the extra certificate.
func (c *Credentials) chainForProtocols(protocols ...string) *tls.Certificate {
	if c.certWithNodeIDClaim != nil && slices.ContainsFunc(protocols, func(name string) bool { return strings.HasPrefix(name, "lockstep") }) {
		return c.certWithNodeIDClaim
	}
	return &c.certificate
}
