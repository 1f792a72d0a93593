//go:build unix

package disk

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/types"
	"github.com/jonboulle/clockwork"

	"lockstep/nodes/disk/stores"
	"lockstep/nodes/group/raftwire"
)

// Directory is an open data directory.
type Directory struct {
	path     string
	identity Identity
	lockFile *os.File
	// metaStore stores the log's segment list, the term and the vote. The directory closes it, because
	// raft-wal leaves it open and locked.
	metaStore   metadb.BoltMetaDB
	stores      *stores.Stores
	fileTracker *requiredFileTracker
}

// Open opens or creates the directory, locks it against other processes, and checks that it belongs
// to this node and that its newest snapshot is intact. Errors wrap ErrLocked, ErrIdentityMismatch,
// ErrCorrupt or ErrNoSpace, or come from the file system.
func Open(cfg Config, logger *slog.Logger) (*Directory, error) {
	return openWithVFS(cfg, logger, newLogVFS())
}

// openWithVFS is like Open, but takes the log's file system as an argument so that tests can inject faults.
func openWithVFS(cfg Config, logger *slog.Logger, vfs types.VFS) (*Directory, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(cfg.Directory, 0o700); err != nil {
		return nil, fmt.Errorf("disk: %w", err)
	}
	d := &Directory{path: cfg.Directory}
	if err := d.lockAndOpenStores(cfg, logger, vfs); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

func (d *Directory) lockAndOpenStores(cfg Config, logger *slog.Logger, vfs types.VFS) (err error) {
	d.lockFile, err = lockDirectory(cfg.Directory)
	if err != nil {
		return err
	}
	if err := checkFreeSpace(cfg); err != nil {
		return err
	}
	d.identity, err = checkOrWriteIdentity(cfg.Directory, cfg.Identity)
	if err != nil {
		return err
	}
	if err := makeDirs(cfg.Directory); err != nil {
		return fmt.Errorf("disk: %w", err)
	}
	logPath := filepath.Join(cfg.Directory, logDir)
	if err := resyncFile(filepath.Join(logPath, metadb.FileName)); err != nil {
		return fmt.Errorf("disk: failed to sync %s: %w", metadb.FileName, err)
	}
	if err := checkLogFiles(&d.metaStore, logPath); err != nil {
		return err
	}
	d.fileTracker = &requiredFileTracker{Files: osFiles{vfs}, metaStore: &d.metaStore, segmentsByName: map[string]*trackedFile{}}
	d.stores, err = stores.Open(stores.Config{
		LogDir:      logPath,
		SnapshotDir: filepath.Join(cfg.Directory, snapshotDir),
		Files:       d.fileTracker,
		MetaStore:   trackedMetaStore{&d.metaStore, d.fileTracker},
		SegmentSize: cfg.SegmentSize,
		Clock:       clockwork.NewRealClock(),
		Logger:      logger,
	})
	if err != nil {
		return err
	}
	if cfg.Identity.Epoch == 0 {
		if err := d.checkStoredEpoch(); err != nil {
			return err
		}
	}
	return d.fileTracker.trackPermanentFiles(cfg.Directory)
}

// checkStoredEpoch detects a damaged epoch in the identity file, which has no checksum. Every epoch after the
// first starts with a snapshot, and the node then takes the epoch from there.
func (d *Directory) checkStoredEpoch() error {
	snapshots, err := d.RaftStores().Snapshots.List()
	if err == nil && len(snapshots) == 0 && d.identity.Epoch > 1 {
		return fmt.Errorf("%w: %s names epoch %d, but there is no snapshot of that epoch: %s",
			ErrCorrupt, filepath.Join(d.path, identityFile), d.identity.Epoch, raftwire.DamagedDiskAdvice(d.identity.Node))
	}
	return err
}

func checkFreeSpace(cfg Config) error {
	have, err := FreeBytes(cfg.Directory)
	if err != nil {
		return fmt.Errorf("disk: failed to check free space in %s: %w", cfg.Directory, err)
	}
	if have < cfg.MinFreeBytes {
		return fmt.Errorf("%w: %s has %d MiB free but needs at least %d MiB; free some space or lower the limit",
			ErrNoSpace, cfg.Directory, have>>20, cfg.MinFreeBytes>>20)
	}
	return nil
}

func makeDirs(path string) error {
	for _, name := range []string{logDir, snapshotDir} {
		if err := os.MkdirAll(filepath.Join(path, name), 0o700); err != nil {
			return err
		}
	}
	return SyncDir(path)
}

// Identity returns the identity of the directory's owner.
func (d *Directory) Identity() Identity { return d.identity }

// RaftStores returns the stores for raftwire.Open.
func (d *Directory) RaftStores() raftwire.Stores { return d.stores.RaftStores() }

// FreeBytes returns the number of bytes that can still be written to the file system.
func (d *Directory) FreeBytes() (uint64, error) { return FreeBytes(d.path) }

// VerifyFiles returns ErrDataLost if any file in use by the stores would be missing after a restart.
func (d *Directory) VerifyFiles() error { return d.fileTracker.verifyAll() }

// ProbeWrites checks that the directory accepts new files and durable writes. It blocks while the disk
// is stalled.
func (d *Directory) ProbeWrites() error {
	for _, name := range []string{logDir, snapshotDir} {
		if err := CheckWritable(filepath.Join(d.path, name)); err != nil {
			return err
		}
	}
	f, err := os.OpenFile(filepath.Join(d.path, lockFile), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString("\n")
	return errors.Join(err, f.Sync(), f.Close())
}

// Close closes the stores and unlocks the directory. Raft must have been shut down.
func (d *Directory) Close() error {
	var problems []error
	if d.stores != nil {
		problems = append(problems, d.stores.Close())
	}
	problems = append(problems, d.metaStore.Close())
	if d.lockFile != nil {
		problems = append(problems, d.lockFile.Close())
	}
	return errors.Join(problems...)
}
