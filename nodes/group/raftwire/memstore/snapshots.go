package memstore

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/hashicorp/raft"
)

// retainedSnapshots is the number of snapshots that a Store keeps, as in nodes/disk.
const retainedSnapshots = 2

var errSnapshotClosed = errors.New("memstore: snapshot is already closed")

// snapshot implements raft.SnapshotSink. It is immutable once closed.
type snapshot struct {
	store  *Store
	meta   raft.SnapshotMeta
	data   []byte
	closed bool
}

// Create begins a snapshot.
func (s *Store) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, _ raft.Transport,
) (raft.SnapshotSink, error) {
	return &snapshot{store: s, meta: raft.SnapshotMeta{
		Version: version, ID: fmt.Sprintf("%020d-%020d", index, term), Index: index, Term: term,
		Configuration: configuration.Clone(), ConfigurationIndex: configurationIndex,
	}}, nil
}

// ID returns the name of the snapshot.
func (snap *snapshot) ID() string { return snap.meta.ID }

// Write appends to the snapshot.
func (snap *snapshot) Write(p []byte) (int, error) {
	if snap.closed {
		return 0, errSnapshotClosed
	}
	snap.data = append(snap.data, p...)
	return len(p), nil
}

// Close adds the snapshot to the store and deletes all but the two newest snapshots.
func (snap *snapshot) Close() error {
	if snap.closed {
		return nil
	}
	snap.closed, snap.meta.Size = true, int64(len(snap.data))
	s := snap.store
	s.mu.Lock()
	defer s.mu.Unlock()
	all := append(slices.DeleteFunc(s.snapshots, func(old *snapshot) bool { return old.ID() == snap.ID() }), snap)
	slices.SortStableFunc(all, func(a, b *snapshot) int {
		return cmp.Or(cmp.Compare(a.meta.Index, b.meta.Index), cmp.Compare(a.meta.Term, b.meta.Term))
	})
	s.snapshots = all[max(0, len(all)-retainedSnapshots):]
	return nil
}

// Cancel discards the snapshot. It has no effect after Close.
func (snap *snapshot) Cancel() error {
	snap.closed = true
	return nil
}

// List returns the snapshots, newest first.
func (s *Store) List() (metas []*raft.SnapshotMeta, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, snap := range slices.Backward(s.snapshots) {
		meta := snap.meta
		metas = append(metas, &meta)
	}
	return metas, nil
}

// Open opens a snapshot.
func (s *Store) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(s.snapshots, func(snap *snapshot) bool { return snap.ID() == id })
	if i < 0 {
		return nil, nil, fmt.Errorf("memstore: no snapshot %q", id)
	}
	meta := s.snapshots[i].meta
	return &meta, io.NopCloser(bytes.NewReader(s.snapshots[i].data)), nil
}
