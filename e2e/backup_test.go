//go:build unix

package e2e

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

// startLockLoad acquires and releases locks until stop is called, recording the highest token. Its clients
// keep running if the whole cluster is lost.
func startLockLoad(t *testing.T, c *harness.Cluster, highest *atomic.Uint64) (stop func()) {
	t.Helper()
	cl := c.NewClient(t)
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	for _, path := range []string{"/load/a", "/load/b", "/load/a", ""} {
		running.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				// One client uses a new path each time, because restored locks remain held for their maximum TTL.
				grant, err := cl.Acquire(ctx, cmp.Or(path, fmt.Sprint("/load/c/", i)))
				if err != nil {
					continue // the cluster is down or the session expired
				}
				for token := uint64(grant.Token()); ; {
					if old := highest.Load(); old >= token || highest.CompareAndSwap(old, token) {
						break
					}
				}
				if err := grant.Release(ctx); err != nil && !errors.Is(err, client.ErrLost) {
					continue
				}
			}
		})
	}
	return func() {
		cancel()
		running.Wait()
	}
}

// Lose all disks under load twice, restoring the same backup each time. New tokens must exceed all
// previously issued tokens.
func TestTokensIncreaseAfterRestoringSameBackupTwice(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "restarts nodes many times")
	c := harness.StartCluster(t, harness.Options{})
	var highest atomic.Uint64
	stop := startLockLoad(t, c, &highest)
	defer stop()
	code, out := c.RunCLI(t, "set", "/config", "precious")
	require.Zero(t, code, out)
	file := filepath.Join(t.TempDir(), "x.backup")
	code, out = c.RunCLI(t, "backup", "save", file)
	require.Zero(t, code, out)
	saved := highest.Load()
	harness.Eventually(t, "the backup to be in the audit log", func() bool {
		h := queryAuditHistory(t, c, "--action", "backup-sent")
		return len(h.Records) == 1 && h.Records[0].Principal != "" && h.Records[0].Host != ""
	})
	id := c.NodeStatus(c.WaitLeader(t)).ClusterID

	for round, restored := range []*harness.Node{c.Nodes[1], c.Nodes[0]} {
		before := highest.Load()
		harness.Eventually(t, "tokens that the backup does not know", func() bool { return highest.Load() > max(saved, before)+20 })
		survivor := c.Nodes[2]
		for _, n := range c.Nodes {
			if n != survivor {
				n.Kill(t)
				c.WipeNodeData(t, n)
			}
		}
		config := filepath.Join(c.DataDir, restored.Name, "node.yaml")
		code, out = harness.RunLockstepd(t, "backup", "restore", file, "--config", config, "--old-cluster-stopped")
		assert.Equal(t, 1, code, out)
		assert.Contains(t, out, "nodes of the old cluster are still running: "+survivor.Name+";")
		survivor.Kill(t)
		c.WipeNodeData(t, survivor)
		before = highest.Load()
		code, out = harness.RunLockstepd(t, "backup", "restore", file, "--config", config)
		require.NotZero(t, code, out)
		assert.Contains(t, out, "add --old-cluster-stopped")
		code, out = harness.RunLockstepd(t, "backup", "restore", file, "--config", config, "--old-cluster-stopped")
		require.Zero(t, code, out)
		restored.Start(t)
		harness.Eventually(t, "the restored node to wait for the others", func() bool {
			s := c.NodeStatus(restored)
			return s != nil && containsAll(s.JoinWaitReason, "start")
		})
		assert.Nil(t, c.Leader(), "one copy is not enough")
		assert.Equal(t, before, highest.Load())
		for _, n := range c.Nodes {
			if n != restored {
				n.Start(t)
			}
		}
		leader := c.WaitLeader(t)
		c.WaitCaughtUp(t, c.Nodes...)
		harness.Eventually(t, "the old clients to get locks again", func() bool { return highest.Load() > before })
		assert.Greater(t, uint64(c.NodeStatus(leader).LastToken), before, "round %d", round)
		next := c.NodeStatus(leader).ClusterID
		assert.NotEqual(t, id, next)
		id = next
		code, out = c.RunCLI(t, "get", "/config")
		require.Zero(t, code, out)
		assert.Equal(t, "precious", out)
		code, out = harness.RunLockstepd(t, "backup", "restore", file, "--config", config)
		assert.Equal(t, 1, code, out)
		assert.Contains(t, out, "not empty")
	}
}

// Enable scheduled backups to a directory that does not initially exist.
func TestScheduledBackupsAreWrittenAndRotated(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "backups")
	c := harness.StartCluster(t, harness.Options{ServeArgs: []string{"--backup-directory", dir, "--backup-every", "1s", "--backup-keep", "2"}})
	code, out := c.RunCLI(t, "status")
	require.Zero(t, code, out)
	assert.Contains(t, out, "n1 cannot write backups to "+dir)
	require.NoError(t, os.Mkdir(dir, 0o700))
	written := func() []string {
		files, err := filepath.Glob(filepath.Join(dir, "dev-n?-*.backup"))
		require.NoError(t, err)
		return files
	}
	harness.Eventually(t, "two backups of each node", func() bool { return len(written()) == 6 })
	code, out = c.RunCLI(t, "acl", "quota", "ci", "--locks", "50")
	require.Zero(t, code, out)
	first := written()
	harness.Eventually(t, "newer backups in place of the first ones", func() bool {
		files := written()
		return len(files) >= 6 && !slices.ContainsFunc(files, func(file string) bool { return slices.Contains(first, file) })
	})
	assert.LessOrEqual(t, len(written()), 9, "a node has one more than it keeps, until it has removed the oldest")
	harness.Eventually(t, "a look at the newest backup before it is removed, too", func() bool {
		files := written()
		code, out = harness.RunLockstepd(t, "backup", "inspect", files[len(files)-1])
		return code == 0 && strings.Contains(out, "Permissions: 0 rules, 1 quota, 0 revocations.")
	})
	code, out = c.RunCLI(t, "status")
	require.Zero(t, code, out)
	assert.Contains(t, out, "Last backup by n1 in "+dir)
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+c.Nodes[0].AdminAddress+"/metrics", nil)
	require.NoError(t, err)
	response, err := http.DefaultClient.Do(request)
	require.NoError(t, err)
	defer response.Body.Close()
	metrics, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	assert.Regexp(t, `\nlockstep_last_backup_timestamp_seconds [1-9]`, string(metrics))
}

