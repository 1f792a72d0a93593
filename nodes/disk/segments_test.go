//go:build unix

package disk

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/types"
	"github.com/stretchr/testify/require"
)

func requireEntries(t *testing.T, d *Directory, entries map[uint64]uint64) {
	t.Helper()
	for index, term := range entries {
		var e raft.Log
		require.NoError(t, d.RaftStores().Log.GetLog(index, &e), "entry %d", index)
		require.Equal(t, term, e.Term, "entry %d", index)
	}
}

// When a crashed leader rejoins with unreplicated entries, Raft truncates them. raft-wal must still
// be able to read the truncated segment after another restart.
func TestReopenAfterTailTruncation(t *testing.T) {
	cfg := testConfig(t)
	d := mustOpen(t, cfg)
	want := map[uint64]uint64{}
	for index := uint64(1); index <= 10; index++ {
		require.NoError(t, d.RaftStores().Log.StoreLog(testLogEntry(index)))
	}
	require.NoError(t, d.RaftStores().Log.DeleteRange(7, 10))
	for index := uint64(7); index <= 12; index++ {
		e := testLogEntry(index)
		e.Term = 2
		require.NoError(t, d.RaftStores().Log.StoreLog(e))
	}
	for index := uint64(1); index <= 12; index++ {
		want[index] = 1 + min(index/7, 1)
	}
	for range 3 {
		requireEntries(t, d, want)
		require.NoError(t, d.Close())
		d = mustOpen(t, cfg)
		last, err := d.RaftStores().Log.LastIndex()
		require.NoError(t, err)
		require.EqualValues(t, 12, last)
	}
	requireEntries(t, d, want)
	require.NoError(t, d.Close())
}

// The crash comes right after the append that fills a segment, before the segment list records the
// segment as full. The log must open again and accept appends.
func TestCrashDuringSegmentRotation(t *testing.T) {
	for name, tear := range map[string]func(t *testing.T, file string, size int64){
		"everything was written": func(*testing.T, string, int64) {},
		"the last append is torn": func(t *testing.T, file string, size int64) {
			t.Helper()
			f, err := os.OpenFile(file, os.O_RDWR, 0)
			require.NoError(t, err)
			defer f.Close()
			// This offset is within the last batch, which contains the last entry and the index.
			_, err = f.WriteAt([]byte{0xff, 0xff, 0xff}, size-3500)
			require.NoError(t, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := testConfig(t)
			d := mustOpen(t, cfg)
			logPath := filepath.Join(cfg.Directory, logDir)
			var index uint64
			for countSegmentFiles(t, logPath) < 2 {
				index++
				require.NoError(t, d.RaftStores().Log.StoreLog(testLogEntry(index)))
			}
			require.NoError(t, d.Close())
			filled, end := unsealFirstSegment(t, logPath)
			tear(t, filepath.Join(logPath, filled), end)

			d = mustOpen(t, cfg)
			last, err := d.RaftStores().Log.LastIndex()
			require.NoError(t, err)
			require.Greater(t, last, uint64(10))
			want := map[uint64]uint64{}
			for i := uint64(1); i <= last; i++ {
				want[i] = 1
			}
			requireEntries(t, d, want)
			for range 40 { // enough to fill the next segment, too
				last++
				require.NoError(t, d.RaftStores().Log.StoreLog(testLogEntry(last)), "and it goes on")
				want[last] = 1
			}
			require.NoError(t, d.Close())
			d = mustOpen(t, cfg)
			requireEntries(t, d, want)
			require.NoError(t, d.Close())
		})
	}
}

func countSegmentFiles(t *testing.T, logPath string) int {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(logPath, "*.wal"))
	require.NoError(t, err)
	return len(files)
}

// unsealFirstSegment restores the segment list from before the first segment was recorded as full. It
// returns that segment's file and the end of its data.
func unsealFirstSegment(t *testing.T, logPath string) (file string, end int64) {
	t.Helper()
	var meta metadb.BoltMetaDB
	state, err := meta.Load(logPath)
	require.NoError(t, err)
	first := &state.Segments[0]
	require.False(t, first.SealTime.IsZero())
	// The index has four bytes for each entry.
	end = int64(first.IndexStart) + 4*int64(first.MaxIndex)
	first.SealTime, first.MaxIndex, first.IndexStart = time.Time{}, 0, 0
	state.Segments = []types.SegmentInfo{*first}
	state.NextSegmentID = first.ID + 1
	require.NoError(t, meta.CommitState(state))
	require.NoError(t, meta.Close())
	files, err := filepath.Glob(filepath.Join(logPath, "*.wal"))
	require.NoError(t, err)
	for _, other := range files[1:] {
		require.NoError(t, os.Remove(other))
	}
	return filepath.Base(files[0]), end
}
