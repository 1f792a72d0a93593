package disk

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/hashicorp/raft-wal/segment"
)

// corruptLogHeader flips a bit in a random frame header of the newest segment that has one. It returns the
// location, or "" if the log is empty. The caller holds mu.
func (s *fileStorage) corruptLogHeader() string {
	const segmentHeaderSize, frameHeaderSize = 32, 8
	for _, name := range slices.Backward(s.dirTable.list(logDir)) {
		file := s.dirTable.visibleEntries[fileLocation{logDir, name}]
		var headers []int
		for at := segmentHeaderSize; at+frameHeaderSize <= len(file.durableData) && file.durableData[at] != 0; at += frameHeaderSize {
			headers = append(headers, at)
			if file.durableData[at] != segment.FrameCommit {
				length := int(binary.LittleEndian.Uint32(file.durableData[at+4:]))
				at += (length + frameHeaderSize - 1) / frameHeaderSize * frameHeaderSize
			}
		}
		if len(headers) > 0 {
			offset := headers[s.rng.IntN(len(headers))] + s.rng.IntN(frameHeaderSize)
			file.flipRandomBit(offset, s.rng)
			return fmt.Sprintf("byte %d of %s/%s", offset, logDir, name)
		}
	}
	return ""
}
