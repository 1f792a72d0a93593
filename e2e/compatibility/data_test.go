//go:build unix

package compatibility

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

const leaseSecret = "the secret of a recorded lease"

// recordedData is the on-disk state of a killed node. It excludes certificates, which would expire.
type recordedData struct {
	// Files is the data directory, with a snapshot, later log entries and the audit log.
	Files  map[string][]byte
	Backup []byte
	// Token is the fencing token of the lease on /leased.
	Token client.Token
	// Password is the ID of the ci principal's password.
	Password string
}

func TestDataOfEveryRelease(t *testing.T) {
	testenv.ForEachReleaseFixture(t, "data", recordData, func(t *testing.T, d recordedData) {
		t.Run("data directory", d.testStartFromDataDir)
		t.Run("backup", d.testRestoreFromBackup)
	})
}

// recordedAddress is the recorded node's advertised address, which a single voter cannot change. No test
// listens there, and clients use the node's endpoint instead.
const recordedAddress = "127.0.0.1:1"

// singleNodeOptions configures a single node with small files and 100 years of audit log retention.
func singleNodeOptions(flags ...string) harness.Options {
	return harness.Options{NodeCount: 1, ServeArgs: append(flags, "--disk-segment-size=64KiB", "--audit-keep=876000h")}
}

func recordData(t *testing.T) recordedData {
	c := harness.StartCluster(t, singleNodeOptions("--advertise", recordedAddress, "--members", "n1="+recordedAddress,
		"--raft-snapshot-threshold=64", "--raft-snapshot-interval=1s"))
	cl := c.NewClient(t)
	c.MustRunCLI(t, "acl", "allow", "operator", "/", "admin")
	c.MustRunCLI(t, "acl", "allow", "ci", "/builds", "admin")
	c.MustRunCLI(t, "lock", "/migration", "--once", "v1", "--", "true")
	_, password, err := admin.New(cl).IssuePassword(t.Context(), "ci", "", admin.PasswordLimits{})
	require.NoError(t, err)
	lease, err := cl.AcquireLease(t.Context(), client.LeaseRequest{Path: "/leased", TTL: client.NoTTL, Secret: leaseSecret})
	require.NoError(t, err)
	dir := c.FileLayout().NodeDataDir("n1")
	harness.Eventually(t, "a snapshot", func() bool {
		_, err := cl.SetValue(t.Context(), "/early", []byte("in the snapshot"))
		require.NoError(t, err)
		return c.NodeStatus(c.Nodes[0]).SnapshotIndex > 0
	})
	c.MustRunCLI(t, "set", "/late", "in the log")
	var backup bytes.Buffer
	require.NoError(t, admin.New(cl).Backup(t.Context(), &backup))
	require.NoError(t, cl.Close())
	c.Nodes[0].Kill(t)

	d := recordedData{Files: map[string][]byte{}, Backup: backup.Bytes(), Token: lease.Token(), Password: password.ID}
	require.NoError(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			d.Files[name], err = os.ReadFile(filepath.Join(dir, name))
		}
		return err
	}))
	return d
}

func (d recordedData) testStartFromDataDir(t *testing.T) {
	options := singleNodeOptions("--advertise", recordedAddress)
	options.BeforeStart = func(c *harness.Cluster) {
		for name, content := range d.Files {
			file := filepath.Join(c.FileLayout().NodeDataDir("n1"), name)
			require.NoError(t, os.MkdirAll(filepath.Dir(file), 0o700))
			require.NoError(t, os.WriteFile(file, content, 0o600))
		}
	}
	c := harness.StartCluster(t, options)
	assert.Contains(t, c.MustRunCLI(t, "history", "/leased", "--since", "876000h"), "granted")
	d.checkClusterState(t, c)
	assert.NoError(t, c.NewClient(t).Lease(leaseSecret).Release(t.Context()))

	// The files now contain data written by both versions.
	c.Nodes[0].Kill(t)
	c.Nodes[0].Start(t)
	c.WaitLeader(t)
	c.MustRunCLI(t, "lock", "/leased", "--try", "--", "true")
}

func (d recordedData) testRestoreFromBackup(t *testing.T) {
	file := filepath.Join(t.TempDir(), "released.backup")
	require.NoError(t, os.WriteFile(file, d.Backup, 0o600))
	options := singleNodeOptions()
	options.BeforeStart = func(c *harness.Cluster) {
		c.RestoreBackup(t, "n1", file, "--members", "config")
	}
	c := harness.StartCluster(t, options)
	d.checkClusterState(t, c)

	const scheduled = "2020-01-01T00:00:00Z"
	code, out := c.RunCLI(t, "lock", "/cron", "--once", scheduled, "--", "true")
	assert.Equal(t, 65, code, out)
	assert.Contains(t, out, "may have started before the cluster was restored")
	assert.Regexp(t, scheduled+` +unfinished +unknown \(restore\)`, c.MustRunCLI(t, "runs", "/cron"))
	c.MustRunCLI(t, "lock", "/cron", "--once", scheduled, "--retry", "--", "true")
}

func (d recordedData) checkClusterState(t *testing.T, c *harness.Cluster) {
	t.Helper()
	assert.Equal(t, "in the snapshot", c.MustRunCLI(t, "get", "/early"))
	assert.Equal(t, "in the log", c.MustRunCLI(t, "get", "/late"))
	assert.Regexp(t, `ci +/builds`, c.MustRunCLI(t, "acl"))
	assert.Contains(t, c.MustRunCLI(t, "passwords"), d.Password)
	c.MustRunCLI(t, "lock", "/migration", "--once", "v1", "--", "false") // skipped because it already ran
	code, out := c.RunCLI(t, "lock", "/leased", "--try", "--", "true")
	assert.Equal(t, 75, code, out)
	grant, err := c.NewClient(t).Acquire(t.Context(), "/new")
	require.NoError(t, err)
	assert.Greater(t, grant.Token(), d.Token)
}
