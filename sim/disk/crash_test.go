package disk

import (
	"bytes"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/stretchr/testify/require"
)

func seeded(t *testing.T, cfg Config, seed uint64) *fixture {
	t.Helper()
	d, err := New(cfg, mono, rand.New(rand.NewPCG(seed, seed)))
	require.NoError(t, err)
	return &fixture{d, t}
}

// Acknowledged entries must survive a crash during a sync. Whether the rest survive depends on the crash kind.
func TestCrashDuringAppend(t *testing.T) {
	for kind, may := range map[Crash][]uint64{
		CrashLoses: {5},
		CrashKeeps: {9},
		CrashTears: {5, 6, 7, 8, 9},
	} {
		t.Run(kind.String(), func(t *testing.T) {
			seen := map[uint64]int{}
			torn := uint64(0)
			for seed := range uint64(60) {
				synctest.Test(t, func(t *testing.T) {
					b := seeded(t, Config{SyncTime: time.Second}, seed)
					b.OnCrash(kind)
					log := b.open().Stores().Log
					require.NoError(t, log.StoreLogs(entries(1, 5)))
					ended := outcome(func() error { return log.StoreLogs(entries(6, 9)) })
					mono.Sleep(500 * time.Millisecond)
					b.Crash()
					require.Equal(t, errEnded, <-ended)
					l := b.open()
					last := lastIndex(t, l)
					require.Contains(t, may, last)
					for index := uint64(1); index <= last; index++ {
						var e raft.Log
						require.NoError(t, l.Stores().Log.GetLog(index, &e))
						require.Equal(t, entry(index).Data, e.Data)
					}
					seen[last]++
					torn += b.Stats().Torn
					b.Crash()
				})
			}
			if kind == CrashTears {
				require.Greater(t, len(seen), 1, "chance decides")
				require.NotZero(t, torn, "some are torn")
			}
		})
	}
}

// A torn write persists a random subset of its sectors.
func TestTornWrite(t *testing.T) {
	b := newFixture(t, Config{})
	b.OnCrash(CrashTears)
	l := b.open()
	files := &files{b.medium, l}
	f, err := files.Create(logDir, "some.file", 8*sector)
	require.NoError(t, err)
	require.NoError(t, f.Sync())
	_, err = f.WriteAt(bytes.Repeat([]byte{7}, 8*sector), 0)
	require.NoError(t, err)
	b.Crash()
	files.life = b.open()
	again, err := files.OpenReader(logDir, "some.file")
	require.NoError(t, err)
	got := make([]byte, 8*sector)
	_, err = again.ReadAt(got, 0)
	require.NoError(t, err)
	kept := bytes.Count(got, []byte{7})
	require.Zero(t, kept%sector)
	require.Positive(t, kept)
	require.Less(t, kept, 8*sector)
	require.EqualValues(t, 1, b.Stats().Torn)
}

// A synced file can still be lost if its directory was not synced.
func TestDirectorySyncPersistsNames(t *testing.T) {
	b := newFixture(t, Config{})
	files := &files{b.medium, b.open()}
	make1 := func(name string) {
		f, err := files.Create(snapshotDir, name, 0)
		require.NoError(t, err)
		require.NoError(t, f.Sync(), "syncs the name, too")
	}
	make1("old")
	make1("replaced")
	require.NoError(t, files.Rename(snapshotDir, "old", "replaced"))
	b.Crash()
	files.life = b.open()
	names, err := files.ListDir(snapshotDir)
	require.NoError(t, err)
	require.Equal(t, []string{"old", "replaced"}, names, "the renaming was not synced")
	require.NoError(t, files.Rename(snapshotDir, "old", "replaced"))
	require.NoError(t, files.SyncDir(snapshotDir))
	b.Crash()
	files.life = b.open()
	names, err = files.ListDir(snapshotDir)
	require.NoError(t, err)
	require.Equal(t, []string{"replaced"}, names)
}

// Linux marks pages clean after a failed sync, so a later sync does not persist them.
func TestSyncDoesNotRepairFailedSync(t *testing.T) {
	lost := 0
	for seed := range uint64(20) {
		b := seeded(t, Config{}, seed)
		files := &files{b.medium, b.open()}
		f, err := files.Create(logDir, "some.file", 0)
		require.NoError(t, err)
		require.NoError(t, f.Sync())
		_, err = f.WriteAt([]byte("bytes"), 0)
		require.NoError(t, err)
		b.FailSyncs()
		require.ErrorIs(t, f.Sync(), ErrSync)
		b.Restore()
		require.NoError(t, f.Sync())
		b.Crash()
		files.life = b.open()
		again, err := files.OpenReader(logDir, "some.file")
		require.NoError(t, err)
		got := make([]byte, 5)
		again.ReadAt(got, 0) //nolint:errcheck // it may be shorter
		if string(got) != "bytes" {
			lost++
		}
	}
	require.NotZero(t, lost)
}

