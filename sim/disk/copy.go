package disk

import (
	"bytes"
	"maps"
)

// Contents is a copy of a disk's data. The zero value is an empty disk.
type Contents struct{ storage *fileStorage }

// CopyContents returns a snapshot of the disk's contents, including unsynced writes.
func (d *Disk) CopyContents() Contents {
	from := d.currentStorage()
	d.device.mu.Lock()
	defer d.device.mu.Unlock()
	return Contents{from.copyTo(&device{cfg: d.device.cfg})}
}

// CopyStableStoreFrom overwrites the stable store in c with the one in other, as a copy that was not atomic
// might. The log and snapshots are unchanged. Neither c nor other may be the zero value.
func (c Contents) CopyStableStoreFrom(other Contents) {
	c.storage.metaFile.visibleContents.stableValues = maps.Clone(other.storage.metaFile.visibleContents.stableValues)
}

// ReplaceContents replaces the disk's data with a copy of c. The disk must not be open.
func (d *Disk) ReplaceContents(c Contents) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.device.mu.Lock()
	defer d.device.mu.Unlock()
	if c.storage == nil {
		d.storage = newFileStorage(d.device)
		return
	}
	d.storage = c.storage.copyTo(d.device)
}

func (d *Disk) currentStorage() *fileStorage {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.storage
}

// copyTo copies the visible data to another device. The caller must hold both devices' mutexes.
func (s *fileStorage) copyTo(dev *device) *fileStorage {
	c := newFileStorage(dev)
	for loc, file := range s.dirTable.visibleEntries {
		copied := &inode{
			visibleData: bytes.Clone(file.visibleData), durableData: bytes.Clone(file.visibleData), allocatedBytes: file.allocatedBytes,
		}
		c.dirTable.visibleEntries[loc], c.dirTable.durableEntries[loc] = copied, copied
	}
	c.metaFile.visibleContents, c.metaFile.durableContents = s.metaFile.visibleContents.clone(), s.metaFile.visibleContents.clone()
	dev.usedBytes = c.occupiedBytes()
	return c
}
