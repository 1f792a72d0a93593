//go:build unix

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

func requireCLIExit(t *testing.T, c *harness.Cluster, want int, args ...string) string {
	t.Helper()
	code, out := c.RunCLI(t, args...)
	require.Equal(t, want, code, out)
	return out
}

func awaitCLIOutput(t *testing.T, c *harness.Cluster, text string, args ...string) (out string) {
	t.Helper()
	harness.Eventually(t, fmt.Sprintf("%v to say %q", args, text), func() bool {
		_, out = c.RunCLI(t, args...)
		return strings.Contains(out, text)
	})
	return out
}

// When a lock is blocked by an ancestor or descendant, the CLI must show the blocking lock.
func TestCLIShowsBlockingAncestorOrDescendantLock(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{NodeCount: 1})
	t.Run("release", func(t *testing.T) {
		requireCLIExit(t, c, 0, "acquire", "/a/b")
		for _, path := range []string{"/a", "/a/b/c"} {
			assert.Contains(t, requireCLIExit(t, c, 75, "release", path, "--force"), "lockstep release /a/b --force")
		}
		assert.Contains(t, requireCLIExit(t, c, 75, "release", "/a", "--force", "-o", "json"), `"released": []`)
		assert.Contains(t, requireCLIExit(t, c, 0, "release", "/a/other", "--force"), "/a/other is not held.")
	})
	t.Run("earlier releases", func(t *testing.T) {
		requireCLIExit(t, c, 0, "acquire", "/deploy/prod")
		requireCLIExit(t, c, 0, "release", "/deploy/prod", "--force", "--now", "--reason", "stuck")
		awaitCLIOutput(t, c, "force released /deploy/prod from", "explain", "/deploy")
	})
	t.Run("waiters", func(t *testing.T) {
		requireCLIExit(t, c, 0, "acquire", "/w/x")
		c.StartCLI(t, "lock", "/w", "--", "true")
		assert.Contains(t, awaitCLIOutput(t, c, "no waiters, but requests are waiting for /w.", "explain", "/w/x"), "lockstep explain /w ")
	})
	t.Run("lock delay", func(t *testing.T) {
		holder := c.StartCLI(t, "lock", "/ex/below", "--ttl", "3s", "--delay", "10m", "--", "sh", "-c", "echo working; exec sleep 60")
		holder.WaitLineWithPrefix(t, "working")
		holder.Kill(t)
		for _, path := range []string{"/ex", "/ex/below/further"} {
			awaitCLIOutput(t, c, "because /ex/below is blocked by a lock delay that ends in ", "explain", path)
		}
	})
}

func TestOrphanedLocksAreReleasedByOneCommand(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{NodeCount: 1})
	requireCLIExit(t, c, 0, "policy", "/team", "--hierarchy", "off")
	session, err := c.NewClient(t).NewSession(t.Context(), client.WithTTL(time.Minute))
	require.NoError(t, err)
	for i := range 100 { // more than one batch
		grant, err := session.Lock(fmt.Sprint("/team/", i), client.WithPersistence()).Acquire(t.Context())
		require.NoError(t, err)
		_, err = grant.SetValue(t.Context(), []byte("left"))
		require.NoError(t, err)
	}
	require.NoError(t, session.End(t.Context()))
	awaitCLIOutput(t, c, "left-locked", "history", "/team/99")
	requireCLIExit(t, c, 0, "acl", "orphans", "operator", "--free")
	assert.NotContains(t, requireCLIExit(t, c, 0, "acl", "orphans"), "/team")
}

func TestStatusReportsUnresponsiveNode(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "waits for timeouts")
	c := harness.StartCluster(t, harness.Options{})
	moved := c.Followers(c.WaitLeader(t))[0]
	moved.Kill(t)
	t.Run("waits in proportion to the timeout", func(t *testing.T) {
		awaitCLIOutput(t, c, moved.Name+": no response within 2s\n", "status", "--timeout", "2500ms")
	})
	t.Run("says that it may have moved", func(t *testing.T) {
		file := filepath.Join(c.DataDir, moved.Name, "node.yaml")
		config, err := os.ReadFile(file)
		require.NoError(t, err)
		changed := strings.Replace(string(config), "\nlisten: "+moved.Address+"\n", "\nlisten: "+harness.FreeAddress(t)+"\n", 1)
		changed += "advertise: " + moved.Address + "\n" // otherwise the leader stores the new address
		require.NoError(t, os.WriteFile(file, []byte(changed), 0o600))
		moved.Start(t)
		awaitCLIOutput(t, c, "lockstep members set-address "+moved.Name+" ADDRESS", "status")
	})
}

func TestRestoreTriggersBackupAndAuditRecord(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "restarts nodes many times")
	dir := t.TempDir()
	c := harness.StartCluster(t, harness.Options{NodeCount: 1, ServeArgs: []string{"--backup-directory", dir, "--backup-every", "6h"}})
	n, data := c.Nodes[0], filepath.Join(c.DataDir, "n1", "data")
	written := func(want int) {
		t.Helper()
		harness.Eventually(t, fmt.Sprint(want, " backups"), func() bool {
			files, err := filepath.Glob(filepath.Join(dir, "dev-n1-*.backup"))
			return err == nil && len(files) == want
		})
	}
	written(1)
	requireCLIExit(t, c, 0, "acquire", "/deploy")
	awaitCLIOutput(t, c, "granted", "history", "/deploy")
	n.Kill(t)
	kept := filepath.Join(c.DataDir, "audit")
	require.NoError(t, os.Rename(filepath.Join(data, "audit"), kept))
	c.WipeNodeData(t, n)
	require.NoError(t, os.MkdirAll(data, 0o700))
	require.NoError(t, os.Rename(kept, filepath.Join(data, "audit")))
	c.RestoreBackup(t, "n1", dir)
	n.Start(t)
	written(2)
	assert.Regexp(t, "new epoch.*\n.*granted", awaitCLIOutput(t, c, "granted", "history", "/deploy"))
}
