package certs

import (
	"bytes"
	"crypto/x509"
	"slices"
	"time"
)

// maxChainLength is the maximum chain length, including the leaf. Any additional certificates from
// a peer are ignored.
const maxChainLength = 6

// certChain is a certificate, followed by its issuer, and so on up to a trusted CA.
type certChain []*x509.Certificate

func (chain certChain) root() *x509.Certificate { return chain[len(chain)-1] }

func (chain certChain) notAfter() time.Time {
	return slices.MinFunc(chain, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }).NotAfter
}

func (chain certChain) isIssuerOf(cert *x509.Certificate) bool {
	return bytes.Equal(cert.RawIssuer, chain[0].RawSubject) && cert.CheckSignatureFrom(chain[0]) == nil
}

// issuerChains returns a chain for each trusted CA, followed by one for each intermediate in
// presented[1:] that chains to them. It works down from the roots so that it never verifies a
// signature with an attacker-chosen key.
func (c *Credentials) issuerChains(presented []*x509.Certificate) []certChain {
	var all []certChain
	for _, a := range c.trustedCAs {
		all = append(all, certChain{a})
	}
	candidates := presented[1:min(len(presented), maxChainLength)]
	for i := 0; i < len(all); i++ { // the loop appends to all
		var rest []*x509.Certificate
		for _, cert := range candidates {
			if cert.IsCA && all[i].isIssuerOf(cert) {
				all = append(all, slices.Concat(certChain{cert}, all[i]))
			} else {
				rest = append(rest, cert)
			}
		}
		candidates = rest
	}
	return all
}

// findChain returns the shortest chain from presented[0] to a trusted CA, or nil. Unlike verifyChain, it checks
// only signatures.
func (c *Credentials) findChain(presented []*x509.Certificate) certChain {
	for _, issuer := range c.issuerChains(presented) {
		if issuer.isIssuerOf(presented[0]) {
			return slices.Concat(certChain{presented[0]}, issuer)
		}
	}
	return nil
}
