package disk

import (
	"bytes"
	"math/rand/v2"
	"slices"
)

// sectorSize is the number of bytes that a disk writes atomically.
const sectorSize = 512

// inode holds a file's visible and durable contents. unsyncedBatches tracks the dirty ranges. New writes
// are added to the last batch while earlier ones are being synced.
type inode struct {
	visibleData, durableData []byte
	unsyncedBatches          []*unsyncedWriteBatch
	allocatedBytes           int64
	// hadFailedSync is set if a failed sync may have marked ranges clean without persisting them.
	hadFailedSync bool
}

// unsyncedWriteBatch is the set of byte ranges covered by one sync.
type unsyncedWriteBatch struct {
	ranges []byteRange
	// syncing is set once the sync has begun. Later writes belong to the next batch.
	syncing bool
}

type byteRange struct{ start, end int64 }

func (i *inode) write(p []byte, offset int64) {
	if end := offset + int64(len(p)); end > int64(len(i.visibleData)) {
		i.visibleData = append(i.visibleData, make([]byte, end-int64(len(i.visibleData)))...)
	}
	copy(i.visibleData[offset:], p)
	if n := len(i.unsyncedBatches); n == 0 || i.unsyncedBatches[n-1].syncing {
		i.unsyncedBatches = append(i.unsyncedBatches, new(unsyncedWriteBatch))
	}
	batch := i.unsyncedBatches[len(i.unsyncedBatches)-1]
	next := byteRange{offset, offset + int64(len(p))}
	if n := len(batch.ranges); n > 0 && batch.ranges[n-1].end == next.start {
		batch.ranges[n-1].end = next.end
		return
	}
	batch.ranges = append(batch.ranges, next)
}

// beginSync starts a sync and returns the batches it will persist.
func (i *inode) beginSync() []*unsyncedWriteBatch {
	for _, batch := range i.unsyncedBatches {
		batch.syncing = true
	}
	return append([]*unsyncedWriteBatch(nil), i.unsyncedBatches...)
}

// endSync persists the batches, or a random subset if the sync failed. It marks all ranges clean either
// way.
func (i *inode) endSync(batches []*unsyncedWriteBatch, rng *rand.Rand, failed bool) {
	for _, batch := range batches {
		if failed {
			i.persistRandomSectors(batch, rng)
			i.hadFailedSync = true
		} else {
			i.persistBatch(batch)
		}
		i.unsyncedBatches = slices.DeleteFunc(i.unsyncedBatches, func(b *unsyncedWriteBatch) bool { return b == batch })
	}
	if !failed {
		i.persistRange(byteRange{int64(len(i.visibleData)), int64(len(i.visibleData))}) // makes the length durable
	}
}

func (i *inode) persistBatch(batch *unsyncedWriteBatch) {
	for _, r := range batch.ranges {
		i.persistRange(r)
	}
}

func (i *inode) persistRange(r byteRange) {
	if extra := r.end - int64(len(i.durableData)); extra > 0 {
		i.durableData = append(i.durableData, make([]byte, extra)...)
	}
	copy(i.durableData[r.start:r.end], i.visibleData[r.start:r.end])
}

// persistRandomSectors persists a random subset of the dirty sectors. It returns the total count
// and the number persisted.
func (i *inode) persistRandomSectors(batch *unsyncedWriteBatch, rng *rand.Rand) (total, kept int) {
	for _, r := range batch.ranges {
		for from := r.start; from < r.end; {
			to := min(r.end, (from/sectorSize+1)*sectorSize)
			total++
			if rng.IntN(2) == 1 {
				i.persistRange(byteRange{from, to})
				kept++
			}
			from = to
		}
	}
	return total, kept
}

func (i *inode) discardUnsynced() {
	i.visibleData, i.unsyncedBatches = bytes.Clone(i.durableData), nil
	i.allocatedBytes = max(i.allocatedBytes, int64(len(i.visibleData)))
}

// writtenLength returns the length of the file without trailing zeros.
func (i *inode) writtenLength() int {
	return len(bytes.TrimRight(i.visibleData, "\x00"))
}

func (i *inode) flipRandomBit(offset int, rng *rand.Rand) {
	bit := byte(1) << rng.IntN(8)
	i.visibleData[offset] ^= bit
	if offset < len(i.durableData) {
		i.durableData[offset] ^= bit
	}
}

func (i *inode) zeroSector(sector int) {
	for _, data := range [][]byte{i.visibleData, i.durableData} {
		clear(data[min(sector*sectorSize, len(data)):min((sector+1)*sectorSize, len(data))])
	}
}
