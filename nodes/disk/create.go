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
	// stagingDir is the staging subdirectory used by Create and Replace.
	stagingDir = "unfinished"
	// replacedDirPrefix is the name prefix for subdirectories that hold replaced data.
	replacedDirPrefix = "before-epoch-"
	// auditLogDir is the audit log subdirectory. It is preserved when the data is replaced.
	auditLogDir = "audit"
	// LostAndFoundDir is the subdirectory that the file system adds if the data directory is the root of a
	// volume. Only root can read it.
	LostAndFoundDir = "lost+found"
)

// dataDirEntries lists the entries of a data directory in the order they are moved into place. The identity
// file is last because it marks the directory as complete.
func dataDirEntries() []string { return []string{lockFile, logDir, snapshotDir, identityFile} }

// CheckEmpty returns an error wrapping ErrNotEmpty if the directory contains anything other than an
// audit log. A missing directory is treated as empty.
func CheckEmpty(directory string) error {
	files, err := os.ReadDir(directory)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("disk: %w", err)
	}
	for _, f := range files {
		if name := f.Name(); !slices.Contains([]string{LostAndFoundDir, stagingDir, auditLogDir}, name) {
			return fmt.Errorf("%w: %s contains %s", ErrNotEmpty, directory, name)
		}
	}
	return nil
}

// Create creates a data directory and calls fill to populate its stores. A node cannot use the directory until
// Create succeeds. cfg.Identity must be complete. It returns ErrNotEmpty if the directory is not empty.
func Create(cfg Config, logger *slog.Logger, fill func(raftwire.Stores) error) error {
	if err := CheckEmpty(cfg.Directory); err != nil {
		return err
	}
	if err := writeStagingDir(cfg, logger, fill); err != nil {
		return err
	}
	return commitStagingDir(cfg.Directory)
}

// Replace replaces the contents of a stopped node's data directory. It moves the old contents to a
// subdirectory and returns its path.
func Replace(cfg Config, logger *slog.Logger, fill func(raftwire.Stores) error) (old string, err error) {
	held, err := lockDirectory(cfg.Directory)
	if err != nil {
		return "", err
	}
	defer held.Close()
	if err := writeStagingDir(cfg, logger, fill); err != nil {
		return "", err
	}
	old = filepath.Join(cfg.Directory, fmt.Sprintf("%s%d", replacedDirPrefix, cfg.Identity.Epoch))
	if err := os.Mkdir(old, 0o700); err != nil {
		return "", fmt.Errorf("disk: %w", err)
	}
	for _, name := range slices.Backward(dataDirEntries()) { // move the identity first, so that a node cannot start on partial data
		if err := os.Rename(filepath.Join(cfg.Directory, name), filepath.Join(old, name)); err != nil {
			return "", fmt.Errorf("disk: %w", err)
		}
	}
	return old, errors.Join(SyncDir(old), commitStagingDir(cfg.Directory))
}

// RollBackReplace rolls back an interrupted Replace. This is safe because a node cannot use the new contents
// until the identity file is in place.
func RollBackReplace(directory string) error {
	if !hasStagingDir(directory) {
		return nil
	}
	if _, err := os.Lstat(filepath.Join(directory, identityFile)); !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	moved, err := filepath.Glob(filepath.Join(directory, replacedDirPrefix+"*", identityFile)) // sorted by epoch
	if err != nil || len(moved) == 0 {
		return err
	}
	old := filepath.Dir(moved[len(moved)-1])
	for _, name := range dataDirEntries() {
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

func hasStagingDir(directory string) bool {
	_, err := os.Lstat(filepath.Join(directory, stagingDir))
	return err == nil
}

func writeStagingDir(cfg Config, logger *slog.Logger, fill func(raftwire.Stores) error) error {
	target := cfg.Directory
	cfg.Directory = filepath.Join(target, stagingDir)
	if err := os.RemoveAll(cfg.Directory); err != nil {
		return fmt.Errorf("disk: %w", err)
	}
	d, err := Open(cfg, logger)
	if err != nil {
		return errors.Join(err, os.RemoveAll(cfg.Directory))
	}
	if err := errors.Join(fill(d.RaftStores()), d.Close()); err != nil {
		return errors.Join(err, os.RemoveAll(cfg.Directory))
	}
	return copyOwnership(target, cfg.Directory)
}

func commitStagingDir(directory string) error {
	from := filepath.Join(directory, stagingDir)
	for _, name := range dataDirEntries() {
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

// ChownToDirOwner changes the owner of all files in a data directory to match the directory. Call it after
// opening the directory as root, which may create files.
func ChownToDirOwner(directory string) error { return copyOwnership(directory, directory) }

// copyOwnership recursively copies ownership from one directory to another. This lets the node's user access
// files that were created by root.
func copyOwnership(from, to string) error {
	info, err := os.Stat(from)
	if err != nil {
		return fmt.Errorf("disk: %w", err)
	}
	owner, known := info.Sys().(*syscall.Stat_t)
	if !known || os.Geteuid() != 0 || owner.Uid == 0 {
		return nil
	}
	return filepath.WalkDir(to, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() && entry.Name() == LostAndFoundDir {
			return fs.SkipDir
		}
		if err == nil {
			err = os.Lchown(path, int(owner.Uid), int(owner.Gid))
		}
		return err
	})
}
