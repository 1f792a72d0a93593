package certs

import (
	"fmt"
	"time"
)

// Warning reports a certificate that has expired or expires soon.
type Warning struct {
	Expired bool
	// Text names the certificate, the date and what to do. It does not change from day to day.
	Text string
}

// Warnings returns a warning for the process's own certificate, and for each trusted authority, if it
// expires within the given time.
func (c *Credentials) Warnings(within time.Duration) []Warning {
	var all []Warning
	add := func(until time.Time, soon, late string) {
		switch now := c.wall(); {
		case now.After(until):
			all = append(all, Warning{Expired: true, Text: late})
		case now.Add(within).After(until):
			all = append(all, Warning{Text: soon})
		}
	}
	on := date(c.NotAfter)
	add(c.NotAfter,
		fmt.Sprintf("the certificate of %s expires on %s: renew it with `lockstepd certs renew`", c.Principal, on),
		fmt.Sprintf("the certificate of %s expired on %s, so nobody accepts new connections from here: renew it with `lockstepd certs renew`",
			c.Principal, on))
	for _, a := range c.authorities {
		name, on := nameOf(a), date(a.NotAfter)
		add(a.NotAfter,
			fmt.Sprintf("the authority %s expires on %s, and with it all certificates that it issued: "+
				"replace it with `lockstepd certs authority add`", name, on),
			fmt.Sprintf("the authority %s expired on %s, and with it all certificates that it issued: "+
				"replace it with `lockstepd certs authority add`, or remove it from ca.pem if no certificate is left", name, on))
	}
	return all
}
