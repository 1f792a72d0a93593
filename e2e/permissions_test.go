//go:build unix

package e2e

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/transport/certs"
	"lockstep/transport/certs/pki"
)

// Loading an ACL file that predates a revocation must not undo the revocation.
func TestLoadingOldACLKeepsRevocations(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{})
	run := func(want int, args ...string) string {
		t.Helper()
		code, out := c.RunCLI(t, append([]string{"acl"}, args...)...)
		require.Equal(t, want, code, out)
		return out
	}
	file := filepath.Join(t.TempDir(), "permissions.yaml")
	require.NoError(t, os.WriteFile(file,
		[]byte("rules:\n- {principal: operator, path: /, permissions: admin}\n- {principal: ann, path: /ann, permissions: admin}\n"), 0o600))
	run(0, "load", file)
	assert.Contains(t, run(0, "revoke", "ann"), "+ revoked: certificates and passwords of ann issued before ")
	run(0, "load", file, "--yes")
	assert.Contains(t, run(0), "REVOKED")

	assert.Contains(t, run(1, "revoke", "anne", "--yes"), "no known credential matches")
	assert.Contains(t, run(64, "revoke", "*", "--yes"), "the credential that you are using")
	assert.Contains(t, run(0, "revoke", "operator", "--dry-run"), "would close ")
	c.Nodes[2].Kill(t)
	c.WaitLeader(t)
	assert.Contains(t, run(69, "revoke", "ann"), "n3 did not confirm")
}

// List commands must fail if the caller has no read permission, because an empty result would be misleading.
func TestListingsReportMissingPermission(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{})
	for _, listing := range []string{"locks", "waiters", "sessions", "deadlocks"} {
		code, out := c.RunCLI(t, listing)
		assert.Zero(t, code, out)
	}
	for _, rule := range [][]string{{"operator", "/", "admin"}, {"reader", "/jobs", "read"}} {
		code, out := c.RunCLI(t, append([]string{"acl", "allow"}, rule...)...)
		require.Zero(t, code, out)
	}
	ca, err := pki.ReadCA(filepath.Join(c.DataDir, "pki"))
	require.NoError(t, err)
	runAs := func(principal string, args ...string) (int, string) {
		dir := filepath.Join(c.DataDir, principal)
		if _, err := os.Stat(dir); err != nil {
			require.NoError(t, pki.IssueClient(ca, dir, principal, certs.Validity{IssuedAt: time.Now(), Lifetime: time.Hour}))
		}
		return c.RunCLI(t, append([]string{
			"--ca", filepath.Join(dir, pki.CAFile), "--cert", filepath.Join(dir, pki.ClientCertFile), "--key", filepath.Join(dir, pki.ClientKeyFile),
		}, args...)...)
	}
	for _, listing := range []string{"locks", "waiters", "sessions", "deadlocks"} {
		code, out := runAs("stranger", listing)
		assert.Equal(t, 77, code, out)
		assert.Contains(t, out, `"stranger" needs the read permission on /; ask an operator for access`, listing)
		code, out = runAs("reader", listing)
		assert.Zero(t, code, out)
	}
}
