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

// position identifies the last entry that a snapshot or a log contains.
type position struct{ index, term uint64 }

// before reports whether a log that ends at p is older than one that ends at q.
func (p position) before(q position) bool {
	return p.term < q.term || p.term == q.term && p.index < q.index
}

// snapshotStore wraps the snapshot store. It rejects stale snapshots (rule U9) and halts the process
// on storage errors.
type snapshotStore struct {
	inner raft.SnapshotStore
	guard *guard
	// publish serializes snapshot completion.
	publish sync.Mutex
	last    atomic.Pointer[position]
	// membersIndex is the index of the last membership change in the newest snapshot.
	membersIndex atomic.Uint64
}

func openSnapshots(inner raft.SnapshotStore, g *guard) (*snapshotStore, error) {
	s := &snapshotStore{inner: inner, guard: g}
	s.last.Store(&position{})
	kept, err := inner.List()
	if err != nil {
		return nil, fmt.Errorf("raftwire: snapshot store: %w", err)
	}
	for _, meta := range kept {
		if meta.Index > s.newest().index {
			s.last.Store(&position{meta.Index, meta.Term})
			s.membersIndex.Store(meta.ConfigurationIndex)
		}
	}
	return s, nil
}

// newest returns the last entry of the newest durable snapshot, or the zero position if the store
// is empty.
func (s *snapshotStore) newest() position { return *s.last.Load() }

// Create begins a snapshot. Its only error is ErrNotNewer.
func (s *snapshotStore) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	if have := s.newest(); index <= have.index {
		return nil, fmt.Errorf("%w: index %d, existing snapshot at index %d", ErrNotNewer, index, have.index)
	}
	watch := s.guard.watch("creating a snapshot")
	inner, err := s.inner.Create(version, index, term, configuration, configurationIndex, trans)
	watch.Stop()
	if err != nil {
		s.guard.failed("snapshot store: failed to create snapshot at index %d: %w", index, err)
	}
	return &snapshotSink{store: s, inner: inner, at: position{index, term}, membersIndex: configurationIndex}, nil
}

// List returns the snapshots, newest first.
func (s *snapshotStore) List() ([]*raft.SnapshotMeta, error) {
	kept, err := s.inner.List()
	if err != nil {
		s.guard.failed("snapshot store: %w", err)
	}
	return kept, nil
}

// Open opens a snapshot. It fails only if a newer snapshot has replaced this one in the meantime.
func (s *snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	watch := s.guard.watch("opening a snapshot")
	meta, source, err := s.inner.Open(id)
	watch.Stop()
	if err == nil {
		return meta, source, nil
	}
	kept, _ := s.List()
	if slices.ContainsFunc(kept, func(m *raft.SnapshotMeta) bool { return m.ID == id }) {
		s.guard.failed("snapshot store: failed to open %s: %w", id, err)
	}
	return nil, nil, fmt.Errorf("raftwire: snapshot %s was replaced by a newer one: %w", id, err)
}

// snapshotSink is a snapshot being written.
type snapshotSink struct {
	store *snapshotStore
	inner raft.SnapshotSink
	at    position
	// membersIndex is the index of the last membership change in the snapshot.
	membersIndex uint64
	// ended is set by the first call to Close or Cancel, so that Raft's later calls have no effect.
	ended  bool
	result error
}

// ID returns the snapshot's ID.
func (s *snapshotSink) ID() string { return s.inner.ID() }

// Write appends to the snapshot. It halts the process instead of returning an error.
func (s *snapshotSink) Write(p []byte) (int, error) {
	watch := s.store.guard.watch("writing a snapshot")
	n, err := s.inner.Write(p)
	watch.Stop()
	if err != nil {
		s.store.guard.failed("snapshot store: failed to write snapshot at index %d: %w", s.at.index, err)
	}
	return n, nil
}

// Close persists and publishes the snapshot. It returns ErrNotNewer if a newer snapshot was published
// first. It is idempotent, because Raft calls it twice.
func (s *snapshotSink) Close() error {
	if !s.ended {
		s.result = s.finish()
		s.ended = true
	}
	return s.result
}

func (s *snapshotSink) finish() error {
	s.store.publish.Lock()
	defer s.store.publish.Unlock()
	if have := s.store.newest(); s.at.index <= have.index {
		s.Cancel()
		return fmt.Errorf("%w: index %d, existing snapshot at index %d", ErrNotNewer, s.at.index, have.index)
	}
	watch := s.store.guard.watch("finishing a snapshot")
	err := s.inner.Close()
	watch.Stop()
	if err != nil {
		s.store.guard.failed("snapshot store: failed to finalize snapshot at index %d: %w", s.at.index, err)
	}
	s.store.last.Store(&s.at)
	s.store.membersIndex.Store(s.membersIndex)
	return nil
}

// Cancel discards the snapshot. It does nothing after Close.
func (s *snapshotSink) Cancel() error {
	if s.ended {
		return nil
	}
	s.ended = true
	if err := s.inner.Cancel(); err != nil {
		s.store.guard.failed("snapshot store: failed to discard snapshot at index %d: %w", s.at.index, err)
	}
	return nil
}
