//go:build unix

package disk

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// resyncFile rewrites a file in place and syncs it. If the previous process was killed before syncing,
// or its sync failed, the contents may be readable but not durable. A missing file is not an error.
func resyncFile(path string) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	data, err := io.ReadAll(f)
	if err == nil {
		_, err = f.WriteAt(data, 0)
	}
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// SyncDir makes the file names in a directory durable.
func SyncDir(path string) error {
	d, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

func readFileWithLimit(path string, limit int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, limit+1))
	if err == nil && int64(len(data)) > limit {
		err = fmt.Errorf("%w: %s is larger than %d bytes", ErrCorrupt, path, limit)
	}
	return data, err
}

// lockDirectory locks the directory for this process. The lock is released when the file is closed or the
// process exits for any reason.
func lockDirectory(directory string) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(directory, lockFile), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		f.Close()
		if errors.Is(err, unix.EWOULDBLOCK) {
			return nil, fmt.Errorf("%w: %s", ErrLocked, directory)
		}
		return nil, fmt.Errorf("disk: lock %s: %w", directory, err)
	}
	return f, nil
}

// FreeBytes returns the number of bytes available on the file system that contains directory.
func FreeBytes(directory string) (uint64, error) {
	var s unix.Statfs_t
	if err := unix.Statfs(directory, &s); err != nil {
		return 0, err
	}
	return availableBytes(&s), nil
}

// CheckWritable returns an error if a directory is missing, read-only, or out of space or inodes.
func CheckWritable(directory string) error {
	if err := unix.Access(directory, unix.W_OK|unix.X_OK); err != nil {
		return err
	}
	var s unix.Statfs_t
	if err := unix.Statfs(directory, &s); err != nil {
		return err
	}
	// File systems without a fixed limit report a total of zero.
	if s.Files > 0 && s.Ffree == 0 || s.Blocks > 0 && s.Bavail == 0 {
		return unix.ENOSPC
	}
	return nil
}
