package disk

import (
	"os"
	"syscall"

	"github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/types"
	"golang.org/x/sys/unix"
)

// zeroFillBuffer is used to zero-fill a segment ahead of the write position. An append that has to extend the
// zeroed region takes about twice as long.
var zeroFillBuffer [128 << 10]byte

func newLogVFS() types.VFS { return zeroFillVFS{fs.New()} }

// zeroFillVFS creates segments that are zero-filled ahead of the write position. The first write to a preallocated
// block updates the file's extents, so without this most appends would also have to sync metadata.
type zeroFillVFS struct{ *fs.FS }

// Create implements types.VFS.
func (z zeroFillVFS) Create(dir, name string, size uint64) (types.WritableFile, error) {
	created, err := z.FS.Create(dir, name, size)
	if file, ok := created.(*fs.File); ok {
		return &zeroFillSegment{File: file, preallocatedSize: int64(size)}, nil
	}
	return created, err
}

// OpenWriter implements types.VFS. An existing segment is not zero-filled, because recovery rewrites it in place.
func (z zeroFillVFS) OpenWriter(dir, name string) (types.WritableFile, error) {
	opened, err := z.FS.OpenWriter(dir, name)
	if file, ok := opened.(*os.File); ok && err == nil {
		return reopenedSegment{file}, nil
	}
	return opened, err
}

// reopenedSegment is a log file that an earlier process created.
type reopenedSegment struct{ *os.File }

// Sync flushes everything except the modification time to disk.
func (s reopenedSegment) Sync() error { return syncFileData(s.File) }

// zeroFillSegment is a newly created, preallocated log file. It is not safe for concurrent use.
type zeroFillSegment struct {
	*fs.File
	// writtenOffset is the highest offset written so far. It is safe to write zeroes past it.
	writtenOffset, preallocatedSize int64
	hasSyncedOnce                   bool
}

// WriteAt implements io.WriterAt.
func (s *zeroFillSegment) WriteAt(p []byte, offset int64) (int, error) {
	if end := offset + int64(len(p)); end > s.writtenOffset {
		s.writtenOffset = max(end, min(end+int64(len(zeroFillBuffer)), s.preallocatedSize))
		if _, err := s.File.WriteAt(zeroFillBuffer[:s.writtenOffset-end], end); err != nil {
			return 0, err
		}
	}
	return s.File.WriteAt(p, offset)
}

// Sync flushes everything except the modification time to disk.
func (s *zeroFillSegment) Sync() error {
	if !s.hasSyncedOnce {
		s.hasSyncedOnce = true
		return s.File.Sync() // also syncs the directory
	}
	return syncFileData(&s.File.File)
}

func syncFileData(f *os.File) error {
	err := error(unix.EINTR)
	for err == unix.EINTR { //nolint:errorlint // it is not wrapped
		err = unix.Fdatasync(int(f.Fd()))
	}
	if err != nil {
		return &os.PathError{Op: "sync", Path: f.Name(), Err: err}
	}
	return nil
}

// isFileUnchangedFast is the fast path for verifyPath. It uses statx to avoid reading timestamps, because on
// Linux 6.13 and later, reading them forces the next append to update the inode.
func isFileUnchangedFast(path string, info os.FileInfo) bool {
	const fields = unix.STATX_INO | unix.STATX_SIZE
	var now unix.Statx_t
	was, ok := info.Sys().(*syscall.Stat_t)
	if !ok || unix.Statx(unix.AT_FDCWD, path, 0, fields, &now) != nil || now.Mask&fields != fields {
		return false
	}
	return now.Ino == was.Ino && unix.Mkdev(now.Dev_major, now.Dev_minor) == was.Dev && int64(now.Size) >= was.Size
}
