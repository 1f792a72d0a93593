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
func (m *fileStorage) openStores(h *Handle) (openedStores, error) {
	opened, err := stores.Open(stores.Config{
		LogDir: logDir, SnapshotDir: snapshotDir,
		Files:       &fileSystem{m, h},
		MetaStore:   &metaStore{fileStorage: m, handle: h},
		SegmentSize: m.cfg.SegmentSize,
		Clock:       m.clock,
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
func (m *fileStorage) applyCrash(kind CrashKind) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.stats.Crashes++
	m.metaFile.applyCrash(kind, m.device)
	switch kind {
	case CrashKeepsWrites:
		for _, file := range m.dirTable.allFiles() {
			m.stats.PreservedWrites += uint64(len(file.dirtyBatches))
		}
		return
	case CrashTearsWrites:
		m.tearUnsyncedWrites()
	case CrashLosesWrites:
		for _, file := range m.dirTable.allFiles() {
			m.stats.LostWrites += uint64(len(file.dirtyBatches))
		}
		m.stats.LostWrites += uint64(len(m.dirTable.pendingChanges))
	}
	for _, file := range m.dirTable.allFiles() {
		file.discardUnsynced()
	}
	m.dirTable.discardUnsynced()
	m.usedBytes = m.occupiedBytes()
}

// tearUnsyncedWrites randomly decides which sectors and directory changes survive.
func (m *fileStorage) tearUnsyncedWrites() {
	for _, file := range m.dirTable.allFiles() {
		for _, batch := range file.dirtyBatches {
			switch total, kept := file.persistRandomSectors(batch, m.rng); kept {
			case 0:
				m.stats.LostWrites++
			case total:
				m.stats.PreservedWrites++
			default:
				m.stats.TornWrites++
			}
		}
	}
	before := len(m.dirTable.pendingChanges)
	var kept []*dirChange
	for _, r := range m.dirTable.pendingChanges {
		if m.rng.IntN(2) == 1 {
			kept = append(kept, r)
		}
	}
	m.dirTable.persistChanges(kept, m.rng, false /* failed */)
	m.stats.LostWrites += uint64(before - len(kept))
	m.stats.PreservedWrites += uint64(len(kept))
}

func (m *fileStorage) occupiedBytes() int64 {
	n := m.metaFile.size()
	for _, file := range appendDistinctFiles(nil, m.dirTable.visible) {
		n += file.allocatedBytes
	}
	return n
}

// corruptByte corrupts one byte of the given kind of data and returns its location, or "" if there is
// none. The caller holds mu.
func (m *fileStorage) corruptByte(dataKind CorruptTarget) string {
	type candidate struct {
		path  string
		bytes int
		file  *inode
	}
	var candidates []candidate
	for _, dir := range []string{logDir, snapshotDir} {
		if dir == logDir && dataKind != CorruptAny && dataKind != CorruptLog || dir == snapshotDir && dataKind != CorruptAny && dataKind != CorruptSnapshots {
			continue
		}
		for _, name := range m.dirTable.list(dir) {
			file := m.dirTable.visible[fileLocation{dir, name}]
			if n := file.writtenLength(); n > 0 {
				candidates = append(candidates, candidate{dir + "/" + name, n, file})
			}
		}
	}
	stable := (dataKind == CorruptAny || dataKind == CorruptStableStore) && m.metaFile.hasValues()
	switch n := len(candidates); {
	case n == 0 && !stable:
		return ""
	case stable && m.rng.IntN(n+1) == 0:
		return m.metaFile.corruptByte(m.rng)
	default:
		t := candidates[m.rng.IntN(n)]
		offset := m.rng.IntN(t.bytes)
		t.file.flipRandomBit(offset, m.rng)
		return fmt.Sprintf("byte %d of %s", offset, t.path)
	}
}
