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

func newSeededFixture(t *testing.T, cfg Config, seed uint64) *diskFixture {
	t.Helper()
	d, err := New(cfg, realClock, rand.New(rand.NewPCG(seed, seed)))
	require.NoError(t, err)
	return &diskFixture{d, t}
}

// Acknowledged entries must survive a crash during a sync. Whether the rest survive depends on the crash kind.
func TestCrashDuringAppend(t *testing.T) {
	for kind, allowed := range map[CrashKind][]uint64{
		CrashLosesWrites: {5},
		CrashKeepsWrites: {9},
		CrashTearsWrites: {5, 6, 7, 8, 9},
	} {
		t.Run(kind.String(), func(t *testing.T) {
			seen := map[uint64]int{}
			torn := uint64(0)
			for seed := range uint64(60) {
				synctest.Test(t, func(t *testing.T) {
					b := newSeededFixture(t, Config{SyncTime: time.Second}, seed)
					b.SetCrashKind(kind)
					log := b.open().Stores().Log
					require.NoError(t, log.StoreLogs(newLogEntries(1, 5)))
					errCh := runAsync(func() error { return log.StoreLogs(newLogEntries(6, 9)) })
					realClock.Sleep(500 * time.Millisecond)
					b.Crash()
					require.Equal(t, errProcessExited, <-errCh)
					h := b.open()
					last := lastIndex(t, h)
					require.Contains(t, allowed, last)
					for index := uint64(1); index <= last; index++ {
						var e raft.Log
						require.NoError(t, h.Stores().Log.GetLog(index, &e))
						require.Equal(t, newLogEntry(index).Data, e.Data)
					}
					seen[last]++
					torn += b.Stats().TornWrites
					b.Crash()
				})
			}
			if kind == CrashTearsWrites {
				require.Greater(t, len(seen), 1, "chance decides")
				require.NotZero(t, torn, "some are torn")
			}
		})
	}
}

// A torn write persists a random subset of its sectors.
func TestTornWrite(t *testing.T) {
	b := newFixture(t, Config{})
	b.SetCrashKind(CrashTearsWrites)
	h := b.open()
	files := &fileSystem{b.storage, h}
	f, err := files.Create(logDir, "some.file", 8*sectorSize)
	require.NoError(t, err)
	require.NoError(t, f.Sync())
	_, err = f.WriteAt(bytes.Repeat([]byte{7}, 8*sectorSize), 0)
	require.NoError(t, err)
	b.Crash()
	files.handle = b.open()
	reopened, err := files.OpenReader(logDir, "some.file")
	require.NoError(t, err)
	got := make([]byte, 8*sectorSize)
	_, err = reopened.ReadAt(got, 0)
	require.NoError(t, err)
	kept := bytes.Count(got, []byte{7})
	require.Zero(t, kept%sectorSize)
	require.Positive(t, kept)
	require.Less(t, kept, 8*sectorSize)
	require.EqualValues(t, 1, b.Stats().TornWrites)
}

// A synced file can still be lost if its directory was not synced.
func TestDirectorySyncPersistsNames(t *testing.T) {
	b := newFixture(t, Config{})
	files := &fileSystem{b.storage, b.open()}
	create := func(name string) {
		f, err := files.Create(snapshotDir, name, 0)
		require.NoError(t, err)
		require.NoError(t, f.Sync(), "syncs the name, too")
	}
	create("old")
	create("replaced")
	require.NoError(t, files.Rename(snapshotDir, "old", "replaced"))
	b.Crash()
	files.handle = b.open()
	names, err := files.ListDir(snapshotDir)
	require.NoError(t, err)
	require.Equal(t, []string{"old", "replaced"}, names, "the renaming was not synced")
	require.NoError(t, files.Rename(snapshotDir, "old", "replaced"))
	require.NoError(t, files.SyncDir(snapshotDir))
	b.Crash()
	files.handle = b.open()
	names, err = files.ListDir(snapshotDir)
	require.NoError(t, err)
	require.Equal(t, []string{"replaced"}, names)
}

