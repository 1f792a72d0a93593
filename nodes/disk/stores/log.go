package stores

import (
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/types"

	"lockstep/internal/testprobe"
)

var (
	_ raft.LogStore          = (*walStore)(nil)
	_ raft.MonotonicLogStore = (*walStore)(nil)
	_ raft.StableStore       = (*walStore)(nil)
)

// walStore wraps raft-wal and differs from it in four ways:
//
// It reports why an append failed. raft-wal creates the next segment in the background. If that
// fails, usually for lack of space, its next append only returns the error that the old segment is
// sealed.
//
// It hides deleted entries immediately. raft-wal keeps returning entries deleted from the start of its
// last segment until it is reopened.
//
// Deletions wait for a pending rotation, as appends do, and remove their files without blocking appends.
//
// Close waits for in-flight calls, because raft-wal 0.4.0 panics if one outlives the log.
type walStore struct {
	*wal.WAL
	segmentVFS      *errorRecordingVFS
	rotationTracker *rotationTracker
	deletionQueue   *deletionQueue
	logger          *slog.Logger

	// closeMu is read-locked by every call, and write-locked while the log is being closed.
	closeMu sync.RWMutex
	closed  bool
}

// withOpenLog runs call while keeping the log open. It returns wal.ErrClosed if the log is already closed.
func (s *walStore) withOpenLog(call func() error) error {
	s.closeMu.RLock()
	defer s.closeMu.RUnlock()
	if s.closed {
		return wal.ErrClosed
	}
	return call()
}

func withOpenLogResult[T any](l *walStore, call func() (T, error)) (value T, err error) {
	err = l.withOpenLog(func() (err error) {
		value, err = call()
		return err
	})
	return value, err
}

// FirstIndex returns the index of the first entry, or 0 if the log is empty.
func (s *walStore) FirstIndex() (uint64, error) { return withOpenLogResult(s, s.WAL.FirstIndex) }

// LastIndex returns the index of the last entry, or 0 if the log is empty.
func (s *walStore) LastIndex() (uint64, error) { return withOpenLogResult(s, s.WAL.LastIndex) }

// GetLog reads an entry. It returns raft.ErrLogNotFound if the entry is missing.
func (s *walStore) GetLog(index uint64, e *raft.Log) error {
	return s.withOpenLog(func() error {
		switch first, err := s.WAL.FirstIndex(); {
		case err != nil:
			return err
		case index < first:
			return raft.ErrLogNotFound
		}
		return s.WAL.GetLog(index, e)
	})
}

// DeleteRange deletes entries at the beginning or at the end of the log.
func (s *walStore) DeleteRange(first, last uint64) error {
	return s.withOpenLog(func() error {
		if s.rotationTracker.waitIfPending() {
			testprobe.Reached(testprobe.DiskDeleteWaitedForRotation)
		}
		removals, err := s.deletionQueue.deferDuring(func() error { return s.WAL.DeleteRange(first, last) })
		for _, remove := range removals {
			if err := remove(); err != nil { // the entries are already gone
				s.logger.Error("failed to remove an old log segment; the next start will try again", "error", err)
			}
		}
		return err
	})
}

// Set stores a value.
func (s *walStore) Set(key, value []byte) error {
	return s.withOpenLog(func() error { return s.WAL.Set(key, value) })
}

// Get reads a value. It returns an error if the key is missing.
func (s *walStore) Get(key []byte) ([]byte, error) {
	return withOpenLogResult(s, func() ([]byte, error) { return s.WAL.Get(key) })
}

// SetUint64 stores a number.
func (s *walStore) SetUint64(key []byte, value uint64) error {
	return s.withOpenLog(func() error { return s.WAL.SetUint64(key, value) })
}

// GetUint64 reads a number. It returns an error if the key is missing.
func (s *walStore) GetUint64(key []byte) (uint64, error) {
	return withOpenLogResult(s, func() (uint64, error) { return s.WAL.GetUint64(key) })
}

// Close waits for in-flight calls and closes the log.
func (s *walStore) Close() error {
	s.rotationTracker.close()
	s.closeMu.Lock()
	defer s.closeMu.Unlock()
	s.closed = true
	return s.WAL.Close()
}

// StoreLog appends one entry.
func (s *walStore) StoreLog(e *raft.Log) error { return s.StoreLogs([]*raft.Log{e}) }

// StoreLogs appends entries; they are durable when it returns nil.
func (s *walStore) StoreLogs(entries []*raft.Log) error {
	s.rotationTracker.waitIfPending()
	err := s.withOpenLog(func() error { return s.WAL.StoreLogs(entries) })
	if err == nil {
		return nil
	}
	if cause := s.segmentVFS.lastCreateErr.Load(); cause != nil {
		testprobe.Reached(testprobe.DiskSegmentCreationFailed)
		return fmt.Errorf("disk: %w: failed to create the next segment: %w", err, *cause)
	}
	return fmt.Errorf("disk: %w", err)
}

type errorRecordingVFS struct {
	types.VFS
	lastCreateErr atomic.Pointer[error]
}

// Create creates a file of the given size and allocates its space on the disk.
func (v *errorRecordingVFS) Create(dir, name string, size uint64) (types.WritableFile, error) {
	f, err := v.VFS.Create(dir, name, size)
	if err != nil {
		err = fmt.Errorf("%d bytes in %s: %w", size, dir, err)
		v.lastCreateErr.Store(&err)
		return nil, err
	}
	return f, nil
}

// OpenWriter opens an existing file.
func (v *errorRecordingVFS) OpenWriter(dir, name string) (types.WritableFile, error) {
	f, err := v.VFS.OpenWriter(dir, name)
	if err != nil {
		return nil, err
	}
	return f, nil
}
