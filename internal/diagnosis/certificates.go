package diagnosis

import (
	"fmt"
	"slices"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/prose"
)

// expiryWarning is how long before a certificate expires the warnings begin.
const expiryWarning = 30 * 24 * time.Hour

// Expiries returns warnings for the certificates of nodes and CAs that have expired or will do so soon.
func Expiries(c *lockstepv1.Cluster, now time.Time) []Warning {
	const remedy = "renew it: see `lockstepd certs --help`"
	var nodes, cas []Warning
	for _, n := range c.GetNodes() {
		own := n.GetStatus().GetCertificates()
		if own == nil {
			continue
		}
		for _, what := range Expiry("the certificate of node "+nameOf(n), time.Unix(own.GetNotAfterS(), 0).UTC(), now) {
			nodes = append(nodes, Warning{what, remedy})
		}
		for _, a := range own.GetCas() {
			name := fmt.Sprintf("the certificate authority %q (%s)", a.GetName(), a.GetId())
			for _, what := range Expiry(name, time.Unix(a.GetNotAfterS(), 0).UTC(), now) {
				if w := (Warning{what + ", along with all certificates that it issued", remedy}); !slices.Contains(cas, w) {
					cas = append(cas, w)
				}
			}
		}
	}
	return append(nodes, cas...)
}

// Expiry returns a warning if something expires soon or has expired.
func Expiry(what string, until, now time.Time) []string {
	on := until.Format(time.DateOnly)
	switch left := until.Sub(now); {
	case left < 0:
		return []string{fmt.Sprintf("%s expired on %s", what, on)}
	case left < 48*time.Hour:
		return []string{
			fmt.Sprintf("%s expires in %s, on %s", what, prose.Count(uint64(left/time.Hour), "hour"), until.Format("2006-01-02 15:04 MST")),
		}
	case left < expiryWarning:
		return []string{fmt.Sprintf("%s expires in %s, on %s", what, prose.Count(uint64(left/(24*time.Hour)), "day"), on)}
	}
	return nil
}
