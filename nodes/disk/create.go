//go:build unix

package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"lockstep/nodes/group/raftwire"
)

const (
	// unfinished is a folder in a data directory with contents that are not complete yet.
	unfinished = "unfinished"
	// retired is the beginning of the names of folders with the contents that a directory had before.
	retired = "before-epoch-"
	// auditLog is the folder of the audit log. Its records remain true when the node gets other data.
	auditLog = "audit"
)

// contents are the names that belong to a node, in the order in which they appear in a new directory. A
// directory without the last one is not complete, and no node uses it.
func contents() []string { return []string{lockFile, logDir, snapshotDir, identityFile} }

// CheckEmpty returns ErrNotEmpty, wrapped, if the directory contains anything besides an audit log.
// It may be missing.
func CheckEmpty(directory string) error {
	files, err := os.ReadDir(directory)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("disk: %w", err)
	}
	for _, f := range files {
		if name := f.Name(); !slices.Contains([]string{"lost+found", unfinished, auditLog}, name) {
			return fmt.Errorf("%w: %s has %s", ErrNotEmpty, directory, name)
		}
	}
	return nil
}

// Create creates a data directory with the contents that fill writes to its stores. Until it succeeds, no
// node can use the directory. cfg.Identity must be complete. It returns ErrNotEmpty for a directory with
// contents.
func Create(cfg Config, logger *slog.Logger, fill func(raftwire.Stores) error) error {
	if err := CheckEmpty(cfg.Directory); err != nil {
		return err
	}
	if err := prepare(cfg, logger, fill); err != nil {
		return err
	}
	return publish(cfg.Directory)
}

// Replace replaces the contents of the data directory of a stopped node. The old contents stay in a
// folder of the directory, whose path it returns.
func Replace(cfg Config, logger *slog.Logger, fill func(raftwire.Stores) error) (old string, err error) {
	held, err := lock(cfg.Directory)
	if err != nil {
		return "", err
	}
	defer held.Close()
	if err := prepare(cfg, logger, fill); err != nil {
		return "", err
	}
	old = filepath.Join(cfg.Directory, fmt.Sprintf("%s%d", retired, cfg.Identity.Epoch))
	if err := os.Mkdir(old, 0o700); err != nil {
		return "", fmt.Errorf("disk: %w", err)
	}
	for _, name := range slices.Backward(contents()) { // the identity goes first, so that no node uses what remains
		if err := os.Rename(filepath.Join(cfg.Directory, name), filepath.Join(old, name)); err != nil {
			return "", fmt.Errorf("disk: %w", err)
		}
	}
	return old, errors.Join(SyncDir(old), publish(cfg.Directory))
}

// Undo puts the old contents back if Replace was interrupted. No node has used the new ones before their
// identity is in place.
func Undo(directory string) error {
	if !begun(directory) {
		return nil
	}
	if _, err := os.Lstat(filepath.Join(directory, identityFile)); !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	moved, err := filepath.Glob(filepath.Join(directory, retired+"*", identityFile)) // in order of their epochs
	if err != nil || len(moved) == 0 {
		return err
	}
	old := filepath.Dir(moved[len(moved)-1])
	for _, name := range contents() {
		from, to := filepath.Join(old, name), filepath.Join(directory, name)
		if _, err := os.Lstat(from); errors.Is(err, fs.ErrNotExist) {
			continue // it has not been moved
		}
		if err := errors.Join(os.RemoveAll(to), os.Rename(from, to)); err != nil {
			return fmt.Errorf("disk: %w", err)
		}
	}
	return errors.Join(os.Remove(old), SyncDir(directory))
}

// begun reports whether Create or Replace has begun in a directory and has not finished.
func begun(directory string) bool {
	_, err := os.Lstat(filepath.Join(directory, unfinished))
	return err == nil
}

// prepare writes the contents to the folder for unfinished ones.
func prepare(cfg Config, logger *slog.Logger, fill func(raftwire.Stores) error) error {
	target := cfg.Directory
	cfg.Directory = filepath.Join(target, unfinished)
	if err := os.RemoveAll(cfg.Directory); err != nil {
		return fmt.Errorf("disk: %w", err)
	}
	d, err := Open(cfg, logger)
	if err != nil {
		return errors.Join(err, os.RemoveAll(cfg.Directory))
	}
	if err := errors.Join(fill(d.Stores()), d.Close()); err != nil {
		return errors.Join(err, os.RemoveAll(cfg.Directory))
	}
	return inherit(target, cfg.Directory)
}

// publish moves the prepared contents to their places.
func publish(directory string) error {
	from := filepath.Join(directory, unfinished)
	for _, name := range contents() {
		if name == identityFile {
			if err := SyncDir(directory); err != nil {
				return fmt.Errorf("disk: %w", err)
			}
		}
		if err := os.Rename(filepath.Join(from, name), filepath.Join(directory, name)); err != nil {
			return fmt.Errorf("disk: %w", err)
		}
	}
	if err := os.Remove(from); err != nil {
		return fmt.Errorf("disk: %w", err)
	}
	return SyncDir(directory)
}

// GiveToOwner gives all files in a data directory to the owner of the directory. An administrator calls it
// after opening the directory, which may create files.
func GiveToOwner(directory string) error { return inherit(directory, directory) }

// inherit gives new files the owner of the data directory. An administrator may create them for a node
// that runs as another user.
func inherit(from, to string) error {
	info, err := os.Stat(from)
	if err != nil {
		return fmt.Errorf("disk: %w", err)
	}
	owner, known := info.Sys().(*syscall.Stat_t)
	if !known || os.Geteuid() != 0 || owner.Uid == 0 {
		return nil
	}
	return filepath.WalkDir(to, func(path string, _ fs.DirEntry, err error) error {
		if err == nil {
			err = os.Lchown(path, int(owner.Uid), int(owner.Gid))
		}
		return err
	})
}
