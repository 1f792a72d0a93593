package disk

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/hashicorp/raft-wal/segment"
)

const segmentHeaderSize, frameHeaderSize = 32, 8

// corruptLogHeader flips a bit in a random frame header of the newest segment that has one. It returns the
// location, or "" if the log is empty. The caller holds mu.
func (s *fileStorage) corruptLogHeader() string {
	for _, name := range slices.Backward(s.dirTable.list(logDir)) {
		file := s.dirTable.visibleEntries[fileLocation{logDir, name}]
		if headers := frameOffsets(file.durableData); len(headers) > 0 {
			offset := headers[s.rng.IntN(len(headers))] + s.rng.IntN(frameHeaderSize)
			file.flipRandomBit(offset, s.rng)
			return fmt.Sprintf("byte %d of %s/%s", offset, logDir, name)
		}
	}
	return ""
}

// frameOffsets returns the offset of each frame header in a log segment.
func frameOffsets(data []byte) (offsets []int) {
	for at := segmentHeaderSize; at+frameHeaderSize <= len(data) && data[at] != 0; at += frameHeaderSize {
		offsets = append(offsets, at)
		if data[at] != segment.FrameCommit {
			length := int(binary.LittleEndian.Uint32(data[at+4:]))
			at += (length + frameHeaderSize - 1) / frameHeaderSize * frameHeaderSize
		}
	}
	return offsets
}
