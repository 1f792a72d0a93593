package stores

import (
	"bufio"
	"errors"
	"fmt"
	"hash"
	"io/fs"

	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/types"
)

type snapshotSink struct {
	store    *snapshotStore
	meta     raft.SnapshotMeta
	tempName string
	file     types.WritableFile
	writer   *bufio.Writer
	checksum hash.Hash32
	closed   bool
}

// ID returns the snapshot's ID.
func (s *snapshotSink) ID() string { return s.meta.ID }

// Write appends to the snapshot.
func (s *snapshotSink) Write(p []byte) (int, error) {
	if s.closed {
		return 0, fs.ErrClosed
	}
	n, err := s.writer.Write(p)
	s.meta.Size += int64(n)
	return n, err
}

// Close syncs and publishes the snapshot, then removes old snapshots.
func (s *snapshotSink) Close() error {
	if s.closed {
		return nil
	}
	if err := s.writeFooterAndSync(); err != nil {
		return errors.Join(fmt.Errorf("disk: finish snapshot %s: %w", s.meta.ID, err), s.Cancel())
	}
	s.closed = true
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	if err := s.store.files.Rename(s.store.dir, s.tempName, s.meta.ID+SnapshotSuffix); err != nil {
		return errors.Join(fmt.Errorf("disk: %w", err), s.store.files.Delete(s.store.dir, s.tempName))
	}
	if err := s.store.files.SyncDir(s.store.dir); err != nil {
		// Syncing again may not make the name durable, so the next process must not rely on this file.
		return errors.Join(fmt.Errorf("disk: %w", err), s.store.files.Delete(s.store.dir, s.meta.ID+SnapshotSuffix))
	}
	return s.store.deleteOldSnapshots()
}

func (s *snapshotSink) writeFooterAndSync() error {
	if err := writeFooter(s.writer, s.meta, func() (uint32, error) {
		err := s.writer.Flush()
		return s.checksum.Sum32(), err
	}); err != nil {
		return err
	}
	if err := s.writer.Flush(); err != nil {
		return err
	}
	if err := s.file.Sync(); err != nil {
		return err
	}
	return s.file.Close()
}

// Cancel discards the snapshot.
func (s *snapshotSink) Cancel() error {
	if s.closed {
		return nil
	}
	s.closed = true
	s.file.Close()
	if err := s.store.files.Delete(s.store.dir, s.tempName); err != nil {
		return fmt.Errorf("disk: %w", err)
	}
	return nil
}
