package stores

import (
	"fmt"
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
// Deletions wait for a pending rotation, as appends do.
//
// Close waits for in-flight calls, because raft-wal 0.4.0 panics if one outlives the log.
type walStore struct {
	*wal.WAL
	segmentVFS *errorRecordingVFS
	rotation   *rotationTracker

	// closeMu is read-locked by every call, and write-locked while the log is being closed.
	closeMu sync.RWMutex
	closed  bool
}

// withOpenLog runs call while keeping the log open. It returns wal.ErrClosed if the log is already closed.
func (l *walStore) withOpenLog(call func() error) error {
	l.closeMu.RLock()
	defer l.closeMu.RUnlock()
	if l.closed {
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
func (l *walStore) FirstIndex() (uint64, error) { return withOpenLogResult(l, l.WAL.FirstIndex) }

// LastIndex returns the index of the last entry, or 0 if the log is empty.
func (l *walStore) LastIndex() (uint64, error) { return withOpenLogResult(l, l.WAL.LastIndex) }

// GetLog reads an entry. It returns raft.ErrLogNotFound if the entry is missing.
func (l *walStore) GetLog(index uint64, e *raft.Log) error {
	return l.withOpenLog(func() error {
		switch first, err := l.WAL.FirstIndex(); {
		case err != nil:
			return err
		case index < first:
			return raft.ErrLogNotFound
		}
		return l.WAL.GetLog(index, e)
	})
}

// DeleteRange deletes entries at the beginning or at the end of the log.
func (l *walStore) DeleteRange(first, last uint64) error {
	return l.withOpenLog(func() error {
		if l.rotation.waitIfPending() {
			testprobe.Reached(testprobe.DiskDeleteWaitedForRotation)
		}
		return l.WAL.DeleteRange(first, last)
	})
}

// Set stores a value.
func (l *walStore) Set(key, value []byte) error {
	return l.withOpenLog(func() error { return l.WAL.Set(key, value) })
}

// Get reads a value. It returns an error if the key is missing.
func (l *walStore) Get(key []byte) ([]byte, error) {
	return withOpenLogResult(l, func() ([]byte, error) { return l.WAL.Get(key) })
}

// SetUint64 stores a number.
func (l *walStore) SetUint64(key []byte, value uint64) error {
	return l.withOpenLog(func() error { return l.WAL.SetUint64(key, value) })
}

// GetUint64 reads a number. It returns an error if the key is missing.
func (l *walStore) GetUint64(key []byte) (uint64, error) {
	return withOpenLogResult(l, func() (uint64, error) { return l.WAL.GetUint64(key) })
}

// Close waits for in-flight calls and closes the log.
func (l *walStore) Close() error {
	l.rotation.close()
	l.closeMu.Lock()
	defer l.closeMu.Unlock()
	l.closed = true
	return l.WAL.Close()
}

// StoreLog appends one entry.
func (l *walStore) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

// StoreLogs appends entries; they are durable when it returns nil.
func (l *walStore) StoreLogs(entries []*raft.Log) error {
	l.rotation.waitIfPending()
	err := l.withOpenLog(func() error { return l.WAL.StoreLogs(entries) })
	if err == nil {
		return nil
	}
	if cause := l.segmentVFS.lastCreateErr.Load(); cause != nil {
		testprobe.Reached(testprobe.DiskSegmentCreationFailed)
		return fmt.Errorf("disk: %w: failed to create the next segment: %w", err, *cause)
	}
	return fmt.Errorf("disk: %w", err)
}

// errorRecordingVFS wraps the VFS to record the last file creation error.
type errorRecordingVFS struct {
	types.VFS
	lastCreateErr atomic.Pointer[error]
}

// Create creates a file of the given size and allocates its space on the disk.
func (s *errorRecordingVFS) Create(dir, name string, size uint64) (types.WritableFile, error) {
	f, err := s.VFS.Create(dir, name, size)
	if err != nil {
		err = fmt.Errorf("%d bytes in %s: %w", size, dir, err)
		s.lastCreateErr.Store(&err)
		return nil, err
	}
	return f, nil
}

// OpenWriter opens an existing file.
func (s *errorRecordingVFS) OpenWriter(dir, name string) (types.WritableFile, error) {
	f, err := s.VFS.OpenWriter(dir, name)
	if err != nil {
		return nil, err
	}
	return f, nil
}
