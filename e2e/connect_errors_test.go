//go:build unix

package e2e

import (
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/transport/certs"
	"lockstep/transport/certs/pki"
)

// testEndpointByHostname checks that a node can be reached by hostname. On most machines, localhost also
// resolves to an IPv6 address that has no listener.
func testEndpointByHostname(t *testing.T, c *harness.Cluster) {
	_, port, err := net.SplitHostPort(c.Nodes[0].Address)
	require.NoError(t, err)
	const unknown = "no-such-host.invalid:7411"
	code, out := c.RunCLI(t, "locks", "/reach", "--endpoints", unknown+","+net.JoinHostPort("localhost", port))
	assert.Equal(t, 0, code, out)
	code, out = c.RunCLI(t, "locks", "/reach", "--endpoints", unknown, "--timeout", "1s")
	assert.Equal(t, 69, code, out)
	assert.Contains(t, out, "no-such-host.invalid")
}

// testExpiredCertRejected checks that both the client and the node report which certificate was rejected and why.
func testExpiredCertRejected(t *testing.T, c *harness.Cluster) {
	dir := t.TempDir()
	ca, err := pki.ReadCA(filepath.Join(c.DataDir, "pki"))
	require.NoError(t, err)
	expired := certs.Validity{IssuedAt: time.Now().Add(-48 * time.Hour), Lifetime: time.Hour}
	require.NoError(t, pki.IssueClient(ca, dir, "forgotten", expired))
	file := func(name string) string { return filepath.Join(dir, name) }
	code, out := c.RunCLI(t, "locks", "--ca", file("ca.pem"), "--cert", file("client.pem"), "--key", file("client-key.pem"))
	assert.Equal(t, 77, code, out)
	ended := expired.IssuedAt.Add(expired.Lifetime).UTC().Format(time.RFC3339)
	for _, wantText := range []string{certs.ErrExpired.Error(), file("client.pem"), `"forgotten"`, ended, "lockstep: renew the expired"} {
		assert.Contains(t, out, wantText)
	}
	harness.Eventually(t, "a node logs why it rejected", func() bool {
		return slices.ContainsFunc(c.Nodes, func(n *harness.Node) bool {
			return slices.ContainsFunc(n.Process.Lines(), func(line string) bool {
				return strings.Contains(line, "rejected a connection") && strings.Contains(line, "forgotten") && strings.Contains(line, ended)
			})
		})
	})
}

// testHTTPEndpointIsExplained checks that the CLI explains the mistake instead of reporting an unresponsive node.
func testHTTPEndpointIsExplained(t *testing.T, c *harness.Cluster) {
	code, out := c.RunCLI(t, "locks", "--endpoints", c.Nodes[0].AdminAddress, "--timeout", "2s")
	assert.Equal(t, 69, code, out)
	assert.Contains(t, out, "lockstep: "+c.Nodes[0].AdminAddress+": the server does not use TLS")
}
