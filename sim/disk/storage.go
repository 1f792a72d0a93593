package disk

import (
	"fmt"
	"log/slog"

	"lockstep/nodes/disk/stores"
)

// The directories of a disk.
const (
	logDir      = "log"
	snapshotDir = "snapshots"
)

// fileStorage holds a disk's simulated files, which are accessed through the production log and snapshot stores.
type fileStorage struct {
	*device
	dirTable *dirTable
	metaFile *metaFile
}

func newFileStorage(dev *device) *fileStorage {
	m := &fileStorage{device: dev, dirTable: newDirTable(), metaFile: newMetaFile()}
	dev.usedBytes = m.occupiedBytes()
	return m
}

// openStores opens the stores the same way as nodes/disk.
func (s *fileStorage) openStores(h *ProcessHandle) (openedStores, error) {
	opened, err := stores.Open(stores.Config{
		LogDir: logDir, SnapshotDir: snapshotDir,
		Files:       &fileSystem{s, h},
		MetaStore:   &metaStore{fileStorage: s, handle: h},
		SegmentSize: s.cfg.SegmentSize,
		Clock:       s.clock,
		Logger:      slog.New(slog.DiscardHandler),
	})
	if h.hasExited() {
		err = errProcessExited
	}
	if err != nil {
		return openedStores{}, err
	}
	return openedStores{Stores: opened.RaftStores(), closeFunc: opened.Close}, nil
}

// applyCrash decides which unsynced writes survive.
func (s *fileStorage) applyCrash(kind CrashKind) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stats.Crashes++
	s.metaFile.applyCrash(kind, s.device)
	switch kind {
	case CrashKeepsWrites:
		for _, file := range s.dirTable.allFiles() {
			s.stats.PreservedWrites += uint64(len(file.unsyncedBatches))
		}
		return
	case CrashTearsWrites:
		s.tearUnsyncedWrites()
	case CrashLosesWrites:
		for _, file := range s.dirTable.allFiles() {
			s.stats.LostWrites += uint64(len(file.unsyncedBatches))
		}
		s.stats.LostWrites += uint64(len(s.dirTable.pendingChanges))
	}
	for _, file := range s.dirTable.allFiles() {
		file.discardUnsynced()
	}
	s.dirTable.discardUnsynced()
	s.usedBytes = s.occupiedBytes()
}

// tearUnsyncedWrites randomly decides which sectors and directory changes survive.
func (s *fileStorage) tearUnsyncedWrites() {
	for _, file := range s.dirTable.allFiles() {
		for _, batch := range file.unsyncedBatches {
			switch total, kept := file.persistRandomSectors(batch, s.rng); kept {
			case 0:
				s.stats.LostWrites++
			case total:
				s.stats.PreservedWrites++
			default:
				s.stats.TornWrites++
			}
		}
	}
	before := len(s.dirTable.pendingChanges)
	var kept []*dirChange
	for _, r := range s.dirTable.pendingChanges {
		if s.rng.IntN(2) == 1 {
			kept = append(kept, r)
		}
	}
	s.dirTable.persistChanges(kept, s.rng, false /* failed */)
	s.stats.LostWrites += uint64(before - len(kept))
	s.stats.PreservedWrites += uint64(len(kept))
}

func (s *fileStorage) occupiedBytes() int64 {
	n := s.metaFile.size()
	for _, file := range appendDistinctFiles(nil, s.dirTable.visibleEntries) {
		n += file.allocatedBytes
	}
	return n
}

// corruptByte corrupts one byte of the given kind of data and returns its location, or "" if there is
// none. The caller holds mu.
func (s *fileStorage) corruptByte(dataKind CorruptTarget) string {
	if dataKind == CorruptLogHeader {
		return s.corruptLogHeader()
	}
	type candidate struct {
		path  string
		bytes int
		file  *inode
	}
	var candidates []candidate
	for _, dir := range []string{logDir, snapshotDir} {
		if dir == logDir && dataKind != CorruptAny && dataKind != CorruptLog ||
			dir == snapshotDir && dataKind != CorruptAny && dataKind != CorruptSnapshots {
			continue
		}
		for _, name := range s.dirTable.list(dir) {
			file := s.dirTable.visibleEntries[fileLocation{dir, name}]
			if n := file.writtenLength(); n > 0 {
				candidates = append(candidates, candidate{dir + "/" + name, n, file})
			}
		}
	}
	stable := (dataKind == CorruptAny || dataKind == CorruptStableStore) && s.metaFile.hasValues()
	switch n := len(candidates); {
	case n == 0 && !stable:
		return ""
	case stable && s.rng.IntN(n+1) == 0:
		return s.metaFile.corruptByte(s.rng)
	default:
		t := candidates[s.rng.IntN(n)]
		offset := s.rng.IntN(t.bytes)
		t.file.flipRandomBit(offset, s.rng)
		return fmt.Sprintf("byte %d of %s", offset, t.path)
	}
}
