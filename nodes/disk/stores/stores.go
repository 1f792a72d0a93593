package stores

import (
	"errors"
	"fmt"
	"log/slog"

	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
	"github.com/jonboulle/clockwork"

	"lockstep/nodes/group/raftwire"
)

// Config describes the stores to open. All fields are required.
type Config struct {
	// LogDir and SnapshotDir are two existing directories in Files.
	LogDir, SnapshotDir string
	Files               Files
	// MetaStore stores the term, the vote and the list of the log's segments. The caller closes it,
	// after Close or after a failed Open.
	MetaStore types.MetaStore
	// SegmentSize is the size of a log segment in bytes. Segments are preallocated.
	SegmentSize int
	// Clock is used for segment timestamps and log rate limiting.
	Clock  clockwork.Clock
	Logger *slog.Logger
}

// Stores holds a node's open stores.
type Stores struct {
	log       *walStore
	snapshots *snapshotStore
}

// Open syncs any writes left by a previous process, verifies the newest snapshot and opens the log.
// Errors either wrap ErrCorrupt or come from Files.
func Open(cfg Config) (*Stores, error) {
	s := new(Stores)
	var err error
	s.snapshots, err = openSnapshotStore(cfg.Files, cfg.SnapshotDir, cfg.Logger)
	if err != nil {
		return nil, err
	}
	s.log, err = openLog(cfg)
	if err != nil {
		return nil, err
	}
	return s, nil
}

// RaftStores returns the stores for raftwire.Open.
func (s *Stores) RaftStores() raftwire.Stores {
	return raftwire.Stores{Log: s.log, Stable: s.log, Snapshots: s.snapshots}
}

// Close closes the log. Raft must have been shut down.
func (s *Stores) Close() error { return s.log.Close() }

func openLog(cfg Config) (*walStore, error) {
	files := &errorRecordingVFS{VFS: cfg.Files}
	tracker := new(rotationTracker)
	filer := segmentFiler{
		SegmentFiler: segment.NewFiler(cfg.LogDir, files), files: cfg.Files, dir: cfg.LogDir,
		rotationTracker: tracker, deletionQueue: new(deletionQueue),
	}
	meta := rotationAwareMetaStore{cfg.MetaStore, tracker}
	if err := resyncLogTail(meta, cfg.Files, cfg.LogDir); err != nil {
		return nil, wrapOpenError(cfg.LogDir, err)
	}
	if err := finishInterruptedSeal(meta, filer, cfg.LogDir, cfg.Clock); err != nil {
		return nil, wrapOpenError(cfg.LogDir, err)
	}
	w, err := wal.Open(cfg.LogDir,
		wal.WithSegmentSize(cfg.SegmentSize),
		wal.WithSegmentFiler(filer),
		wal.WithMetaStore(meta),
		wal.WithLogger(raftwire.NewLogger(cfg.Logger, cfg.Clock)))
	if err != nil {
		return nil, wrapOpenError(cfg.LogDir, err)
	}
	return &walStore{WAL: w, segmentVFS: files, rotationTracker: tracker, deletionQueue: filer.deletionQueue, logger: cfg.Logger}, nil
}

func wrapOpenError(path string, err error) error {
	if errors.Is(err, ErrCorrupt) {
		return err
	}
	if errors.Is(err, wal.ErrCorrupt) {
		return fmt.Errorf("%w: the log in %s: %w", ErrCorrupt, path, err)
	}
	return fmt.Errorf("disk: failed to open the log in %s: %w", path, err)
}
