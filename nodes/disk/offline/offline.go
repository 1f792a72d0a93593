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
	recovery.State
	Identity disk.Identity
	// End says where the log ends. The last entries may never have been committed.
	End raftwire.End
}

// Read reads the data directory of a stopped node: the newest snapshot, and every entry of the log. It
// returns disk.ErrLocked while the node runs, and an error that wraps fs.ErrNotExist if the directory
// belongs to no node.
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
	state, end, err := recovery.Read(d.Stores(), engine.DefaultLimits(), logger)
	if err := errors.Join(err, d.Close(), disk.GiveToOwner(directory), setTimes(written)); err != nil {
		return Contents{}, fmt.Errorf("%s: %w", directory, err)
	}
	for _, at := range written {
		if at.After(state.Saved) {
			state.Saved = at
		}
	}
	return Contents{State: state, Identity: identity, End: end}, nil
}

// times returns when the node wrote each file of the directory.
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

// setTimes undoes what opening the log did to the times of its files. The next reader sees when the node wrote them.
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

// CheckUnused returns disk.ErrNotEmpty, wrapped, unless a directory is empty, or belongs to a stopped node that has never had data.
func CheckUnused(directory string, logger *slog.Logger) error {
	notEmpty := disk.CheckEmpty(directory)
	if notEmpty == nil {
		return nil
	}
	if _, err := Read(directory, logger); errors.Is(err, recovery.ErrEmpty) {
		return nil
	}
	return notEmpty
}

// Create begins a new epoch in an unused data directory. s must not be used any more. It returns the errors of CheckUnused and
// recovery.Begin.
func Create(directory string, s recovery.State, cfg recovery.Config, logger *slog.Logger) (begun recovery.Begun, err error) {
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
		begun, err = recovery.Begin(stores, s, cfg)
		return err
	}
	err = disk.Create(to, logger, fill)
	if errors.Is(err, disk.ErrNotEmpty) { // a node has waited in it
		_, err = disk.Replace(to, logger, fill)
	}
	return begun, err
}

// Renew begins a new epoch in the data directory of a stopped node, from the state that the directory
// has. The old contents stay in a folder of the directory, whose path it returns.
func Renew(directory string, cfg recovery.Config, logger *slog.Logger) (begun recovery.Begun, old string, err error) {
	have, err := Read(directory, logger)
	if err != nil {
		return recovery.Begun{}, "", err
	}
	to, err := target(directory, have.State, cfg)
	if err != nil {
		return recovery.Begun{}, "", err
	}
	old, err = disk.Replace(to, logger, func(stores raftwire.Stores) error {
		begun, err = recovery.Begin(stores, have.State, cfg)
		return err
	})
	return begun, old, err
}

// target returns the configuration of the new directory.
func target(directory string, s recovery.State, cfg recovery.Config) (disk.Config, error) {
	number, err := recovery.Next(s, cfg.Now, cfg.AboveToken)
	to := disk.DefaultConfig()
	to.Directory, to.Identity = directory, disk.Identity{Cluster: cfg.Cluster, Node: cfg.Node, Epoch: number}
	return to, err
}
