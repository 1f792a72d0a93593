//go:build unix

package disk

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/stretchr/testify/require"

	"lockstep/nodes/disk/stores"
)

var testIdentity = Identity{Cluster: "c1", Node: "n1", Epoch: 3}

func discardLogger() *slog.Logger { return slog.New(slog.DiscardHandler) }

func testConfig(t *testing.T) Config {
	t.Helper()
	return testConfigForDir(filepath.Join(t.TempDir(), "data"))
}

func testConfigForDir(directory string) Config {
	cfg := DefaultConfig()
	cfg.Directory, cfg.Identity = directory, testIdentity
	cfg.MinFreeBytes, cfg.SegmentSize = 0, minSegmentSize
	return cfg
}

func mustOpen(t *testing.T, cfg Config) *Directory {
	t.Helper()
	d, err := Open(cfg, discardLogger())
	require.NoError(t, err)
	return d
}

// requireOpenFails asserts that Open fails with the given error, and that the message contains the
// given substrings.
func requireOpenFails(t *testing.T, cfg Config, want error, wantMessage ...string) {
	t.Helper()
	_, err := Open(cfg, discardLogger())
	require.ErrorIs(t, err, want)
	for _, word := range wantMessage {
		require.ErrorContains(t, err, word)
	}
}

func TestReopenDirectory(t *testing.T) {
	cfg := testConfig(t)
	for range 2 {
		d := mustOpen(t, cfg)
		require.Equal(t, testIdentity, d.Identity())
		require.NoError(t, d.Close())
	}
	cfg.Identity.Epoch = 0
	requireOpenFails(t, cfg, ErrCorrupt, identityFile, "no snapshot of that epoch")
	d := mustOpen(t, testConfigForDir(cfg.Directory))
	sink, err := d.RaftStores().Snapshots.Create(raft.SnapshotVersionMax, 1, 1, raft.Configuration{}, 1, nil)
	require.NoError(t, err)
	require.NoError(t, errors.Join(sink.Close(), d.Close()))
	d = mustOpen(t, cfg)
	require.EqualValues(t, 3, d.Identity().Epoch, "epoch 0 takes the directory's")
	require.NoError(t, d.Close())
}

func TestNewDirectoryDefaultsToFirstEpoch(t *testing.T) {
	cfg := testConfig(t)
	cfg.Identity.Epoch = 0
	d := mustOpen(t, cfg)
	require.EqualValues(t, 1, d.Identity().Epoch)
	require.NoError(t, d.Close())
}

func TestForeignDirectoryIsRejected(t *testing.T) {
	cfg := testConfig(t)
	require.NoError(t, mustOpen(t, cfg).Close())
	for name, change := range map[string]func(*Identity){
		"cluster": func(i *Identity) { i.Cluster = "other" },
		"node":    func(i *Identity) { i.Node = "other" },
		"epoch":   func(i *Identity) { i.Epoch = 77 },
	} {
		t.Run(name, func(t *testing.T) {
			foreign := cfg
			change(&foreign.Identity)
			requireOpenFails(t, foreign, ErrIdentityMismatch, cfg.Directory, `cluster "c1", node "n1", epoch 3`, "check")
			_, err := Open(foreign, discardLogger())
			require.NotContains(t, err.Error(), "remove", "the directory may have the only data of another node")
		})
	}
}

func TestSecondProcessIsRejected(t *testing.T) {
	cfg := testConfig(t)
	d := mustOpen(t, cfg)
	requireOpenFails(t, cfg, ErrLocked, cfg.Directory)
	require.NoError(t, d.Close())
	require.NoError(t, mustOpen(t, cfg).Close())
}

func TestCorruptIdentityFileIsRejected(t *testing.T) {
	for name, content := range map[string]string{
		"empty":         "",
		"no JSON":       "node=n1",
		"unknown field": `{"format":11,"cluster":"c1","node":"n1","epoch":3,"color":"red"}`,
		"no format":     `{"cluster":"c1","node":"n1","epoch":3}`,
		"incomplete":    `{"format":11,"cluster":"c1","node":"n1"}`,
		"huge":          string(bytes.Repeat([]byte(" "), maxIdentityFileSize+1)),
	} {
		t.Run(name, func(t *testing.T) {
			cfg := testConfig(t)
			require.NoError(t, mustOpen(t, cfg).Close())
			require.NoError(t, os.WriteFile(filepath.Join(cfg.Directory, identityFile), []byte(content), 0o600))
			requireOpenFails(t, cfg, ErrCorrupt, identityFile)
		})
	}
	t.Run("lost beside data", func(t *testing.T) {
		cfg := testConfig(t)
		require.NoError(t, mustOpen(t, cfg).Close())
		require.NoError(t, os.Remove(filepath.Join(cfg.Directory, identityFile)))
		requireOpenFails(t, cfg, ErrCorrupt, "identity.json is missing")
	})
}

