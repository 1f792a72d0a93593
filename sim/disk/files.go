package disk

import (
	"fmt"
	"io"
	"io/fs"

	"github.com/hashicorp/raft-wal/types"

	"lockstep/nodes/disk/stores"
)

var (
	_ stores.Files       = (*fileSystem)(nil)
	_ types.WritableFile = (*openFile)(nil)
)

// fileSystem is a process's view of the simulated file system.
type fileSystem struct {
	*fileStorage
	handle *ProcessHandle
}

// ListDir returns the names in a directory, sorted.
func (f *fileSystem) ListDir(dir string) (names []string, err error) {
	err = f.runOperation(func() error {
		names = f.dirTable.list(dir)
		return nil
	})
	return names, err
}

// Size returns the length of a file.
func (f *fileSystem) Size(dir, name string) (size int64, err error) {
	err = f.runOperation(func() error {
		node, err := f.dirTable.find(dir, name)
		if err == nil {
			size = int64(len(node.visibleData))
		}
		return err
	})
	return size, err
}

// Create creates a file and reserves space for its full size.
func (f *fileSystem) Create(dir, name string, size uint64) (types.WritableFile, error) {
	node := &inode{visibleData: make([]byte, size), allocatedBytes: int64(size)}
	err := f.runOperation(func() error {
		if _, err := f.dirTable.find(dir, name); err == nil {
			return fmt.Errorf("disk: %s/%s: %w", dir, name, fs.ErrExist)
		}
		if err := f.reserveSpace(node.allocatedBytes); err != nil {
			return err
		}
		f.dirTable.applyChange(&dirChange{dir: dir, newName: name, file: node})
		return nil
	})
	if err != nil {
		return nil, err
	}
	return &openFile{fs: f, dir: dir, inode: node, needsDirSync: true}, nil
}

// OpenReader opens a file for reading.
func (f *fileSystem) OpenReader(dir, name string) (types.ReadableFile, error) {
	return f.OpenWriter(dir, name)
}

// OpenWriter opens a file for reading and writing.
func (f *fileSystem) OpenWriter(dir, name string) (types.WritableFile, error) {
	opened := &openFile{fs: f, dir: dir}
	err := f.runOperation(func() (err error) {
		opened.inode, err = f.dirTable.find(dir, name)
		return err
	})
	if err != nil {
		return nil, err
	}
	return opened, nil
}

// Delete durably removes a file. Open handles stay usable.
func (f *fileSystem) Delete(dir, name string) error {
	err := f.runOperation(func() error {
		removed, err := f.dirTable.find(dir, name)
		if err != nil {
			return err
		}
		f.dirTable.applyChange(&dirChange{dir: dir, oldName: name})
		return f.reserveSpace(-removed.allocatedBytes)
	})
	if err != nil {
		return err
	}
	return f.SyncDir(dir)
}

// Rename renames a file.
func (f *fileSystem) Rename(dir, from, to string) error {
	return f.runOperation(func() error {
		moved, err := f.dirTable.find(dir, from)
		if err != nil {
			return err
		}
		if replaced, err := f.dirTable.find(dir, to); err == nil {
			if err := f.reserveSpace(-replaced.allocatedBytes); err != nil {
				return err
			}
		}
		f.dirTable.applyChange(&dirChange{dir: dir, oldName: from, newName: to, file: moved})
		return nil
	})
}

// SyncDir makes the entries of a directory durable.
func (f *fileSystem) SyncDir(dir string) error {
	var pending []*dirChange
	if err := f.runOperation(func() error {
		pending = f.dirTable.unsyncedChanges(dir)
		return nil
	}); err != nil {
		return err
	}
	return f.sync(f.handle,
		func() { f.dirTable.persistChanges(pending, f.rng, false /* failed */) },
		func() { f.dirTable.persistChanges(pending, f.rng, true /* failed */) })
}

// runOperation runs a disk operation unless the process has exited.
func (f *fileSystem) runOperation(call func() error) error {
	if err := f.waitWhileStalled(f.handle); err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.handle.hasExited() {
		return errProcessExited
	}
	return call()
}

type openFile struct {
	fs  *fileSystem
	dir string
	*inode
	// needsDirSync is set until the file's first sync. That sync also syncs the directory, as raft-wal
	// does for files that it created.
	needsDirSync bool
}

// ReadAt reads the file's current contents, including unsynced writes.
func (f *openFile) ReadAt(p []byte, offset int64) (n int, err error) {
	err = f.fs.runOperation(func() error {
		if offset < int64(len(f.visibleData)) {
			n = copy(p, f.visibleData[offset:])
		}
		if n < len(p) {
			return io.EOF
		}
		return nil
	})
	return n, err
}

// WriteAt writes without syncing. On a full disk it writes as much as fits.
func (f *openFile) WriteAt(p []byte, offset int64) (n int, err error) {
	err = f.fs.runOperation(func() error {
		spaceErr := error(nil)
		if extra := offset + int64(len(p)) - f.allocatedBytes; extra > 0 {
			spaceErr = f.fs.reserveSpace(extra)
			if spaceErr == nil {
				f.allocatedBytes += extra
			} else {
				p = p[:max(0, int64(len(p))-extra)]
			}
		}
		n = len(p)
		if n > 0 {
			f.write(p, offset)
		}
		return spaceErr
	})
	return n, err
}

// Sync makes the written data durable.
func (f *openFile) Sync() error {
	var pending []*unsyncedWriteBatch
	if err := f.fs.runOperation(func() error {
		pending = f.beginSync()
		return nil
	}); err != nil {
		return err
	}
	d := f.fs.device
	err := d.sync(f.fs.handle,
		func() { f.endSync(pending, d.rng, false /* failed */) },
		func() { f.endSync(pending, d.rng, true /* failed */) })
	if err != nil || !f.needsDirSync {
		return err
	}
	f.needsDirSync = false
	return f.fs.SyncDir(f.dir)
}

// Close closes the file. It has no effect on the disk.
func (f *openFile) Close() error { return nil }
