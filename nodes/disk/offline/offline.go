//go:build unix

package offline

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"lockstep/engine"
	"lockstep/nodes/disk"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/recovery"
)

// Contents is the state in a stopped node's data directory.
type Contents struct {
	recovery.SavedState
	Identity disk.Identity
	// End describes the end of the log. The last entries may be uncommitted.
	End raftwire.FinalState
}

// Read loads the newest snapshot and all log entries from a stopped node's data directory. It returns
// disk.ErrLocked if the node is running, and an error wrapping fs.ErrNotExist if the directory is uninitialized.
func Read(directory string, logger *slog.Logger) (Contents, error) {
	if err := disk.Undo(directory); err != nil {
		return Contents{}, err
	}
	identity, err := disk.ReadIdentity(directory)
	if err != nil {
		return Contents{}, err
	}
	written, err := times(directory)
	if err != nil {
		return Contents{}, err
	}
	cfg := disk.DefaultConfig()
	cfg.Directory = directory
	cfg.Identity = identity
	cfg.MinFree = 0
	d, err := disk.Open(cfg, logger)
	if err != nil {
		return Contents{}, err
	}
	state, end, err := recovery.ReadSavedState(d.Stores(), engine.DefaultLimits(), logger)
	if err := errors.Join(err, d.Close(), disk.GiveToOwner(directory), setTimes(written)); err != nil {
		return Contents{}, fmt.Errorf("%s: %w", directory, err)
	}
	for _, at := range written {
		if at.After(state.SavedAt) {
			state.SavedAt = at
		}
	}
	return Contents{SavedState: state, Identity: identity, End: end}, nil
}

// times returns the modification time of each file in the directory.
func times(directory string) (map[string]time.Time, error) {
	written := map[string]time.Time{}
	err := filepath.WalkDir(directory, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		info, err := entry.Info()
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err == nil {
			written[path] = info.ModTime()
		}
		return err
	})
	return written, err
}

// setTimes restores the modification times changed by opening the log, so that they still show when
// the node last wrote.
func setTimes(written map[string]time.Time) error {
	for path, at := range written {
		info, err := os.Stat(path)
		if err == nil && !info.ModTime().Equal(at) {
			err = os.Chtimes(path, time.Time{}, at)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// CheckUnused returns an error wrapping disk.ErrNotEmpty unless the directory is empty or belongs to a
// stopped node that never stored any data.
func CheckUnused(directory string, logger *slog.Logger) error {
	notEmpty := disk.CheckEmpty(directory)
	if notEmpty == nil {
		return nil
	}
	if _, err := Read(directory, logger); errors.Is(err, recovery.ErrNoData) {
		return nil
	}
	return notEmpty
}

// Create starts a new epoch in an unused data directory. s must not be used afterward. See CheckUnused
// and recovery.BeginEpoch for errors.
func Create(directory string, s recovery.SavedState, cfg recovery.Config, logger *slog.Logger) (begun recovery.EpochInfo, err error) {
	if err := os.MkdirAll(directory, 0o700); err != nil {
		return begun, err
	}
	if err := CheckUnused(directory, logger); err != nil {
		return begun, err
	}
	to, err := target(directory, s, cfg)
	if err != nil {
		return begun, err
	}
	fill := func(stores raftwire.Stores) (err error) {
		begun, err = recovery.BeginEpoch(stores, s, cfg)
		return err
	}
	err = disk.Create(to, logger, fill)
	if errors.Is(err, disk.ErrNotEmpty) { // a node was started here but never joined a cluster
		_, err = disk.Replace(to, logger, fill)
	}
	return begun, err
}

// Renew starts a new epoch from the existing state in a stopped node's data directory. It moves the
// old contents to a subdirectory and returns its path.
func Renew(directory string, cfg recovery.Config, logger *slog.Logger) (begun recovery.EpochInfo, old string, err error) {
	have, err := Read(directory, logger)
	if err != nil {
		return recovery.EpochInfo{}, "", err
	}
	to, err := target(directory, have.SavedState, cfg)
	if err != nil {
		return recovery.EpochInfo{}, "", err
	}
	old, err = disk.Replace(to, logger, func(stores raftwire.Stores) error {
		begun, err = recovery.BeginEpoch(stores, have.SavedState, cfg)
		return err
	})
	return begun, old, err
}

// target returns the configuration of the new directory.
func target(directory string, s recovery.SavedState, cfg recovery.Config) (disk.Config, error) {
	number, err := recovery.NextEpoch(s, cfg.Now, cfg.KnownIssuedToken)
	to := disk.DefaultConfig()
	to.Directory, to.Identity = directory, disk.Identity{Cluster: cfg.Cluster, Node: cfg.Node, Epoch: number}
	return to, err
}
