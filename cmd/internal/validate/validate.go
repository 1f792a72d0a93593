package validate

import (
	"fmt"
	"net"
	"regexp"
	"strings"
)

// NodeID returns an error if id is not a valid node ID.
func NodeID(id string) error { return checkName(id, "node ID") }

// ClusterName returns an error if cluster is not a valid cluster name.
func ClusterName(cluster string) error { return checkName(cluster, "cluster name") }

// FederationName returns an error if federation is not a valid federation name.
func FederationName(federation string) error { return checkName(federation, "federation name") }

func checkName(text, kind string) error {
	if !namePattern.MatchString(text) {
		return fmt.Errorf("%q is not a %s: use up to 59 lowercase letters, digits and dashes", text, kind)
	}
	return nil
}

// Address returns an error if address is not a valid node address.
func Address(address string) error {
	_, port, err := net.SplitHostPort(address)
	if err != nil || port == "" || strings.ContainsAny(address, "#+") {
		return fmt.Errorf("%q is not an address: use host:port", address)
	}
	if n, err := net.LookupPort("udp", port); err != nil || n == 0 {
		return fmt.Errorf("%q has no valid port", address)
	}
	return nil
}

var namePattern = regexp.MustCompile(`^[a-z0-9][a-z0-9-]{0,58}$`)
