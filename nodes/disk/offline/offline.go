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

// DirectoryState is the state in a stopped node's data directory.
type DirectoryState struct {
	recovery.SavedState
	Identity disk.Identity
	// LogEnd describes the end of the log. The last entries may be uncommitted.
	LogEnd raftwire.StoppedNodeState
}

// Read loads the newest snapshot and all log entries from a stopped node's data directory. It returns
// disk.ErrLocked if the node is running, and an error wrapping fs.ErrNotExist if the directory is uninitialized.
func Read(directory string, logger *slog.Logger) (DirectoryState, error) {
	if err := disk.RollBackReplace(directory); err != nil {
		return DirectoryState{}, err
	}
	identity, err := disk.ReadIdentity(directory)
	if err != nil {
		return DirectoryState{}, err
	}
	modTimes, err := readModTimes(directory)
	if err != nil {
		return DirectoryState{}, err
	}
	cfg := disk.DefaultConfig()
	cfg.Directory = directory
	cfg.Identity = identity
	cfg.MinFreeBytes = 0
	d, err := disk.Open(cfg, logger)
	if err != nil {
		return DirectoryState{}, err
	}
	state, end, err := recovery.ReadSavedState(d.RaftStores(), engine.DefaultLimits(), logger)
	if err := errors.Join(err, d.Close(), disk.ChownToDirOwner(directory), restoreModTimes(modTimes)); err != nil {
		return DirectoryState{}, fmt.Errorf("%s: %w", directory, err)
	}
	for _, modTime := range modTimes {
		if modTime.After(state.SavedAt) {
			state.SavedAt = modTime
		}
	}
	return DirectoryState{SavedState: state, Identity: identity, LogEnd: end}, nil
}

func readModTimes(directory string) (map[string]time.Time, error) {
	modTimes := map[string]time.Time{}
	err := filepath.WalkDir(directory, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() && entry.Name() == disk.LostAndFoundDir {
			return fs.SkipDir
		}
		if err != nil || entry.IsDir() {
			return err
		}
		info, err := entry.Info()
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err == nil {
			modTimes[path] = info.ModTime()
		}
		return err
	})
	return modTimes, err
}

// restoreModTimes restores the modification times changed by opening the log, so that they still show when
// the node last wrote.
func restoreModTimes(modTimes map[string]time.Time) error {
	for path, modTime := range modTimes {
		info, err := os.Stat(path)
		if err == nil && !info.ModTime().Equal(modTime) {
			err = os.Chtimes(path, time.Time{}, modTime)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// CheckDirUnused returns an error wrapping disk.ErrNotEmpty unless the directory is empty or belongs to a
// stopped node that never stored any data.
func CheckDirUnused(directory string, logger *slog.Logger) error {
	notEmpty := disk.CheckEmpty(directory)
	if notEmpty == nil {
		return nil
	}
	if _, err := Read(directory, logger); errors.Is(err, recovery.ErrNoData) {
		return nil
	}
	return notEmpty
}

// Create starts a new epoch in an unused data directory. s must not be used afterward. See CheckDirUnused
// and recovery.BeginEpoch for errors.
func Create(directory string, s recovery.SavedState, cfg recovery.Config, logger *slog.Logger) (begun recovery.EpochInfo, err error) {
	if err := os.MkdirAll(directory, 0o700); err != nil {
		return begun, err
	}
	if err := CheckDirUnused(directory, logger); err != nil {
		return begun, err
	}
	to, err := newEpochDiskConfig(directory, s, cfg)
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

// StartEpochInPlace starts a new epoch from the existing state in a stopped node's data directory. It moves the
// old contents to a subdirectory and returns its path.
func StartEpochInPlace(directory string, cfg recovery.Config, logger *slog.Logger) (begun recovery.EpochInfo, old string, err error) {
	have, err := Read(directory, logger)
	if err != nil {
		return recovery.EpochInfo{}, "", err
	}
	to, err := newEpochDiskConfig(directory, have.SavedState, cfg)
	if err != nil {
		return recovery.EpochInfo{}, "", err
	}
	old, err = disk.Replace(to, logger, func(stores raftwire.Stores) error {
		begun, err = recovery.BeginEpoch(stores, have.SavedState, cfg)
		return err
	})
	return begun, old, err
}

func newEpochDiskConfig(directory string, s recovery.SavedState, cfg recovery.Config) (disk.Config, error) {
	epoch, err := recovery.NextEpoch(s, cfg.Now, cfg.KnownIssuedToken)
	to := disk.DefaultConfig()
	to.Directory, to.Identity = directory, disk.Identity{Cluster: cfg.Cluster, Node: cfg.Node, Epoch: epoch}
	return to, err
}
