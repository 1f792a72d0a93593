//go:build unix && probes

package disk

import (
	"syscall"
	"time"

	"github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/types"

	"lockstep/internal/probe/control"
)

// files returns the log's files on a disk whose faults are set in this process's control page.
// Production builds do not include this file.
func files() types.VFS {
	page, err := control.Mine()
	if err != nil {
		panic("disk: " + err.Error()) // the test's environment is invalid
	}
	if page == nil {
		return fs.New()
	}
	return &controlledFiles{fs.New(), page}
}

// stallLook is how often a stalled operation checks whether it may continue.
const stallLook = 5 * time.Millisecond

type controlledFiles struct {
	types.VFS
	page *control.Page
}

// pass waits while the disk is stalled, and returns the disk's faults.
func (v *controlledFiles) pass() control.Disk {
	d := v.page.Disk()
	for ; d.Stall; d = v.page.Disk() {
		time.Sleep(stallLook) //nolint:forbidigo // a real disk takes real time
	}
	return d
}

// Create implements types.VFS.
func (v *controlledFiles) Create(dir, name string, size uint64) (types.WritableFile, error) {
	if v.pass().Full {
		return nil, syscall.ENOSPC
	}
	f, err := v.VFS.Create(dir, name, size)
	if err != nil {
		return nil, err
	}
	return &controlledFile{f, v}, nil
}

// OpenWriter implements types.VFS.
func (v *controlledFiles) OpenWriter(dir, name string) (types.WritableFile, error) {
	v.pass()
	f, err := v.VFS.OpenWriter(dir, name)
	if err != nil {
		return nil, err
	}
	return &controlledFile{f, v}, nil
}

type controlledFile struct {
	types.WritableFile
	files *controlledFiles
}

// WriteAt writes into space that was allocated when the file was created, so it succeeds even on a
// full disk.
func (f *controlledFile) WriteAt(p []byte, at int64) (int, error) {
	f.files.pass()
	return f.WritableFile.WriteAt(p, at)
}

// Sync fails or is delayed if the control page says so.
func (f *controlledFile) Sync() error {
	d := f.files.pass()
	if d.FailSyncs {
		return syscall.EIO
	}
	if d.SyncDelay > 0 {
		time.Sleep(d.SyncDelay) //nolint:forbidigo // a real disk takes real time
	}
	return f.WritableFile.Sync()
}
