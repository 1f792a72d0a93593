package stores

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"path"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"lockstep/nodes/group/raftwire"
)

// raft-wal finds the end of a segment by following its frames, and takes the first one that it cannot read
// for a torn write. After damage to a frame header, it would silently drop all later entries.
//
// A segment has this format, as described in raft-wal's README. Integers are little endian, and frames are
// padded to a multiple of their header size.
//
//	segment  header (32), batch...
//	batch    entry frame..., optional index frame, commit frame
//	frame    type (1), zeros (3), payload length or checksum (4), payload
//
// A commit frame holds the CRC-32C of its batch. The first batch includes the segment header.
const (
	segmentHeaderSize = 32
	frameHeaderSize   = 8
)

// checkRecoveredSegment returns ErrCorrupt if a segment has acknowledged entries after recoveredIndex, which
// is the last entry that raft-wal has found in it.
//
// A batch is only written after the previous one has been synced. An intact batch therefore proves that all
// earlier ones were complete, whereas damage that reaches the last batch cannot be distinguished from a torn write.
func checkRecoveredSegment(files Files, dir string, info types.SegmentInfo, recoveredIndex uint64) error {
	requiredIndex := info.MaxIndex
	if info.SealTime.IsZero() {
		data, err := readFile(files, dir, segment.FileName(info))
		if err != nil {
			return err
		}
		requiredIndex = lastIntactIndex(data)
	}
	if recoveredIndex < requiredIndex {
		return damagedSegmentError(dir, info, fmt.Sprintf("entries up to %d were stored, but some can no longer be read", requiredIndex))
	}
	return nil
}

func damagedSegmentError(dir string, info types.SegmentInfo, reason string) error {
	return fmt.Errorf("%w: %s is damaged (%s), so this disk must be replaced: %s",
		ErrCorrupt, path.Join(dir, segment.FileName(info)), reason, raftwire.DamagedDiskAdvice("NODE"))
}

// lastIntactIndex returns the highest entry index in a segment's intact batches, or 0. After a batch that
// is not intact, it looks for the next one at every possible offset.
func lastIntactIndex(data []byte) (highest uint64) {
	for start := 0; start < len(data); {
		last, end := parseBatch(data, start)
		highest, start = max(highest, last), max(end, start+frameHeaderSize)
	}
	return highest
}

// parseBatch returns the last entry index and the end offset of the batch at start. It returns zeros if no
// intact batch starts there.
func parseBatch(data []byte, start int) (lastIndex uint64, end int) {
	for offset := max(start, segmentHeaderSize); offset+frameHeaderSize <= len(data); {
		kind, value := binary.LittleEndian.Uint32(data[offset:]), binary.LittleEndian.Uint32(data[offset+4:])
		rest := data[offset+frameHeaderSize:]
		isLengthValid := value > 0 && uint64(value) <= uint64(len(rest))
		switch {
		case kind == uint32(segment.FrameEntry) && isLengthValid:
			lastIndex, _ = binary.Uvarint(rest[:value]) // raft-wal's encoding of an entry starts with its index
		case kind == uint32(segment.FrameIndex) && isLengthValid:
		case kind == uint32(segment.FrameCommit) && lastIndex > 0 && value == crc32.Checksum(data[start:offset], crc32cTable):
			return lastIndex, offset + frameHeaderSize
		default:
			return 0, 0
		}
		offset += frameHeaderSize + (int(value)+frameHeaderSize-1)/frameHeaderSize*frameHeaderSize
	}
	return 0, 0
}

func readFile(files Files, dir, name string) ([]byte, error) {
	size, err := files.Size(dir, name)
	if err != nil {
		return nil, err
	}
	f, err := files.OpenReader(dir, name)
	if err != nil {
		return nil, err
	}
	data := make([]byte, size)
	n, err := f.ReadAt(data, 0)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return data[:n], errors.Join(err, f.Close())
}
