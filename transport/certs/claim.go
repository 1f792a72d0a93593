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

// Several nodes may share a certificate, and clients do not know how certificates name nodes. So a node whose common name is not
// "node/ID" appends a claim to its chain: a self-signed certificate of the same key, with that common name. TLS 1.3 allows
// extra certificates (RFC 8446, section 4.4.2), and the handshake's signature covers them. Both transports thus know the peer
// when the handshake ends. A claim proves nothing: it only selects one of the nodes that the real certificate names.

// withClaim returns a copy of a certificate whose chain ends with the claim to be a node.
func withClaim(own tls.Certificate, node string) (*tls.Certificate, error) {
	claim := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: nodePrefix + node},
		NotBefore: own.Leaf.NotBefore, NotAfter: own.Leaf.NotAfter,
	}
	der, err := x509.CreateCertificate(rand.Reader, claim, claim, own.Leaf.PublicKey, own.PrivateKey)
	if err != nil {
		return nil, fmt.Errorf("certs: sign the ID of node %s: %w", node, err)
	}
	own.Certificate = append(slices.Clip(own.Certificate), der)
	return &own, nil
}

// claimIn returns the node that a peer claims to be, or "". shown is not empty.
func claimIn(shown []*x509.Certificate) string {
	last := shown[len(shown)-1]
	if len(shown) == 1 || !bytes.Equal(last.RawSubjectPublicKeyInfo, shown[0].RawSubjectPublicKeyInfo) {
		return ""
	}
	return nodeInCommonName(last)
}

func nodeInCommonName(cert *x509.Certificate) string {
	if id, is := strings.CutPrefix(cert.Subject.CommonName, nodePrefix); is && isNodeID(id) {
		return id
	}
	return ""
}

// chainFor returns what this process shows to a peer that speaks these protocols. Only Lockstep's own get the claim: other
// TLS libraries may reject a chain with an extra certificate.
func (c *Credentials) chainFor(protocols ...string) *tls.Certificate {
	if c.claiming != nil && slices.ContainsFunc(protocols, func(name string) bool { return strings.HasPrefix(name, "lockstep") }) {
		return c.claiming
	}
	return &c.certificate
}
