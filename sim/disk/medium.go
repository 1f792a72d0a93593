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

// medium holds a disk's simulated files, which are accessed through the production log and snapshot stores.
type medium struct {
	*device
	names *names
	meta  *metaFile
}

func newMedium(dev *device) *medium {
	m := &medium{device: dev, names: newNames(), meta: newMetaFile()}
	dev.used = m.size()
	return m
}

// open opens the stores the same way as nodes/disk.
func (m *medium) open(l *Life) (lifeStores, error) {
	opened, err := stores.Open(stores.Config{
		LogDir: logDir, SnapshotDir: snapshotDir,
		Files:       &files{m, l},
		MetaStore:   &metaStore{medium: m, life: l},
		SegmentSize: m.cfg.SegmentSize,
		Clock:       m.clock,
		Logger:      slog.New(slog.DiscardHandler),
	})
	if l.over() {
		err = errEnded
	}
	if err != nil {
		return lifeStores{}, err
	}
	return lifeStores{Stores: opened.RaftStores(), close: opened.Close}, nil
}

// crash decides which unsynced writes survive.
func (m *medium) crash(how Crash) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.stats.Crashes++
	m.meta.crash(how, m.device)
	switch how {
	case CrashKeeps:
		for _, file := range m.names.files() {
			m.stats.Survived += uint64(len(file.flushes))
		}
		return
	case CrashTears:
		m.tear()
	case CrashLoses:
		for _, file := range m.names.files() {
			m.stats.Lost += uint64(len(file.flushes))
		}
		m.stats.Lost += uint64(len(m.names.changes))
	}
	for _, file := range m.names.files() {
		file.loseUnsynced()
	}
	m.names.loseUnsynced()
	m.used = m.size()
}

// tear randomly decides which sectors and directory changes survive.
func (m *medium) tear() {
	for _, file := range m.names.files() {
		for _, one := range file.flushes {
			switch all, kept := file.tear(one, m.chance); kept {
			case 0:
				m.stats.Lost++
			case all:
				m.stats.Survived++
			default:
				m.stats.Torn++
			}
		}
	}
	before := len(m.names.changes)
	var kept []*renaming
	for _, r := range m.names.changes {
		if m.chance.IntN(2) == 1 {
			kept = append(kept, r)
		}
	}
	m.names.settle(kept, m.chance, false /* failed */)
	m.stats.Lost += uint64(before - len(kept))
	m.stats.Survived += uint64(len(kept))
}

// size returns the number of bytes that the files occupy.
func (m *medium) size() int64 {
	n := m.meta.size()
	for _, file := range appendFiles(nil, m.names.seen) {
		n += file.allocated
	}
	return n
}

// rot corrupts one byte in part and returns its location, or "" if there is no data. The caller holds mu.
func (m *medium) rot(part Part) string {
	type target struct {
		what  string
		bytes int
		file  *inode
	}
	var there []target
	for _, dir := range []string{logDir, snapshotDir} {
		if dir == logDir && part != PartAny && part != PartLog || dir == snapshotDir && part != PartAny && part != PartSnapshots {
			continue
		}
		for _, name := range m.names.list(dir) {
			file := m.names.seen[fileLocation{dir, name}]
			if n := file.written(); n > 0 {
				there = append(there, target{dir + "/" + name, n, file})
			}
		}
	}
	stable := (part == PartAny || part == PartStable) && m.meta.hasValues()
	switch n := len(there); {
	case n == 0 && !stable:
		return ""
	case stable && m.chance.IntN(n+1) == 0:
		return m.meta.rot(m.chance)
	default:
		t := there[m.chance.IntN(n)]
		at := m.chance.IntN(t.bytes)
		t.file.flip(at, m.chance)
		return fmt.Sprintf("byte %d of %s", at, t.what)
	}
}