func TestUnsupportedFormatVersionsAreRejected(t *testing.T) {
	for message, content := range map[string]string{
		"has format 7":  `{"format":7,"cluster":"c1","node":"n1","retired":3}`,
		"has format 12": `{"format":12,"cluster":"c1","node":"n1","color":"red"}`,
	} {
		cfg := testConfig(t)
		require.NoError(t, mustOpen(t, cfg).Close())
		require.NoError(t, os.WriteFile(filepath.Join(cfg.Directory, identityFile), []byte(content), 0o600))
		requireOpenFails(t, cfg, ErrUnsupportedFormat, message)
	}
}

func TestReadIdentity(t *testing.T) {
	cfg := testConfig(t)
	_, err := ReadIdentity(cfg.Directory)
	require.ErrorIs(t, err, fs.ErrNotExist)
	require.NoError(t, mustOpen(t, cfg).Close())
	identity, err := ReadIdentity(cfg.Directory)
	require.NoError(t, err)
	require.Equal(t, testIdentity, identity)
}

func TestTooLittleSpaceIsRejected(t *testing.T) {
	cfg := testConfig(t)
	cfg.MinFreeBytes = 1 << 62
	requireOpenFails(t, cfg, ErrNoSpace, cfg.Directory, "free some space")
}

func TestInvalidConfigIsRejected(t *testing.T) {
	for name, change := range map[string]func(*Config){
		"no directory":  func(c *Config) { c.Directory = "" },
		"no cluster":    func(c *Config) { c.Identity.Cluster = "" },
		"no node":       func(c *Config) { c.Identity.Node = "" },
		"tiny segment":  func(c *Config) { c.SegmentSize = 1 },
		"giant segment": func(c *Config) { c.SegmentSize = 2 << 30 },
	} {
		t.Run(name, func(t *testing.T) {
			cfg := testConfig(t)
			change(&cfg)
			_, err := Open(cfg, discardLogger())
			require.ErrorContains(t, err, "disk: ")
		})
	}
	require.Error(t, DefaultConfig().Validate())
}

func TestLogAndVotesSurviveReopen(t *testing.T) {
	cfg := testConfig(t)
	d := mustOpen(t, cfg)
	// These entries fill more than one segment.
	for index := uint64(1); index <= 100; index++ {
		e := &raft.Log{Index: index, Term: 1, Data: bytes.Repeat([]byte{byte(index)}, 2000)}
		require.NoError(t, d.RaftStores().Log.StoreLog(e))
	}
	require.NoError(t, d.RaftStores().Stable.Set([]byte("vote"), []byte("n2 in 7")))
	require.NoError(t, d.Close())
	d = mustOpen(t, cfg)
	defer d.Close()
	for index := uint64(1); index <= 100; index++ {
		var e raft.Log
		require.NoError(t, d.RaftStores().Log.GetLog(index, &e))
		require.Equal(t, bytes.Repeat([]byte{byte(index)}, 2000), e.Data)
	}
	vote, err := d.RaftStores().Stable.Get([]byte("vote"))
	require.NoError(t, err)
	require.Equal(t, "n2 in 7", string(vote))
	free, err := d.FreeBytes()
	require.NoError(t, err)
	require.NotZero(t, free)
}

func writeSnapshot(t *testing.T, d *Directory, index uint64, content string) string {
	t.Helper()
	sink := beginSnapshot(t, d, index)
	_, err := io.WriteString(sink, content)
	require.NoError(t, err)
	require.NoError(t, sink.Close())
	return sink.ID()
}

func beginSnapshot(t *testing.T, d *Directory, index uint64) raft.SnapshotSink {
	t.Helper()
	members := raft.Configuration{Servers: []raft.Server{{ID: "n1", Address: "a:1"}}}
	sink, err := d.RaftStores().Snapshots.Create(1, index, 2, members, 1, nil)
	require.NoError(t, err)
	return sink
}

func TestSnapshotSurvivesReopen(t *testing.T) {
	cfg := testConfig(t)
	d := mustOpen(t, cfg)
	id := writeSnapshot(t, d, 10, "the state")
	require.NoError(t, d.Close())
	d = mustOpen(t, cfg)
	defer d.Close()
	meta, source, err := d.RaftStores().Snapshots.Open(id)
	require.NoError(t, err)
	defer source.Close()
	content, err := io.ReadAll(source)
	require.NoError(t, err)
	require.Equal(t, "the state", string(content))
	require.EqualValues(t, len(content), meta.Size)
	require.EqualValues(t, 10, meta.Index)
	require.EqualValues(t, 2, meta.Term)
	require.Equal(t, raft.ServerAddress("a:1"), meta.Configuration.Servers[0].Address)
}

