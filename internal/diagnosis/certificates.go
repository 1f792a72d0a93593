package diagnosis

import (
	"fmt"
	"time"

	"lockstep/api/health"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/prose"
)

const expiryWarningPeriod = 30 * 24 * time.Hour

// CertificateProblems reports node and CA certificates that have expired or will expire soon.
func CertificateProblems(node string, certs *lockstepv1.Certificates, now time.Time) (all health.Problems) {
	if certs.GetValidUntilS() == 0 {
		return nil
	}
	until := time.Unix(certs.GetValidUntilS(), 0).UTC()
	for _, message := range ExpiryWarnings("the certificate of node "+node, until, now) {
		code := health.CertificateExpiring
		if now.After(until) {
			code = health.CertificateExpired
		}
		all.Add(code, node, message, "renew it with `lockstepd certs renew` or through your external CA")
	}
	for _, ca := range certs.GetCas() {
		const advice = "rotate the CA: see `lockstepd certs ca --help`"
		until := time.Unix(ca.GetValidUntilS(), 0).UTC()
		for _, message := range ExpiryWarnings(fmt.Sprintf("the CA %q (%s)", ca.GetName(), ca.GetId()), until, now) {
			if now.After(until) && ca.GetId() == certs.GetIssuer() {
				all.Add(health.CertificateExpired, node, message+", along with the certificate of node "+node, advice)
			} else {
				all.Add(health.CertificateExpiring, "", message+", along with all certificates that it issued", advice)
			}
		}
	}
	return all
}

// ExpiryWarnings returns a warning if the expiry time until has passed or is less than 30 days away.
func ExpiryWarnings(what string, until, now time.Time) []string {
	on := until.Format(time.DateOnly)
	switch left := until.Sub(now); {
	case left < 0:
		return []string{fmt.Sprintf("%s expired on %s", what, on)}
	case left < 48*time.Hour:
		return []string{
			fmt.Sprintf("%s expires in %s, on %s", what, prose.Pluralize(uint64(left/time.Hour), "hour"), until.Format("2006-01-02 15:04 MST")),
		}
	case left < expiryWarningPeriod:
		return []string{fmt.Sprintf("%s expires in %s, on %s", what, prose.Pluralize(uint64(left/(24*time.Hour)), "day"), on)}
	}
	return nil
}
