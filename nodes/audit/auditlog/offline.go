//go:build unix

package auditlog

import (
	"os"
	"strings"
	"time"
)

// LastEntry returns the epoch of the last log entry of which the audit log in a directory knows, and when its node applied that
// entry. Both are zero if there is no such entry.
func LastEntry(directory string) (epoch uint64, at time.Time) {
	file, err := os.Open(join(directory, positionFile))
	if err != nil {
		return 0, time.Time{}
	}
	defer file.Close()
	info, err := file.Stat()
	last := positionIn(file)
	if err != nil || last.Index == 0 {
		return 0, time.Time{}
	}
	return last.Epoch, info.ModTime()
}

// Retire moves the files of a log that is not open to a folder of its directory. A new cluster needs that, because its positions
// begin again.
func Retire(directory, folder string) error {
	files, err := os.ReadDir(directory)
	if err != nil {
		return err
	}
	to := join(directory, folder)
	if err := os.MkdirAll(to, 0o700); err != nil {
		return err
	}
	move := func(name string) error { return os.Rename(join(directory, name), join(to, name)) }
	for _, f := range files {
		if strings.HasPrefix(f.Name(), "audit.") && f.Name() != positionFile {
			if err := move(f.Name()); err != nil {
				return err
			}
		}
	}
	return move(positionFile) // last, so that the next start finishes the work after a crash
}
