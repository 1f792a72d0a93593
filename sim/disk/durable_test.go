package disk

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestAcknowledgedEntriesSurviveAPowerFailure(t *testing.T) {
	b := newFixture(t, Config{})
	require.NoError(t, b.open().Stores().Log.StoreLogs(newLogEntries(1, 5)))
	b.Crash()
	require.Equal(t, uint64(5), lastIndex(t, b.open()))
}

// A process may read entries that a killed process wrote but did not sync. They must be durable
// before the process acts on them.
func TestEntriesThatWereReadSurviveAPowerFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, Config{SyncTime: time.Second})
		log := b.open().Stores().Log
		require.NoError(t, log.StoreLogs(newLogEntries(1, 5)))
		runAsync(func() error { return log.StoreLogs(newLogEntries(6, 9)) })
		realClock.Sleep(500 * time.Millisecond)
		b.SetCrashKind(CrashKeepsWrites)
		b.Crash()
		read := lastIndex(t, b.open())
		b.SetCrashKind(CrashLosesWrites)
		b.Crash()
		require.Equal(t, read, lastIndex(t, b.open()))
		b.Crash()
	})
}

func TestReadableSnapshotIsComplete(t *testing.T) {
	for seed := range uint64(50) {
		b := newSeededFixture(t, Config{}, seed)
		sink, err := b.open().Stores().Snapshots.Create(1, 10, 1, raft.Configuration{}, 1, nil)
		require.NoError(t, err)
		_, err = sink.Write(make([]byte, 1000))
		require.NoError(t, err)
		_, err = io.WriteString(sink, "the end")
		require.NoError(t, err)
		require.NoError(t, sink.Close())
		b.SetCrashKind(CrashTearsWrites)
		b.Crash()
		kept, err := b.open().Stores().Snapshots.List()
		require.NoError(t, err)
		require.NotEmpty(t, kept)
		_, source, err := b.openHandle.Stores().Snapshots.Open(kept[0].ID)
		require.NoError(t, err)
		data, err := io.ReadAll(source)
		require.NoError(t, err)
		require.Len(t, data, 1007)
		require.Equal(t, "the end", string(data[1000:]))
	}
}

// raft-wal loses the end of the log if entries are deleted while it is about to start a new
// segment.
func TestAppendAfterDeletionAtSegmentEnd(t *testing.T) {
	for range 200 {
		b := newFixture(t, Config{SegmentSize: 4 << 10})
		log := b.open().Stores().Log
		require.NoError(t, log.StoreLogs(newLogEntries(1, 40)))
		require.NoError(t, log.DeleteRange(35, 40))
		require.NoError(t, log.StoreLogs(newLogEntries(35, 36)))
		last, err := log.LastIndex()
		require.NoError(t, err)
		require.Equal(t, uint64(36), last)
		b.Crash()
	}
}
