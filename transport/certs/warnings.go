package certs

import (
	"crypto/x509"
	"fmt"
	"time"
)

// ExpiryWarning reports a certificate that has expired or expires soon.
type ExpiryWarning struct {
	Expired bool
	// Text describes the certificate, its expiry date and the fix. It is stable over time, so it can be
	// used for deduplication.
	Text string
}

// ExpiryWarningPeriod returns how far in advance to warn about a certificate's expiry, up to
// longest. The period is shortened for external CAs, because tools such as cert-manager only renew
// with a third or half of the lifetime left, which may be just hours.
func ExpiryWarningPeriod(cert *x509.Certificate, longest time.Duration) time.Duration {
	if isBuiltInCAName(cert.Issuer) {
		return longest
	}
	return min(longest, cert.NotAfter.Sub(cert.NotBefore)/4)
}

// ExpiresSoon reports whether this process's certificate expires within its ExpiryWarningPeriod.
func (c *Credentials) ExpiresSoon(within time.Duration) bool {
	return c.wallClock().Add(ExpiryWarningPeriod(c.certificate.Leaf, within)).After(c.NotAfter)
}

// ExpiryWarnings returns a warning for each certificate that expires within its ExpiryWarningPeriod. It
// checks the process's certificate and all trusted CAs.
func (c *Credentials) ExpiryWarnings(within time.Duration) []ExpiryWarning {
	var all []ExpiryWarning
	add := func(cert *x509.Certificate, until time.Time, soon, late string) {
		switch now := c.wallClock(); {
		case now.After(until):
			all = append(all, ExpiryWarning{Expired: true, Text: late})
		case now.Add(ExpiryWarningPeriod(cert, within)).After(until):
			all = append(all, ExpiryWarning{Text: soon})
		}
	}
	leaf, on := c.certificate.Leaf, formatTime(c.NotAfter)
	renew := "renew it" + certsCommandHint(leaf, "renew")
	add(leaf, c.NotAfter,
		fmt.Sprintf("the certificate for %s expires on %s: %s", c.Principal, on, renew),
		fmt.Sprintf("the certificate for %s expired on %s, so new connections will fail: %s", c.Principal, on, renew))
	for _, a := range c.trustedCAs {
		name, on := describeCA(a), formatTime(a.NotAfter)
		replace := "replace it" + certsCommandHint(a, "ca add")
		add(a, a.NotAfter,
			fmt.Sprintf("the CA %s expires on %s, invalidating all certificates it issued: %s", name, on, replace),
			fmt.Sprintf("the CA %s expired on %s, invalidating all certificates it issued: "+
				"%s, or remove it from ca.pem if it is no longer used", name, on, replace))
	}
	return all
}

// certsCommandHint returns a `lockstepd certs` hint if cert came from the built-in CA.
func certsCommandHint(cert *x509.Certificate, command string) string {
	if !isBuiltInCAName(cert.Issuer) {
		return ""
	}
	return " with `lockstepd certs " + command + "`"
}