func TestRestoreRevertsPasswordRevocations(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "restarts a node")
	c := harness.StartCluster(t, harness.Options{NodeCount: 1, EnableRedis: true})
	run, node, file := newCLIRunner(t, c), c.Nodes[0], filepath.Join(t.TempDir(), "x.backup")
	password := regexp.MustCompile(`lockstep_\w+`).FindString(run(0, "passwords issue ci"))
	require.Equal(t, "+OK", dialRedis(t, node.RedisAddress, nil)("SET job v EX 300"))
	require.Equal(t, ":1", dialRedis(t, node.RedisAddress, nil)("INCR fence"))
	run(0, "backup save "+file)
	require.Equal(t, ":2", dialRedis(t, node.RedisAddress, nil)("INCR fence"))
	run(0, "passwords revoke "+password)
	node.Kill(t)
	c.WipeNodeData(t, node)
	output := c.RestoreBackup(t, node.Name, file, "--keep-leases", "1h")
	assert.Contains(t, output, "revoke them again")
	assert.Contains(t, output, "keep their locks for up to 1h0m0s after")
	node.Start(t)
	c.WaitLeader(t)
	redis := dialRedis(t, node.RedisAddress, nil)
	assert.Equal(t, "+OK", redis("AUTH "+password))
	assert.Regexp(t, `^:3[56]\d\d$`, redis("TTL job"))
	assert.Regexp(t, "^-ERR .*restored.*fencing counter", redis("INCR fence"), "it must not give 2 again")
	assert.Equal(t, []string{":1", "+OK", ":101"}, []string{redis("DEL fence"), redis("SET fence 100"), redis("INCR fence")})
}

func TestDamagedSoleNodeAdvisesRestore(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{NodeCount: 1})
	node, file := c.WaitLeader(t), filepath.Join(t.TempDir(), "x.backup")
	c.MustRunCLI(t, "set", "/kept", "to-be-damaged")
	c.MustRunCLI(t, "set", "/later", "so that the damage is not a torn last write")
	c.MustRunCLI(t, "backup", "save", file)
	node.Kill(t)
	segments, err := filepath.Glob(filepath.Join(c.DataDir, node.Name, "data", "*", "*.wal"))
	require.NoError(t, err)
	require.Len(t, segments, 1)
	data, err := os.ReadFile(segments[0])
	require.NoError(t, err)
	require.Contains(t, string(data[:1<<20]), "to-be-damaged")
	require.NoError(t, os.WriteFile(segments[0], bytes.ReplaceAll(data, []byte("to-be-damaged"), []byte("it-is-damaged")), 0o600))

	for _, command := range []string{"serve", "recover"} {
		code, out := harness.RunLockstepd(t, command, "--config", filepath.Join(c.DataDir, node.Name, "node.yaml"))
		assert.NotZero(t, code, out)
		assert.Contains(t, out, "`lockstepd backup restore`")
		assert.NotContains(t, out, "`lockstepd recover")
	}
	c.WipeNodeData(t, node)
	c.RestoreBackup(t, node.Name, file, "--old-cluster-stopped")
	node.Start(t)
	c.WaitLeader(t)
	assert.Contains(t, c.MustRunCLI(t, "get", "/kept"), "to-be-damaged")
}

func TestNodeWithDataFromBeforeRestoreIsExplained(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "restarts all nodes")
	c := harness.StartCluster(t, harness.Options{})
	file := filepath.Join(t.TempDir(), "x.backup")
	c.MustRunCLI(t, "backup", "save", file)
	apply := []string{"members", "apply"}
	for _, n := range c.Nodes {
		n.Kill(t)
		apply = append(apply, n.Name+"="+n.Address)
	}
	c.WipeNodeData(t, c.Nodes[0])
	c.WipeNodeData(t, c.Nodes[1])
	c.RestoreBackup(t, c.Nodes[0].Name, file, "--old-cluster-stopped")
	for _, n := range c.Nodes {
		n.Start(t)
	}
	c.WaitLeader(t)
	advice := "stop " + c.Nodes[2].Name + ", move the contents of its data directory elsewhere"
	harness.Eventually(t, "the status to explain the old data", func() bool {
		_, out := c.RunCLI(t, "status")
		return containsAll(out, "old data", advice)
	})
	_, out := c.RunCLI(t, "status", "--endpoints", c.Nodes[2].Address) // the client starts in the old epoch
	assert.NotContains(t, out, "advertised address")
	code, out := c.RunCLI(t, apply...)
	assert.NotZero(t, code)
	assert.Contains(t, out, advice)
}
