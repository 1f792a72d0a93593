//go:build unix

package backupfiles

import (
	"errors"
	"fmt"
	"io"
)

// ErrLowDiskSpace is returned for a backup that would fill the disk.
var ErrLowDiskSpace = errors.New("the disk is nearly full")

const bytesBetweenSpaceChecks = 1 << 20

// spaceCheckingWriter fails writes when the file system runs low on space, so that a backup cannot use
// up the space needed by the Raft log.
type spaceCheckingWriter struct {
	io.Writer
	directory            string
	minFreeBytes         uint64
	freeBytesFunc        func(directory string) (uint64, error)
	bytesUntilSpaceCheck int
}

func (s *spaceCheckingWriter) Write(p []byte) (int, error) {
	s.bytesUntilSpaceCheck -= len(p)
	if s.bytesUntilSpaceCheck < 0 {
		free, err := s.freeBytesFunc(s.directory)
		if err != nil {
			return 0, err
		}
		if free < s.minFreeBytes {
			return 0, fmt.Errorf("%w: %s has %d MiB left, and the node needs %d MiB: free some space, or keep fewer backups",
				ErrLowDiskSpace, s.directory, free>>20, s.minFreeBytes>>20)
		}
		s.bytesUntilSpaceCheck = bytesBetweenSpaceChecks
	}
	return s.Writer.Write(p)
}
