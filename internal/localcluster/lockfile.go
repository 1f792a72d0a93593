//go:build unix

package localcluster

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// LockDataDir locks the data directory until the returned file is closed or the process exits. It returns
// ErrInUse if another process holds the lock.
func (l DirLayout) LockDataDir() (*os.File, error) {
	if err := os.MkdirAll(l.RootDir, 0o700); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrDataDirUnusable, err)
	}
	f, err := os.OpenFile(l.lockFilePath(), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrDataDirUnusable, err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		defer f.Close()
		if !errors.Is(err, unix.EWOULDBLOCK) {
			return nil, fmt.Errorf("%w: failed to lock %s: %w", ErrDataDirUnusable, f.Name(), err)
		}
		who := "another lockstepd dev"
		if pid, _ := io.ReadAll(io.LimitReader(f, 32)); len(pid) > 0 {
			who += " (process " + strings.TrimSpace(string(pid)) + ")"
		}
		return nil, fmt.Errorf("data directory: %s is %w by %s: stop it, or use a different --data directory", l.RootDir, ErrInUse, who)
	}
	err = f.Truncate(0)
	if err == nil {
		_, err = fmt.Fprintln(f, os.Getpid())
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%w: %w", ErrDataDirUnusable, err), f.Close())
	}
	return f, nil
}
