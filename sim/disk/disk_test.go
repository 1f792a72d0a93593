package disk

import (
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"lockstep/nodes/disk/stores"
)

// realClock is the system clock, which synctest virtualizes.
var realClock = clockwork.NewRealClock()

type diskFixture struct {
	*Disk
	t *testing.T
}

func newFixture(t *testing.T, cfg Config) *diskFixture {
	t.Helper()
	d, err := New(cfg, realClock, rand.New(rand.NewPCG(1, 2)))
	require.NoError(t, err)
	return &diskFixture{d, t}
}

func (f *diskFixture) open() *ProcessHandle {
	f.t.Helper()
	h, err := f.Open(ProcessHooks{})
	require.NoError(f.t, err)
	return h
}

func newLogEntry(index uint64) *raft.Log {
	data := make([]byte, 100)
	for i := range data {
		data[i] = byte(index)
	}
	return &raft.Log{Index: index, Term: 1, Data: data}
}

func newLogEntries(first, last uint64) []*raft.Log {
	var all []*raft.Log
	for index := first; index <= last; index++ {
		all = append(all, newLogEntry(index))
	}
	return all
}

func lastIndex(t *testing.T, h *ProcessHandle) uint64 {
	t.Helper()
	last, err := h.Stores().Log.LastIndex()
	require.NoError(t, err)
	return last
}

// runAsync runs call in a goroutine and sends its result, or errProcessExited if the goroutine is terminated.
func runAsync(call func() error) <-chan error {
	errCh := make(chan error, 1)
	go func() {
		err := errProcessExited
		defer func() { errCh <- err }()
		err2 := call()
		err = err2
	}()
	return errCh
}

func TestCrashAbortsPendingCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, Config{SyncTime: time.Second})
		h := b.open()
		errCh := runAsync(func() error { return h.Stores().Log.StoreLogs(newLogEntries(1, 3)) })
		realClock.Sleep(time.Millisecond)
		b.Crash()
		require.Equal(t, errProcessExited, <-errCh, "in the middle of a sync")
		errCh = runAsync(func() error { _, err := h.Stores().Log.LastIndex(); return err })
		require.Equal(t, errProcessExited, <-errCh, "a call that comes later")
		require.Zero(t, lastIndex(t, b.open()))
		b.Crash()
	})
}

func TestSecondOpenFailsWithErrInUse(t *testing.T) {
	b := newFixture(t, Config{})
	h := b.open()
	_, err := b.Open(ProcessHooks{})
	require.ErrorIs(t, err, ErrInUse)
	require.NoError(t, h.Close())
	b.open()
}

func TestSnapshotWithUnsyncedNameIsNotUsed(t *testing.T) {
	for seed := range uint64(10) {
		synctest.Test(t, func(t *testing.T) {
			b := newSeededFixture(t, Config{SyncTime: time.Second}, seed)
			sink, err := b.open().Stores().Snapshots.Create(1, 10, 2, raft.Configuration{}, 1, nil)
			require.NoError(t, err)
			closed := runAsync(sink.Close)
			for !slices.ContainsFunc(b.listSnapshotFiles(), func(name string) bool { return strings.HasSuffix(name, stores.SnapshotSuffix) }) {
				realClock.Sleep(100 * time.Millisecond)
			}
			b.FailSyncs()
			require.ErrorIs(t, <-closed, ErrSync)
			b.ClearFaults()
			b.SetCrashKind(CrashKeepsWrites)
			b.Crash()

			kept, err := b.open().Stores().Snapshots.List()
			require.NoError(t, err)
			require.Empty(t, kept, "a later sync does not make the name durable")
			b.Crash()
		})
	}
}

func (f *diskFixture) listSnapshotFiles() []string {
	f.storage.mu.Lock()
	defer f.storage.mu.Unlock()
	return f.storage.dirTable.list(snapshotDir)
}

func TestSnapshotIsListedWhenItIsDurable(t *testing.T) {
	b := newFixture(t, Config{})
	h := b.open()
	sink, err := h.Stores().Snapshots.Create(1, 10, 2, raft.Configuration{}, 1, nil)
	require.NoError(t, err)
	_, err = io.WriteString(sink, "the state")
	require.NoError(t, err)
	kept, err := h.Stores().Snapshots.List()
	require.NoError(t, err)
	require.Empty(t, kept)
	require.NoError(t, sink.Close())
	b.Crash()
	kept, err = b.open().Stores().Snapshots.List()
	require.NoError(t, err)
	require.Len(t, kept, 1)
}
