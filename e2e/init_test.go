//go:build unix

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

// All data volumes are lost. The audit logs are on other volumes, and survive.
func TestWipedClusterWaitsForInitOrRestore(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "restarts nodes many times")
	auditRoot, backup := t.TempDir(), filepath.Join(t.TempDir(), "x.backup")
	c := harness.StartCluster(t, harness.Options{ServeArgs: []string{"--form-first-token", "0"}, BeforeStart: func(c *harness.Cluster) {
		for _, n := range c.Nodes {
			text, err := os.ReadFile(c.FileLayout().NodeConfigPath(n.Name))
			require.NoError(t, err)
			text = fmt.Appendf(text, "audit.directory: %s\n", filepath.Join(auditRoot, n.Name))
			require.NoError(t, os.WriteFile(c.FileLayout().NodeConfigPath(n.Name), text, 0o600))
		}
	}})
	wipeAll := func() {
		time.Sleep(time.Second) // first tokens have one-second resolution
		for _, n := range c.Nodes {
			n.Kill(t)
			c.WipeNodeData(t, n)
		}
		for _, n := range c.Nodes {
			n.Start(t)
		}
		code, out := c.RunCLI(t, "status", "--wait", "4s")
		require.Equal(t, 69, code, out)
		require.Contains(t, out, "lockstep init")
	}
	first := acquireNextToken(t, c, "/old")
	code, out := c.RunCLI(t, "init")
	assert.Equal(t, 75, code, out)

	wipeAll()
	assert.Contains(t, c.MustRunCLI(t, "init"), "Created cluster dev")
	second := acquireNextToken(t, c, "/new")
	assert.Greater(t, second, first)
	harness.Eventually(t, "the new cluster's audit records", func() bool { return strings.Contains(c.MustRunCLI(t, "history"), "/new") })
	assert.NotContains(t, c.MustRunCLI(t, "history"), "/old")
	archived, err := filepath.Glob(filepath.Join(auditRoot, "*", "until-*", "audit.log"))
	require.NoError(t, err)
	assert.Len(t, archived, len(c.Nodes))
	c.MustRunCLI(t, "set", "/config", "precious")
	c.MustRunCLI(t, "backup", "save", backup)

	wipeAll()
	c.Nodes[1].Kill(t)
	assert.Contains(t, c.RestoreBackup(t, c.Nodes[1].Name, backup), "are not protected")
	c.Nodes[1].Start(t)
	c.MustRunCLI(t, "status", "--wait", "30s")
	assert.Greater(t, acquireNextToken(t, c, "/new"), second)
	assert.Equal(t, "precious", c.MustRunCLI(t, "get", "/config"))
}

// acquireNextToken acquires and releases a lock with the CLI, and returns its fencing token.
func acquireNextToken(t *testing.T, c *harness.Cluster, path string, flags ...string) uint64 {
	t.Helper()
	out := c.MustRunCLI(t, slices.Concat([]string{"lock", path}, flags, []string{"--", "sh", "-c", "printf $LOCKSTEP_TOKEN"})...)
	token, err := strconv.ParseUint(out, 10, 64)
	require.NoError(t, err)
	return token
}

func TestVolumeSnapshotsAtNewAddressesNeedRecovery(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "restarts nodes many times")
	c := harness.StartCluster(t, harness.Options{})
	c.MustRunCLI(t, "set", "/config", "precious")
	c.MustRunCLI(t, "status", "--wait", "30s")
	snapshots := t.TempDir()
	var addresses, members []string
	for i, n := range c.Nodes {
		n.Kill(t)
		require.NoError(t, os.CopyFS(filepath.Join(snapshots, n.Name), os.DirFS(c.FileLayout().NodeDataDir(n.Name))))
		addresses = append(addresses, harness.FreeAddress(t))
		members = append(members, n.Name+"="+addresses[i])
	}
	argsOfCopy := func(i int, command ...string) []string {
		name := c.Nodes[i].Name
		return append(command, "--config", c.FileLayout().NodeConfigPath(name), "--data", filepath.Join(snapshots, name),
			"--listen", addresses[i], "--admin-listen=", "--members", strings.Join(members, ","))
	}
	startCopy := func(i int) *harness.Process {
		return harness.StartProcess(t, harness.Command{Path: harness.BinaryPath(t, "lockstepd"), Args: argsOfCopy(i, "serve")})
	}
	recoverFirst := argsOfCopy(0, "recover", "--accept-loss", "--old-cluster-stopped")
	endpoints := "--endpoints=" + strings.Join(addresses, ",")

	for _, n := range c.Nodes {
		n.Start(t)
	}
	c.WaitLeader(t)
	lastToken := acquireNextToken(t, c, "/db")
	code, out := harness.RunLockstepd(t, recoverFirst...)
	require.NotZero(t, code, out)
	require.Contains(t, out, "still running at its old address")
	for _, n := range c.Nodes {
		n.Kill(t)
	}

	copies := []*harness.Process{startCopy(0), startCopy(1), startCopy(2)}
	code, out = c.RunCLI(t, "status", "--wait", "10s", endpoints)
	require.Equal(t, 69, code, out)
	require.Contains(t, out, "its disk may be a copy")
	for _, p := range copies {
		p.Kill(t)
	}
	code, out = harness.RunLockstepd(t, recoverFirst[:len(recoverFirst)-2]...) // without the new member list
	require.NotZero(t, code, out)
	require.Contains(t, out, "cannot find the other voters")
	harness.MustRunLockstepd(t, recoverFirst...)
	startCopy(0)
	for i := 1; i < len(c.Nodes); i++ {
		require.NoError(t, os.RemoveAll(filepath.Join(snapshots, c.Nodes[i].Name)))
		startCopy(i)
		c.MustRunCLI(t, "members", "add", c.Nodes[i].Name, addresses[i], endpoints, "--timeout=30s")
	}
	assert.Greater(t, acquireNextToken(t, c, "/db", endpoints), lastToken)
	assert.Equal(t, "precious", c.MustRunCLI(t, "get", "/config", endpoints))

	for _, n := range c.Nodes {
		n.Start(t)
	}
	harness.Eventually(t, "a report of the old cluster", func() bool {
		code, _ := c.RunCLI(t, "status", endpoints)
		return code == 70
	})
}

func TestRestoreRejectsAddressesOfOtherMachines(t *testing.T) {
	t.Parallel()
	c, backup := harness.StartCluster(t, harness.Options{NodeCount: 1}), filepath.Join(t.TempDir(), "x.backup")
	c.MustRunCLI(t, "backup", "save", backup)
	c.Nodes[0].Kill(t)
	c.WipeNodeData(t, c.Nodes[0])
	config := c.FileLayout().NodeConfigPath("n1")
	text, err := os.ReadFile(config)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(config, []byte(strings.ReplaceAll(string(text), c.Nodes[0].Address, harness.FreeAddress(t))), 0o600))
	code, out := harness.RunLockstepd(t, "backup", "restore", backup, "--config", config, "--members", "backup", "--old-cluster-stopped")
	assert.Equal(t, 64, code, out)
	assert.Contains(t, out, "--members config")
}
