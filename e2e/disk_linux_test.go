package e2e

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/e2e/harness"
)

// When its disk fills up, a node must halt with an actionable error instead of acknowledging writes
// that it cannot store. It recovers once space is freed.
func TestFullDiskHaltsTheNode(t *testing.T) {
	t.Parallel()
	var small string
	c := harness.StartCluster(t, harness.Options{
		ServeArgs: []string{"--disk-segment-size", "64KiB", "--disk-min-free", "256KiB"},
		BeforeStart: func(c *harness.Cluster) {
			small = mountSmallDisk(t, c.Nodes[0], filepath.Join(c.DataDir, "n1", "data"))
		},
	})
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cl := c.NewClient(t)
	session, err := cl.NewSession(ctx, client.WithTTL(time.Minute))
	require.NoError(t, err)
	lock := session.Lock("/e2e/disk")
	cycle := func() {
		g, err := lock.Acquire(ctx)
		require.NoError(t, err)
		require.NoError(t, g.Release(ctx))
	}
	cycle()
	filler := fillDisk(t, small)

	n1 := c.Nodes[0]
	for !n1.Process.Exited() {
		cycle() // the other nodes continue
	}
	assert.Equal(t, 73, n1.Process.Wait(t), n1.Process.Output())
	assert.Contains(t, n1.Process.Output(), "free some disk space, then restart the node")
	cycle()

	n1.Start(t)
	assert.Equal(t, 73, n1.Process.Wait(t), "the node does not start on a full disk")
	require.NoError(t, os.Remove(filler))
	n1.Start(t)
	c.WaitCaughtUp(t, n1)
	cycle()
}

// An idle node survives a full disk, because its log has allocated a segment in advance.
func TestStatusWarnsOfAFullDisk(t *testing.T) {
	t.Parallel()
	var small string
	c := harness.StartCluster(t, harness.Options{
		NodeCount: 1,
		ServeArgs: []string{"--disk-segment-size", "64KiB", "--disk-min-free", "256KiB"},
		BeforeStart: func(c *harness.Cluster) {
			small = mountSmallDisk(t, c.Nodes[0], filepath.Join(c.DataDir, "n1", "data"))
		},
	})
	fillDisk(t, small)
	harness.Eventually(t, "the status to report the disk", func() bool {
		code, out := c.RunCLI(t, "status")
		return code == 69 && containsAll(out, "Error: the disk on n1 is full")
	})
}

func TestIdleNodeHaltsWithoutItsDataDirectory(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{NodeCount: 1})
	n, data := c.Nodes[0], c.FileLayout().NodeDataDir("n1")
	require.NoError(t, os.Rename(data, data+".moved"))
	assert.Equal(t, 74, n.Process.Wait(t), n.Process.Output())
	code, out := c.RunCLI(t, "status", "--timeout", "1s")
	assert.Equal(t, 69, code)
	assert.Contains(t, out, "DOWN: no node is responding")

	require.NoError(t, os.Rename(data+".moved", data))
	n.Start(t)
	c.WaitCaughtUp(t, n)
}

func fillDisk(t *testing.T, dir string) (file string) {
	t.Helper()
	f, err := os.Create(filepath.Join(dir, "filler"))
	require.NoError(t, err)
	defer f.Close()
	for err == nil {
		_, err = f.Write(make([]byte, 4096))
	}
	require.True(t, errors.Is(err, syscall.ENOSPC), "%v", err)
	return f.Name()
}
