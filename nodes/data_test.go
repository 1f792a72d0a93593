//go:build unix

package nodes_test

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"flag"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/disk"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/nodestest"
)

// testdata/data holds the data directories of a small cluster for each supported format. Before
// releasing a format change, generate an archive for the new format:
//
//	go test ./nodes -run TestDataDirsOfEveryFormatLoad -write-data testdata/data/12.tar.gz
var writeDataFlag = flag.String("write-data", "", "write the data directories of a new cluster to this file")

func TestDataDirsOfEveryFormatLoad(t *testing.T) {
	if *writeDataFlag != "" {
		dir := t.TempDir()
		withClusterOnDataDirs(t, dir, writeSampleData)
		require.NoError(t, writeTarball(*writeDataFlag, dir))
	}
	all, err := filepath.Glob("testdata/data/*.tar.gz")
	require.NoError(t, err)
	require.NotEmpty(t, all)
	for _, archive := range all {
		t.Run(filepath.Base(archive), func(t *testing.T) {
			dir := t.TempDir()
			require.NoError(t, extractTarball(archive, dir))
			withClusterOnDataDirs(t, dir, assertSampleData)
			withClusterOnDataDirs(t, dir, assertSampleData) // data rewritten by this version must be readable, too
		})
	}
}

// withClusterOnDataDirs runs f with a cluster that uses the data directories n1, n2 and n3 in dir.
func withClusterOnDataDirs(t *testing.T, dir string, f func(t *testing.T, c *nodestest.Cluster)) {
	t.Helper()
	var open []*disk.Directory
	c := nodestest.Start(t, nodestest.Config{NewStores: func(name string) raftwire.Stores {
		cfg := disk.DefaultConfig()
		cfg.Directory, cfg.SegmentSize, cfg.MinFreeBytes = filepath.Join(dir, name), 64<<10, 0
		cfg.Identity = disk.Identity{Cluster: nodestest.DefaultClusterName, Node: name}
		d, err := disk.Open(cfg, slog.New(slog.DiscardHandler))
		require.NoError(t, err)
		open = append(open, d)
		return d.RaftStores()
	}})
	f(t, c)
	for _, name := range c.Names() {
		c.Shutdown(name)
	}
	for _, d := range open {
		require.NoError(t, d.Close())
	}
}

// writeSampleData writes the locks and the value that assertSampleData checks, both before and after a
// snapshot.
func writeSampleData(t *testing.T, c *nodestest.Cluster) {
	t.Helper()
	g := newRawClient(t, c, "holder", c.AwaitLeader())
	for _, path := range []string{"/a", "/b", "/held"} {
		g.acquire(path)
	}
	g.opsStream.MustCall(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_SetValue{SetValue: &lockstepv1.SetValue{
		Header: g.nextHeader(), Path: "/config", Data: []byte("precious"),
	}}})
	for _, name := range c.Names() {
		require.NoError(t, c.Node(name).Snapshot(t.Context()))
	}
	g.acquire("/behind the snapshot")
}

func assertSampleData(t *testing.T, c *nodestest.Cluster) {
	t.Helper()
	network, _ := c.NewClientHost("operator")
	caller := nodestest.NewRawClient(t, c.Connect(network, c.AwaitLeader()))
	listed := caller.MustCall(&lockstepv1.ClientFrame{
		Body: &lockstepv1.ClientFrame_ListLocks{ListLocks: &lockstepv1.ListLocks{Prefix: "/"}},
	}).GetLockList()
	tokens := make(map[string]uint64)
	value := ""
	for _, l := range listed.GetLocks() {
		for _, holder := range l.GetHolders() {
			tokens[l.GetPath()] = holder.GetToken()
		}
		value += string(l.GetValue().GetData())
	}
	assert.Equal(t, map[string]uint64{"/a": 1, "/b": 2, "/held": 3, "/behind the snapshot": 5}, tokens)
	assert.Equal(t, "precious", value)
	id := c.Node("n1").Status().GetClusterId()
	assert.Len(t, id, 32)
	c.Await("the disks of all members are known", func() bool {
		for _, m := range c.Node(c.AwaitLeader()).Members() {
			if m.DiskID == "" || !m.IsVoter {
				return false
			}
		}
		return true
	})
	for _, name := range c.Names() {
		assert.Equal(t, id, c.Node(name).Status().GetClusterId())
	}
}

func writeTarball(archive, dir string) error {
	file, err := os.Create(archive)
	if err != nil {
		return err
	}
	zipped := gzip.NewWriter(file)
	w := tar.NewWriter(zipped)
	return errors.Join(w.AddFS(os.DirFS(dir)), w.Close(), zipped.Close(), file.Close())
}

func extractTarball(archive, dir string) error {
	file, err := os.Open(archive)
	if err != nil {
		return err
	}
	defer file.Close()
	zipped, err := gzip.NewReader(file)
	if err != nil {
		return err
	}
	for r := tar.NewReader(zipped); ; {
		head, err := r.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		path := filepath.Join(dir, filepath.FromSlash(head.Name))
		if head.FileInfo().IsDir() {
			if err := os.MkdirAll(path, 0o700); err != nil {
				return err
			}
			continue
		}
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
		data, err := io.ReadAll(r)
		if err != nil {
			return err
		}
		if err := os.WriteFile(path, data, 0o600); err != nil {
			return err
		}
	}
}
