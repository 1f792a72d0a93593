package disk

import (
	"bytes"
	"math/rand/v2"
	"slices"
)

// sectorSize is the number of bytes that a disk writes atomically.
const sectorSize = 512

// inode holds a file's visible and durable contents. dirtyBatches tracks the dirty ranges. New writes
// are added to the last batch while earlier ones are being synced.
type inode struct {
	visibleData, durableData []byte
	dirtyBatches             []*dirtyBatch
	allocatedBytes           int64
	// hadFailedSync is set if a failed sync may have marked ranges clean without persisting them.
	hadFailedSync bool
}

// dirtyBatch is the set of byte ranges covered by one sync.
type dirtyBatch struct {
	ranges []byteRange
	// syncing is set once the sync has begun. Later writes belong to the next batch.
	syncing bool
}

type byteRange struct{ start, end int64 }

// write writes p at an offset.
func (f *inode) write(p []byte, offset int64) {
	if end := offset + int64(len(p)); end > int64(len(f.visibleData)) {
		f.visibleData = append(f.visibleData, make([]byte, end-int64(len(f.visibleData)))...)
	}
	copy(f.visibleData[offset:], p)
	if n := len(f.dirtyBatches); n == 0 || f.dirtyBatches[n-1].syncing {
		f.dirtyBatches = append(f.dirtyBatches, new(dirtyBatch))
	}
	batch := f.dirtyBatches[len(f.dirtyBatches)-1]
	next := byteRange{offset, offset + int64(len(p))}
	if n := len(batch.ranges); n > 0 && batch.ranges[n-1].end == next.start {
		batch.ranges[n-1].end = next.end
		return
	}
	batch.ranges = append(batch.ranges, next)
}

// beginSync starts a sync and returns the batches it will persist.
func (f *inode) beginSync() []*dirtyBatch {
	for _, batch := range f.dirtyBatches {
		batch.syncing = true
	}
	return append([]*dirtyBatch(nil), f.dirtyBatches...)
}

// endSync persists the batches, or a random subset if the sync failed. It marks all ranges clean either
// way.
func (f *inode) endSync(batches []*dirtyBatch, rng *rand.Rand, failed bool) {
	for _, batch := range batches {
		if failed {
			f.persistRandomSectors(batch, rng)
			f.hadFailedSync = true
		} else {
			f.persistBatch(batch)
		}
		f.dirtyBatches = slices.DeleteFunc(f.dirtyBatches, func(b *dirtyBatch) bool { return b == batch })
	}
	if !failed {
		f.persistRange(byteRange{int64(len(f.visibleData)), int64(len(f.visibleData))}) // makes the length durable
	}
}

func (f *inode) persistBatch(batch *dirtyBatch) {
	for _, r := range batch.ranges {
		f.persistRange(r)
	}
}

func (f *inode) persistRange(r byteRange) {
	if extra := r.end - int64(len(f.durableData)); extra > 0 {
		f.durableData = append(f.durableData, make([]byte, extra)...)
	}
	copy(f.durableData[r.start:r.end], f.visibleData[r.start:r.end])
}

// persistRandomSectors persists a random subset of the dirty sectors. It returns the total count and the number persisted.
func (f *inode) persistRandomSectors(batch *dirtyBatch, rng *rand.Rand) (total, kept int) {
	for _, r := range batch.ranges {
		for from := r.start; from < r.end; {
			to := min(r.end, (from/sectorSize+1)*sectorSize)
			total++
			if rng.IntN(2) == 1 {
				f.persistRange(byteRange{from, to})
				kept++
			}
			from = to
		}
	}
	return total, kept
}

func (f *inode) discardUnsynced() {
	f.visibleData, f.dirtyBatches = bytes.Clone(f.durableData), nil
	f.allocatedBytes = max(f.allocatedBytes, int64(len(f.visibleData)))
}

// writtenLength returns the length of the file without trailing zeros.
func (f *inode) writtenLength() int {
	return len(bytes.TrimRight(f.visibleData, "\x00"))
}

// flipRandomBit inverts a random bit of a byte.
func (f *inode) flipRandomBit(offset int, rng *rand.Rand) {
	bit := byte(1) << rng.IntN(8)
	f.visibleData[offset] ^= bit
	if offset < len(f.durableData) {
		f.durableData[offset] ^= bit
	}
}
