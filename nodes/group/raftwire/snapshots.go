package raftwire

import (
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

var (
	_ raft.SnapshotStore = (*snapshotStore)(nil)
	_ raft.SnapshotSink  = (*snapshotSink)(nil)
)

type logPosition struct{ index, term uint64 }

// isOlderThan reports whether a log that ends at p is older than one that ends at q.
func (p logPosition) isOlderThan(q logPosition) bool {
	return p.term < q.term || p.term == q.term && p.index < q.index
}

// snapshotStore wraps the snapshot store. It rejects stale snapshots (rule U9) and halts the process
// on storage errors.
type snapshotStore struct {
	inner      raft.SnapshotStore
	storeGuard *storeFailureGuard
	// publishMu serializes snapshot completion.
	publishMu      sync.Mutex
	newestPosition atomic.Pointer[logPosition]
	membersIndex   atomic.Uint64
}

func openSnapshotStore(inner raft.SnapshotStore, g *storeFailureGuard) (*snapshotStore, error) {
	s := &snapshotStore{inner: inner, storeGuard: g}
	s.newestPosition.Store(&logPosition{})
	kept, err := inner.List()
	if err != nil {
		return nil, fmt.Errorf("raftwire: snapshot store: %w", err)
	}
	for _, meta := range kept {
		if meta.Index > s.lastSnapshotPosition().index {
			s.newestPosition.Store(&logPosition{meta.Index, meta.Term})
			s.membersIndex.Store(meta.ConfigurationIndex)
		}
	}
	return s, nil
}

// lastSnapshotPosition returns the last entry of the newest durable snapshot, or the zero position if the store
// is empty.
func (s *snapshotStore) lastSnapshotPosition() logPosition { return *s.newestPosition.Load() }

// Create begins a snapshot. Its only error is ErrStaleSnapshot.
func (s *snapshotStore) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	if newest := s.lastSnapshotPosition(); index <= newest.index {
		return nil, fmt.Errorf("%w: index %d, existing snapshot at index %d", ErrStaleSnapshot, index, newest.index)
	}
	watchdog := s.storeGuard.startWatchdog("creating a snapshot")
	inner, err := s.inner.Create(version, index, term, configuration, configurationIndex, trans)
	watchdog.Stop()
	if err != nil {
		s.storeGuard.haltWithStoreError("snapshot store: failed to create snapshot at index %d: %w", index, err)
	}
	return &snapshotSink{store: s, inner: inner, position: logPosition{index, term}, membersIndex: configurationIndex}, nil
}

// List returns the snapshots, newest first.
func (s *snapshotStore) List() ([]*raft.SnapshotMeta, error) {
	kept, err := s.inner.List()
	if err != nil {
		s.storeGuard.haltWithStoreError("snapshot store: %w", err)
	}
	return kept, nil
}

// Open opens a snapshot. It fails only if a newer snapshot has replaced this one in the meantime.
func (s *snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	watchdog := s.storeGuard.startWatchdog("opening a snapshot")
	meta, source, err := s.inner.Open(id)
	watchdog.Stop()
	if err == nil {
		return meta, source, nil
	}
	kept, _ := s.List()
	if slices.ContainsFunc(kept, func(m *raft.SnapshotMeta) bool { return m.ID == id }) {
		s.storeGuard.haltWithStoreError("snapshot store: failed to open %s: %w", id, err)
	}
	return nil, nil, fmt.Errorf("raftwire: snapshot %s was replaced by a newer one: %w", id, err)
}

type snapshotSink struct {
	store        *snapshotStore
	inner        raft.SnapshotSink
	position     logPosition
	membersIndex uint64
	// closed is set by the first call to Close or Cancel, so that Raft's later calls have no effect.
	closed   bool
	closeErr error
}

// ID returns the snapshot's ID.
func (s *snapshotSink) ID() string { return s.inner.ID() }

// Write appends to the snapshot. It halts the process instead of returning an error.
func (s *snapshotSink) Write(p []byte) (int, error) {
	watchdog := s.store.storeGuard.startWatchdog("writing a snapshot")
	n, err := s.inner.Write(p)
	watchdog.Stop()
	if err != nil {
		s.store.storeGuard.haltWithStoreError("snapshot store: failed to write snapshot at index %d: %w", s.position.index, err)
	}
	return n, nil
}

// Close persists and publishes the snapshot. It returns ErrStaleSnapshot if a newer snapshot was published
// first. It is idempotent, because Raft calls it twice.
func (s *snapshotSink) Close() error {
	if !s.closed {
		s.closeErr = s.publish()
		s.closed = true
	}
	return s.closeErr
}

func (s *snapshotSink) publish() error {
	s.store.publishMu.Lock()
	defer s.store.publishMu.Unlock()
	if newest := s.store.lastSnapshotPosition(); s.position.index <= newest.index {
		s.Cancel()
		return fmt.Errorf("%w: index %d, existing snapshot at index %d", ErrStaleSnapshot, s.position.index, newest.index)
	}
	watchdog := s.store.storeGuard.startWatchdog("finishing a snapshot")
	err := s.inner.Close()
	watchdog.Stop()
	if err != nil {
		s.store.storeGuard.haltWithStoreError("snapshot store: failed to finalize snapshot at index %d: %w", s.position.index, err)
	}
	s.store.newestPosition.Store(&s.position)
	s.store.membersIndex.Store(s.membersIndex)
	return nil
}

// Cancel discards the snapshot. It does nothing after Close.
func (s *snapshotSink) Cancel() error {
	if s.closed {
		return nil
	}
	s.closed = true
	if err := s.inner.Cancel(); err != nil {
		s.store.storeGuard.haltWithStoreError("snapshot store: failed to discard snapshot at index %d: %w", s.position.index, err)
	}
	return nil
}
