//go:build unix

package e2e

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/cache"
	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

// Caches must detect a restore, even though it changes values without emitting events and moves the
// log position backward.
func TestRestoreResetsCachesAndGetFollow(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "restores a backup")
	c, file := harness.StartCluster(t, harness.Options{NodeCount: 1}), filepath.Join(t.TempDir(), "x.backup")
	run, node := newCLIRunner(t, c), c.Nodes[0]
	run(0, "set /config saved")
	run(0, "backup save "+file)
	run(0, "set /config lost")
	follower := harness.StartProcess(t, harness.Command{
		Path: harness.BinaryPath(t, "lockstep"), Args: []string{"get", "/config", "--follow", "--data", c.DataDir},
	})
	follower.WaitLineWithPrefix(t, "lost")
	var caches []*cache.Cache
	for _, reader := range []*client.Client{c.NewClient(t), c.NewClient(t, client.WithNearestReads())} {
		k := cache.New(reader, "/config", cache.MaxStaleness(time.Hour))
		defer k.Close()
		caches = append(caches, k)
	}
	allHave := func(want string) {
		for _, k := range caches {
			require.NoError(t, k.Sync(t.Context()))
			value, err := k.Value(t.Context(), "/config")
			require.NoError(t, err)
			require.Equal(t, want, string(value.Data))
		}
	}
	allHave("lost")

	node.Kill(t)
	c.WipeNodeData(t, node)
	c.RestoreBackup(t, node.Name, file)
	node.Start(t)
	follower.WaitLineWithPrefix(t, "saved")
	allHave("saved")
	run(0, "set /config new")
	allHave("new")
	require.Contains(t, follower.Output(), "the cluster was restored")
}
