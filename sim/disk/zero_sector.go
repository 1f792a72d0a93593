package disk

import (
	"fmt"
	"slices"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// zeroSector implements Disk.ZeroSector. The caller holds mu.
func (s *fileStorage) zeroSector(target CorruptTarget) string {
	var dirs []string
	if target == CorruptAny || target == CorruptLog || target == CorruptLogHeader {
		dirs = append(dirs, logDir)
	}
	if target == CorruptAny || target == CorruptSnapshots {
		dirs = append(dirs, snapshotDir)
	}
	var candidates []fileLocation
	for _, dir := range dirs {
		for _, name := range s.dirTable.list(dir) {
			if loc := (fileLocation{dir, name}); s.countZeroableSectors(loc) > 0 {
				candidates = append(candidates, loc)
			}
		}
	}
	if len(candidates) == 0 {
		return ""
	}
	loc := candidates[len(candidates)-1] // the newest segment, for CorruptLogHeader
	if target != CorruptLogHeader {
		loc = candidates[s.rng.IntN(len(candidates))]
	}
	sector := s.rng.IntN(s.countZeroableSectors(loc))
	s.dirTable.visibleEntries[loc].zeroSector(sector)
	return fmt.Sprintf("sector %d of %s/%s", sector, loc.dir, loc.name)
}

// countZeroableSectors returns the number of leading sectors of a file whose loss a node must detect.
func (s *fileStorage) countZeroableSectors(loc fileLocation) int {
	data := s.dirTable.visibleEntries[loc].durableData
	isSealed := slices.ContainsFunc(s.metaFile.durableContents.walState.Segments, func(info types.SegmentInfo) bool {
		return segment.FileName(info) == loc.name && !info.SealTime.IsZero()
	})
	if loc.dir == snapshotDir || isSealed {
		return (len(data) + sectorSize - 1) / sectorSize
	}
	// An intact batch must follow the damage. Spare two, because the last one may be torn.
	const sparedBatches = 2
	commits := slices.DeleteFunc(frameOffsets(data), func(at int) bool { return data[at] != segment.FrameCommit })
	if len(commits) <= sparedBatches {
		return 0
	}
	return (commits[len(commits)-1-sparedBatches] + frameHeaderSize) / sectorSize
}
