package adminserver

import (
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"lockstep/engine/rights"
)

var errOtherSite = errors.New("refused: a web page of another site has caused this request; " +
	"enter the address yourself, or use a program that is no browser")

// checkSite returns why a request is refused that a browser sends for the page of another site, or nil. Such pages
// reach the servers of everybody who looks at them, also those on loopback.
func checkSite(r *http.Request) error {
	if r.Header.Get("Sec-Fetch-Site") == "cross-site" {
		return errOtherSite
	}
	if sent := r.Header.Get("Origin"); sent != "" {
		if origin, err := url.Parse(sent); err != nil || origin.Host != r.Host {
			return errOtherSite
		}
	}
	return nil
}

// checkHost returns why a request is refused that asks for a name which is not the server's, or nil. To a browser, a page
// belongs to the same site as everything at the page's name. The owner of a name can let it point to this machine after
// the page has been loaded, and could then read all answers. With TLS, browsers find that the certificate has another name.
func (a Access) checkHost(r *http.Request) error {
	host := (&url.URL{Host: r.Host}).Hostname()
	name := strings.ToLower(strings.TrimSuffix(host, "."))
	_, notIP := netip.ParseAddr(host)
	known := r.TLS != nil || // see above
		host == "" || // every browser names a host
		notIP == nil || // nobody can let an address point to another one
		name == "localhost" || strings.HasSuffix(name, ".localhost") ||
		slices.ContainsFunc(a.Hosts, func(pattern string) bool { return rights.Matches(strings.ToLower(pattern), name) })
	if known {
		return nil
	}
	return fmt.Errorf("refused: %q is not known as a name of this server; "+
		"use an IP address or localhost, or add the name to admin.hosts", host)
}
