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

// snapshotSink is a snapshot being written.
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
func (k *snapshotSink) ID() string { return k.meta.ID }

// Write appends to the snapshot.
func (k *snapshotSink) Write(p []byte) (int, error) {
	if k.closed {
		return 0, fs.ErrClosed
	}
	n, err := k.writer.Write(p)
	k.meta.Size += int64(n)
	return n, err
}

// Close syncs and publishes the snapshot, then removes old snapshots.
func (k *snapshotSink) Close() error {
	if k.closed {
		return nil
	}
	if err := k.writeFooterAndSync(); err != nil {
		return errors.Join(fmt.Errorf("disk: finish snapshot %s: %w", k.meta.ID, err), k.Cancel())
	}
	k.closed = true
	k.store.mu.Lock()
	defer k.store.mu.Unlock()
	if err := k.store.files.Rename(k.store.dir, k.tempName, k.meta.ID+SnapshotSuffix); err != nil {
		return errors.Join(fmt.Errorf("disk: %w", err), k.store.files.Delete(k.store.dir, k.tempName))
	}
	if err := k.store.files.SyncDir(k.store.dir); err != nil {
		return fmt.Errorf("disk: %w", err)
	}
	return k.store.deleteOldSnapshots()
}

func (k *snapshotSink) writeFooterAndSync() error {
	if err := writeFooter(k.writer, k.meta, func() (uint32, error) {
		err := k.writer.Flush()
		return k.checksum.Sum32(), err
	}); err != nil {
		return err
	}
	if err := k.writer.Flush(); err != nil {
		return err
	}
	if err := k.file.Sync(); err != nil {
		return err
	}
	return k.file.Close()
}

// Cancel discards the snapshot.
func (k *snapshotSink) Cancel() error {
	if k.closed {
		return nil
	}
	k.closed = true
	k.file.Close()
	if err := k.store.files.Delete(k.store.dir, k.tempName); err != nil {
		return fmt.Errorf("disk: %w", err)
	}
	return nil
}
