package disk

import (
	"os"
	"syscall"

	"github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/types"
	"golang.org/x/sys/unix"
)

// zeroes is written ahead of the entries. The append that syncs them takes about twice as long.
var zeroes [128 << 10]byte

// logFiles returns the files of the log.
func logFiles() types.VFS { return zeroing{fs.New()} }

// zeroing creates segments whose appends change no metadata. The first write to an allocated block changes the file's extents, and
// its sync has to write those, too.
type zeroing struct{ *fs.FS }

// Create implements types.VFS.
func (z zeroing) Create(dir, name string, size uint64) (types.WritableFile, error) {
	created, err := z.FS.Create(dir, name, size)
	if file, is := created.(*fs.File); is {
		return &segment{File: file, size: int64(size)}, nil
	}
	return created, err
}

// segment is a new file with size allocated bytes. One goroutine at a time may write and sync it.
type segment struct {
	*fs.File
	// Nothing was written beyond written, so zeroes do not change what the file reads as.
	written, size int64
	synced        bool
}

// WriteAt implements io.WriterAt.
func (s *segment) WriteAt(p []byte, at int64) (int, error) {
	if end := at + int64(len(p)); end > s.written {
		s.written = max(end, min(end+int64(len(zeroes)), s.size))
		if _, err := s.File.WriteAt(zeroes[:s.written-end], end); err != nil {
			return 0, err
		}
	}
	return s.File.WriteAt(p, at)
}

// Sync makes everything durable except for the time of the last change.
func (s *segment) Sync() error {
	if !s.synced {
		s.synced = true
		return s.File.Sync() // also syncs the directory
	}
	err := error(unix.EINTR)
	for err == unix.EINTR { //nolint:errorlint // it is not wrapped
		err = unix.Fdatasync(int(s.Fd()))
	}
	if err != nil {
		return &os.PathError{Op: "sync", Path: s.Name(), Err: err}
	}
	return nil
}

// knownIntact is the fast path of verifyPath. Unlike stat, it requests no timestamps: since Linux
// 6.13, reading them makes the next append update the inode.
func knownIntact(path string, info os.FileInfo) bool {
	const fields = unix.STATX_INO | unix.STATX_SIZE
	var now unix.Statx_t
	was, ok := info.Sys().(*syscall.Stat_t)
	if !ok || unix.Statx(unix.AT_FDCWD, path, 0, fields, &now) != nil || now.Mask&fields != fields {
		return false
	}
	return now.Ino == was.Ino && unix.Mkdev(now.Dev_major, now.Dev_minor) == was.Dev && int64(now.Size) >= was.Size
}
