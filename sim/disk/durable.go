package disk

import (
	"bytes"
	"slices"
	"strings"
)

// DurableView is a view of the data that would survive a power failure. Its methods return immediately and
// are not affected by faults.
type DurableView struct{ storage *fileStorage }

// DurableView returns a view of the disk's durable data. The view is valid until the next ReplaceContents.
func (d *Disk) DurableView() DurableView { return DurableView{d.currentStorage()} }

// StableValue returns the durable value for a stable store key, or nil. The caller must not modify it.
func (d DurableView) StableValue(key string) []byte {
	d.storage.mu.Lock()
	defer d.storage.mu.Unlock()
	return d.storage.metaFile.durableContents.stableValues[key]
}

// UnsyncedLogSegment returns the name of a nonempty log segment with unsynced data or an unsynced directory
// entry, or "" if there is none.
func (d DurableView) UnsyncedLogSegment() string { return d.findUnsyncedFile(logDir, "") }

// UnsyncedSnapshot is like UnsyncedLogSegment, but checks the snapshot with the given ID.
func (d DurableView) UnsyncedSnapshot(id string) string {
	return d.findUnsyncedFile(snapshotDir, id+".")
}

func (d DurableView) findUnsyncedFile(dir, prefix string) (last string) {
	m := d.storage
	m.mu.Lock()
	defer m.mu.Unlock()
	for loc, file := range m.dirTable.visibleEntries {
		if loc.dir != dir || !strings.HasPrefix(loc.name, prefix) {
			continue
		}
		entryUnsynced := slices.ContainsFunc(m.dirTable.pendingChanges, func(r *dirChange) bool { return r.file == file })
		if file.hasUnsyncedData() || entryUnsynced && len(file.durableData) > 0 {
			last = max(last, dir+"/"+loc.name)
		}
	}
	return last
}

// hasUnsyncedData reports whether a power failure would change the file. It compares the bytes only
// if they can differ.
func (i *inode) hasUnsyncedData() bool {
	if len(i.unsyncedBatches) == 0 && !i.hadFailedSync {
		return false
	}
	differs := !bytes.Equal(bytes.TrimRight(i.visibleData, "\x00"), bytes.TrimRight(i.durableData, "\x00"))
	i.hadFailedSync = i.hadFailedSync && differs
	return differs
}
