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
		Serve: []string{"--disk-segment-size", "64KiB", "--disk-min-free", "256KiB"},
		Before: func(c *harness.Cluster) {
			small = smallDisk(t, c.Nodes[0], filepath.Join(c.Data, "n1", "data"))
		},
	})
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cl := c.Client(t)
	session, err := cl.NewSession(ctx, client.WithTTL(time.Minute))
	require.NoError(t, err)
	lock := session.Lock("/e2e/disk")
	pair := func() {
		g, err := lock.Acquire(ctx)
		require.NoError(t, err)
		require.NoError(t, g.Release(ctx))
	}
	pair()
	filler := fill(t, small)

	n1 := c.Nodes[0]
	for !n1.Process.Ended() {
		pair() // the other nodes continue
	}
	assert.Equal(t, 73, n1.Process.Wait(t), n1.Process.Output())
	assert.Contains(t, n1.Process.Output(), "free some disk space, then restart the node")
	pair()

	n1.Start(t)
	assert.Equal(t, 73, n1.Process.Wait(t), "the node does not start on a full disk")
	require.NoError(t, os.Remove(filler))
	n1.Start(t)
	c.WaitServing(t, n1)
	pair()
}

// An idle node survives a full disk, because its log has allocated a segment in advance.
func TestStatusWarnsOfAFullDisk(t *testing.T) {
	t.Parallel()
	var small string
	c := harness.StartCluster(t, harness.Options{
		Nodes: 1,
		Serve: []string{"--disk-segment-size", "64KiB", "--disk-min-free", "256KiB"},
		Before: func(c *harness.Cluster) {
			small = smallDisk(t, c.Nodes[0], filepath.Join(c.Data, "n1", "data"))
		},
	})
	fill(t, small)
	harness.Eventually(t, "the status to report the disk", func() bool {
		code, out := c.Run(t, "status")
		return code == 69 && contains(out, "Error: the disk on n1 is full")
	})
}

func TestIdleNodeHaltsWithoutItsDataDirectory(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Nodes: 1})
	n, data := c.Nodes[0], c.Layout().NodeDataDir("n1")
	require.NoError(t, os.Rename(data, data+".moved"))
	assert.Equal(t, 74, n.Process.Wait(t), n.Process.Output())
	code, out := c.Run(t, "status", "--timeout", "1s")
	assert.Equal(t, 69, code)
	assert.Contains(t, out, "DOWN: no node is responding")

	require.NoError(t, os.Rename(data+".moved", data))
	n.Start(t)
	c.WaitServing(t, n)
}

// fill consumes all free space on a disk.
func fill(t *testing.T, dir string) (file string) {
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
