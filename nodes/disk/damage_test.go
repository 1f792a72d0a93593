//go:build unix

package disk

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/types"
	"github.com/stretchr/testify/require"
)

// writeBatches appends a batch of each given size, and returns the only segment's path and the end offset of each batch.
func writeBatches(t *testing.T, cfg Config, sizes ...int) (file string, ends []int) {
	t.Helper()
	d, index := mustOpen(t, cfg), uint64(0)
	files, err := filepath.Glob(filepath.Join(cfg.Directory, logDir, "*.wal"))
	require.NoError(t, err)
	for _, size := range sizes {
		var batch []*raft.Log
		for range size {
			index++
			batch = append(batch, &raft.Log{Index: index, Term: 1, Data: bytes.Repeat([]byte("x"), 700)})
		}
		require.NoError(t, d.RaftStores().Log.StoreLogs(batch))
		ends = append(ends, (len(bytes.TrimRight(mustReadFile(t, files[0]), "\x00"))+7)/8*8)
	}
	require.NoError(t, d.Close())
	return files[0], ends
}

func mustReadFile(t *testing.T, path string) []byte {
	t.Helper()
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	return data
}

func TestDamagedFrameHeaderIsRejected(t *testing.T) {
	cfg := testConfig(t)
	file, ends := writeBatches(t, cfg, 1, 1, 1)
	damaged := mustReadFile(t, file)
	damaged[ends[0]] ^= 0x40
	require.NoError(t, os.WriteFile(file, damaged, 0o600))
	requireOpenFails(t, cfg, ErrCorrupt, file, "entries up to 3 were stored", "lockstep members replace")
	require.Equal(t, damaged, mustReadFile(t, file), "the entries must remain available for a manual repair")
}

func TestTornWriteRecoversWithAnySubsetOfSectors(t *testing.T) {
	const sectorSize = 512
	cfg := testConfig(t)
	file, ends := writeBatches(t, cfg, 1, 2, 3)
	complete := mustReadFile(t, file)
	firstSector, sectors := ends[1]/sectorSize, (ends[2]-1)/sectorSize-ends[1]/sectorSize+1
	for lost := 1; lost < 1<<sectors; lost++ {
		torn := slices.Clone(complete)
		for i := range sectors {
			if lost&(1<<i) != 0 {
				clear(torn[max(ends[1], (firstSector+i)*sectorSize) : (firstSector+i+1)*sectorSize])
			}
		}
		require.NoError(t, os.WriteFile(file, torn, 0o600))
		d := mustOpen(t, cfg)
		last, err := d.RaftStores().Log.LastIndex()
		require.NoError(t, err)
		require.EqualValues(t, 3, last, "lost sectors: %b", lost)
		require.NoError(t, d.Close())
	}
}

// A client could store a copy of a batch with high indexes in a value.
func TestBatchInsideIntactEntryIsIgnored(t *testing.T) {
	file, ends := writeBatches(t, testConfig(t), 5, 1)
	forged := mustReadFile(t, file)[ends[0]:ends[1]]
	for padding := range 8 { // one of these aligns the copy like a real frame
		cfg := testConfig(t)
		d := mustOpen(t, cfg)
		for index := uint64(1); index <= 2; index++ {
			require.NoError(t, d.RaftStores().Log.StoreLog(&raft.Log{Index: index, Term: 1, Data: append(make([]byte, padding), forged...)}))
		}
		require.NoError(t, d.Close())
		require.NoError(t, mustOpen(t, cfg).Close(), fmt.Sprint(padding))
	}
}

// blockingDeleteFiles reports each deletion on startedCh, and then waits until resumeCh is closed.
type blockingDeleteFiles struct {
	types.VFS
	startedCh, resumeCh chan struct{}
}

func (b blockingDeleteFiles) Delete(dir, name string) error {
	b.startedCh <- struct{}{}
	<-b.resumeCh
	return b.VFS.Delete(dir, name)
}

func TestRemovingSegmentsDoesNotBlockAppends(t *testing.T) {
	const entries = 70 // three full segments
	cfg := testConfig(t)
	files := blockingDeleteFiles{fs.New(), make(chan struct{}, entries), make(chan struct{})}
	d, err := openWithVFS(cfg, discardLogger(), files)
	require.NoError(t, err)
	log := d.RaftStores().Log
	for index := uint64(1); index <= entries; index++ {
		require.NoError(t, log.StoreLog(testLogEntry(index)))
	}
	deleted, appended := make(chan error, 1), make(chan error, 1)
	go func() { deleted <- log.DeleteRange(1, entries-1) }()
	<-files.startedCh
	go func() { appended <- log.StoreLog(testLogEntry(entries + 1)) }()
	select {
	case err := <-appended:
		require.NoError(t, err)
	case <-time.After(20 * time.Second): //nolint:forbidigo // only reached if the test fails
		t.Error("the append is waiting for the deletion")
	}
	close(files.resumeCh)
	require.NoError(t, <-deleted)
	require.Equal(t, 1, countSegmentFiles(t, filepath.Join(cfg.Directory, logDir)))
	require.NoError(t, d.Close())
}

// Depending on the size, bbolt reinitializes a truncated file, rejects it, or panics on a later read or write.
func TestOpenRejectsTruncatedMetadataFile(t *testing.T) {
	page := os.Getpagesize()
	for _, size := range []int{0, 100, page, page + 100, 2 * page, 3 * page, 3*page + 12, 4*page + 12} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			cfg := testConfig(t)
			require.NoError(t, mustOpen(t, cfg).Close())
			path := filepath.Join(cfg.Directory, logDir, "wal-meta.db")
			require.NoError(t, os.Truncate(path, int64(size)))
			requireOpenFails(t, cfg, ErrCorrupt, path, "disaster-recovery.md")
			unchanged := len(mustReadFile(t, path)) == size
			require.True(t, unchanged, "the file must remain as it was found")
		})
	}
}