// A process is killed during an append. Its successor reads and acknowledges the entries, and then
// loses power. Without our wrapper, raft-wal loses these entries.
func TestOpenSyncsWALAfterCrash(t *testing.T) {
	for name, c := range map[string]struct {
		// fault is injected before the append in which the process is killed.
		fault func(b *fixture)
		open  func(t *testing.T, b *fixture) raft.LogStore
		want  uint64
	}{
		"ours":                 {func(*fixture) {}, openOurs, 9},
		"ours, a sync failed":  {(*fixture).FailSyncs, openOurs, 9},
		"plain":                {func(*fixture) {}, openPlain, 5},
		"plain, a sync failed": {(*fixture).FailSyncs, openPlain, 5},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := seeded(t, Config{SyncTime: time.Second}, 3)
				log := c.open(t, b)
				require.NoError(t, log.StoreLogs(entries(1, 5)))
				c.fault(b)
				outcome(func() error { return log.StoreLogs(entries(6, 9)) })
				mono.Sleep(500 * time.Millisecond)
				if b.device.failing {
					mono.Sleep(time.Second)
				}
				b.Restore()
				b.OnCrash(CrashKeeps)
				b.Crash()

				log = c.open(t, b)
				last, err := log.LastIndex()
				require.NoError(t, err)
				require.EqualValues(t, 9, last, "the entries are reported to Raft as stored")
				b.OnCrash(CrashLoses)
				b.Crash()

				log = c.open(t, b)
				last, err = log.LastIndex()
				require.NoError(t, err)
				require.Equal(t, c.want, last)
				b.Crash()
			})
		})
	}
}

func openOurs(t *testing.T, b *fixture) raft.LogStore {
	t.Helper()
	return b.open().Stores().Log
}

// openPlain opens raft-wal without the nodes/disk/stores wrapper.
func openPlain(t *testing.T, b *fixture) raft.LogStore {
	t.Helper()
	m := b.medium
	l := &Life{disk: b.Disk, ended: make(chan struct{})}
	b.life = l
	w, err := wal.Open(logDir,
		wal.WithSegmentSize(b.device.cfg.SegmentSize),
		wal.WithSegmentFiler(segment.NewFiler(logDir, &files{m, l})),
		wal.WithMetaStore(&metaStore{medium: m, life: l}))
	require.NoError(t, err)
	l.inner.close = w.Close
	return &logWrapper{l, w}
}

// Without our wrapper, raft-wal loses the tail of the log if entries are deleted right after a segment fills up.
func TestDeletionWaitsForNextSegment(t *testing.T) {
	for name, c := range map[string]struct {
		open func(t *testing.T, b *fixture) raft.LogStore
		fine bool
	}{"ours": {openOurs, true}, "plain": {openPlain, false}} {
		t.Run(name, func(t *testing.T) {
			broken := 0
			for range 200 {
				b := newFixture(t, Config{SegmentSize: 4 << 10})
				log := c.open(t, b)
				require.NoError(t, log.StoreLogs(entries(1, 40)))
				err := log.DeleteRange(35, 40)
				if err == nil {
					err = log.StoreLogs(entries(35, 36))
				}
				last, _ := log.LastIndex()
				if err != nil || last != 36 {
					broken++
				}
				b.Crash()
			}
			if c.fine {
				require.Zero(t, broken)
			} else {
				require.NotZero(t, broken)
			}
		})
	}
}

func TestPauseBlocksCalls(t *testing.T) {
	onDisk(t, Config{SyncTime: time.Second}, func(t *testing.T, b *fixture) {
		var gate atomic.Pointer[chan struct{}]
		open, paused := make(chan struct{}), make(chan struct{})
		close(open)
		gate.Store(&open)
		l, err := b.Open(Process{Pass: func() { <-*gate.Load() }})
		require.NoError(t, err)
		ended := outcome(func() error { return l.Stores().Log.StoreLogs(entries(1, 3)) })
		mono.Sleep(500 * time.Millisecond)
		gate.Store(&paused)
		mono.Sleep(time.Hour)
		require.Empty(t, ended, "the write is done, but the process does not hear of it")
		close(paused)
		require.NoError(t, <-ended)
	})
}

func TestKillDuringOpen(t *testing.T) {
	onDisk(t, Config{SyncTime: time.Second}, func(t *testing.T, b *fixture) {
		ended := outcome(func() error { _, err := b.Open(Process{}); return err })
		mono.Sleep(500 * time.Millisecond)
		b.Crash()
		require.Equal(t, errEnded, <-ended)
		b.open()
	})
}