func TestSnapshotRetention(t *testing.T) {
	d := mustOpen(t, testConfig(t))
	defer d.Close()
	for index := uint64(1); index <= 5; index++ {
		writeSnapshot(t, d, index*100, fmt.Sprint(index))
	}
	kept, err := d.RaftStores().Snapshots.List()
	require.NoError(t, err)
	require.Len(t, kept, stores.RetainedSnapshots)
	require.EqualValues(t, 500, kept[0].Index)
	require.EqualValues(t, 400, kept[1].Index)
}

func TestUnfinishedSnapshotIsDeleted(t *testing.T) {
	for name, end := range map[string]func(t *testing.T, sink raft.SnapshotSink){
		"cancelled": func(t *testing.T, sink raft.SnapshotSink) {
			t.Helper()
			require.NoError(t, sink.Cancel())
			require.NoError(t, sink.Close(), "does nothing any more")
		},
		"the process died": func(*testing.T, raft.SnapshotSink) {},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := testConfig(t)
			d := mustOpen(t, cfg)
			sink := beginSnapshot(t, d, 10)
			_, err := io.WriteString(sink, "half of it")
			require.NoError(t, err)
			end(t, sink)
			require.NoError(t, d.Close())
			d = mustOpen(t, cfg)
			defer d.Close()
			kept, err := d.RaftStores().Snapshots.List()
			require.NoError(t, err)
			require.Empty(t, kept)
			files, err := os.ReadDir(filepath.Join(cfg.Directory, snapshotDir))
			require.NoError(t, err)
			require.Empty(t, files)
		})
	}
}

func TestCorruptSnapshotIsRejected(t *testing.T) {
	cfg := testConfig(t)
	d := mustOpen(t, cfg)
	id := writeSnapshot(t, d, 10, "the state")
	path := filepath.Join(cfg.Directory, snapshotDir, id+".snapshot")
	whole, err := os.ReadFile(path)
	require.NoError(t, err)
	require.NoError(t, d.Close())

	rejected := func(t *testing.T, content []byte) {
		t.Helper()
		require.NoError(t, os.WriteFile(path, content, 0o600))
		requireOpenFails(t, cfg, ErrCorrupt, path)
	}
	t.Run("torn anywhere", func(t *testing.T) {
		for length := range whole {
			rejected(t, whole[:length])
		}
	})
	t.Run("any flipped bit", func(t *testing.T) {
		for i := range whole {
			flipped := bytes.Clone(whole)
			flipped[i] ^= 4
			rejected(t, flipped)
		}
	})
	t.Run("under another name", func(t *testing.T) {
		require.NoError(t, os.WriteFile(path, whole, 0o600))
		other := filepath.Join(filepath.Dir(path), "other"+".snapshot")
		require.NoError(t, os.Rename(path, other))
		requireOpenFails(t, cfg, ErrCorrupt, other)
		require.NoError(t, os.Rename(other, path))
		require.NoError(t, mustOpen(t, cfg).Close())
	})
	t.Run("while it is in use", func(t *testing.T) {
		d := mustOpen(t, cfg)
		defer d.Close()
		flipped := bytes.Clone(whole)
		flipped[12] ^= 4
		require.NoError(t, os.WriteFile(path, flipped, 0o600))
		_, _, err := d.RaftStores().Snapshots.Open(id)
		require.ErrorIs(t, err, ErrCorrupt)
	})
	t.Run("a name that leads elsewhere", func(t *testing.T) {
		require.NoError(t, os.WriteFile(path, whole, 0o600))
		d := mustOpen(t, cfg)
		defer d.Close()
		_, _, err := d.RaftStores().Snapshots.Open("../" + identityFile)
		require.Error(t, err)
	})
}

// raft-wal 0.4.0 panics if a call continues after the log was closed. This happens when a node
// stops while Raft is still compacting its log.
func TestCloseLogDuringCalls(t *testing.T) {
	for range 20 {
		d := mustOpen(t, testConfig(t))
		log := d.RaftStores().Log
		require.NoError(t, log.StoreLog(&raft.Log{Index: 1, Term: 1, Data: []byte("x")}))
		var calls sync.WaitGroup
		for _, call := range []func() error{
			func() error { _, err := log.FirstIndex(); return err },
			func() error { _, err := log.LastIndex(); return err },
			func() error { return log.GetLog(1, new(raft.Log)) },
			func() error { return log.DeleteRange(7, 9) },
			func() error { _, err := d.RaftStores().Stable.GetUint64([]byte("term")); return err },
		} {
			calls.Go(func() {
				for open := true; open; {
					open = !errors.Is(call(), wal.ErrClosed)
				}
			})
		}
		require.NoError(t, d.Close())
		calls.Wait()
	}
}
