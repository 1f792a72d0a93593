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

var errCrossSiteRequest = errors.New(
	"rejected: requests from another site are not allowed; enter the URL directly, or use a tool such as curl")

// checkNotCrossSite rejects cross-site browser requests. Without this check, any website could reach the
// server through a visitor's browser, even on loopback.
func checkNotCrossSite(r *http.Request) error {
	if r.Header.Get("Sec-Fetch-Site") == "cross-site" {
		return errCrossSiteRequest
	}
	if sent := r.Header.Get("Origin"); sent != "" {
		if origin, err := url.Parse(sent); err != nil || origin.Host != r.Host {
			return errCrossSiteRequest
		}
	}
	return nil
}

// checkHost rejects unknown host names to prevent DNS rebinding, in which an attacker points their
// domain at this machine to bypass the browser's same-origin policy. TLS connections are exempt,
// because the browser would detect the certificate mismatch.
func (a AccessControl) checkHost(r *http.Request) error {
	host := (&url.URL{Host: r.Host}).Hostname()
	name := strings.ToLower(strings.TrimSuffix(host, "."))
	_, parseErr := netip.ParseAddr(host)
	known := r.TLS != nil || // the browser verifies the host name
		host == "" || // browsers always send a Host header
		parseErr == nil || // IP addresses cannot be rebound
		name == "localhost" || strings.HasSuffix(name, ".localhost") ||
		slices.ContainsFunc(a.AllowedHosts, func(pattern string) bool { return authz.MatchesPattern(strings.ToLower(pattern), name) })
	if known {
		return nil
	}
	return fmt.Errorf("rejected: %q is not an allowed host name for this server; "+
		"use an IP address or localhost, or add the name to admin.hosts", host)
}
