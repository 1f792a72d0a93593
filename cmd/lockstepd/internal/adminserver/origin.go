package adminserver

import (
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"lockstep/engine/authz"
)

var errOtherSite = errors.New("rejected: this request comes from a web page on another site; " +
	"enter the address yourself, or use a program other than a browser")

// checkSite returns an error for a cross-site request from a browser. Such pages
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

// checkHost rejects requests for unknown host names, to prevent DNS rebinding. To a browser, a page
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
		slices.ContainsFunc(a.Hosts, func(pattern string) bool { return authz.Matches(strings.ToLower(pattern), name) })
	if known {
		return nil
	}
	return fmt.Errorf("rejected: %q is not a known name of this server; "+
		"use an IP address or localhost, or add the name to admin.hosts", host)
}