// Linux marks pages clean after a failed sync, so a later sync does not persist them.
func TestSyncDoesNotRepairFailedSync(t *testing.T) {
	lost := 0
	for seed := range uint64(20) {
		b := newSeededFixture(t, Config{}, seed)
		files := &fileSystem{b.storage, b.open()}
		f, err := files.Create(logDir, "some.file", 0)
		require.NoError(t, err)
		require.NoError(t, f.Sync())
		_, err = f.WriteAt([]byte("bytes"), 0)
		require.NoError(t, err)
		b.FailSyncs()
		require.ErrorIs(t, f.Sync(), ErrSync)
		b.ClearFaults()
		require.NoError(t, f.Sync())
		b.Crash()
		files.handle = b.open()
		reopened, err := files.OpenReader(logDir, "some.file")
		require.NoError(t, err)
		got := make([]byte, 5)
		reopened.ReadAt(got, 0) //nolint:errcheck // it may be shorter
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
		fault func(b *diskFixture)
		open  func(t *testing.T, b *diskFixture) raft.LogStore
		want  uint64
	}{
		"ours":                 {func(*diskFixture) {}, openWrappedWAL, 9},
		"ours, a sync failed":  {(*diskFixture).FailSyncs, openWrappedWAL, 9},
		"plain":                {func(*diskFixture) {}, openUnwrappedWAL, 5},
		"plain, a sync failed": {(*diskFixture).FailSyncs, openUnwrappedWAL, 5},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newSeededFixture(t, Config{SyncTime: time.Second}, 3)
				log := c.open(t, b)
				require.NoError(t, log.StoreLogs(newLogEntries(1, 5)))
				c.fault(b)
				runAsync(func() error { return log.StoreLogs(newLogEntries(6, 9)) })
				realClock.Sleep(500 * time.Millisecond)
				if b.device.shouldFailSyncs {
					realClock.Sleep(time.Second)
				}
				b.ClearFaults()
				b.SetCrashKind(CrashKeepsWrites)
				b.Crash()

				log = c.open(t, b)
				last, err := log.LastIndex()
				require.NoError(t, err)
				require.EqualValues(t, 9, last, "the entries are reported to Raft as stored")
				b.SetCrashKind(CrashLosesWrites)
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

func openWrappedWAL(t *testing.T, b *diskFixture) raft.LogStore {
	t.Helper()
	return b.open().Stores().Log
}

func openUnwrappedWAL(t *testing.T, b *diskFixture) raft.LogStore {
	t.Helper()
	m := b.storage
	h := &ProcessHandle{disk: b.Disk, exitedCh: make(chan struct{})}
	b.openHandle = h
	w, err := wal.Open(logDir,
		wal.WithSegmentSize(b.device.cfg.SegmentSize),
		wal.WithSegmentFiler(segment.NewFiler(logDir, &fileSystem{m, h})),
		wal.WithMetaStore(&metaStore{fileStorage: m, handle: h}))
	require.NoError(t, err)
	h.stores.closeFunc = w.Close
	return &logStoreWrapper{h, w}
}

// Without our wrapper, raft-wal loses the tail of the log if entries are deleted right after a segment fills up.
func TestDeletionWaitsForNextSegment(t *testing.T) {
	for name, c := range map[string]struct {
		open       func(t *testing.T, b *diskFixture) raft.LogStore
		wantIntact bool
	}{"ours": {openWrappedWAL, true}, "plain": {openUnwrappedWAL, false}} {
		t.Run(name, func(t *testing.T) {
			broken := 0
			for range 200 {
				b := newFixture(t, Config{SegmentSize: 4 << 10})
				log := c.open(t, b)
				require.NoError(t, log.StoreLogs(newLogEntries(1, 40)))
				err := log.DeleteRange(35, 40)
				if err == nil {
					err = log.StoreLogs(newLogEntries(35, 36))
				}
				last, _ := log.LastIndex()
				if err != nil || last != 36 {
					broken++
				}
				b.Crash()
			}
			if c.wantIntact {
				require.Zero(t, broken)
			} else {
				require.NotZero(t, broken)
			}
		})
	}
}

func TestPauseBlocksCalls(t *testing.T) {
	runWithDisk(t, Config{SyncTime: time.Second}, func(t *testing.T, b *diskFixture) {
		var gate atomic.Pointer[chan struct{}]
		open, paused := make(chan struct{}), make(chan struct{})
		close(open)
		gate.Store(&open)
		h, err := b.Open(ProcessHooks{WaitWhilePaused: func() { <-*gate.Load() }})
		require.NoError(t, err)
		errCh := runAsync(func() error { return h.Stores().Log.StoreLogs(newLogEntries(1, 3)) })
		realClock.Sleep(500 * time.Millisecond)
		gate.Store(&paused)
		realClock.Sleep(time.Hour)
		require.Empty(t, errCh, "the write is done, but the process does not hear of it")
		close(paused)
		require.NoError(t, <-errCh)
	})
}

func TestKillDuringOpen(t *testing.T) {
	runWithDisk(t, Config{SyncTime: time.Second}, func(t *testing.T, b *diskFixture) {
		errCh := runAsync(func() error { _, err := b.Open(ProcessHooks{}); return err })
		realClock.Sleep(500 * time.Millisecond)
		b.Crash()
		require.Equal(t, errProcessExited, <-errCh)
		b.open()
	})
}
