package raftwire

import (
	"errors"
	"io"
	"io/fs"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"lockstep/nodes/group/raftwire/memstore"
)

func TestU9_SnapshotStoreRejectsStaleSnapshot(t *testing.T) {
	h := newHaltRecorder()
	s, err := openSnapshotStore(memstore.New(), newTestGuard(h))
	require.NoError(t, err)
	begin := func(index uint64) (raft.SnapshotSink, error) {
		return s.Create(1, index, 2, raft.Configuration{}, 1, nil)
	}
	slow, err := begin(50)
	require.NoError(t, err)
	fast, err := begin(100)
	require.NoError(t, err)
	require.NoError(t, fast.Close())
	require.ErrorIs(t, slow.Close(), ErrStaleSnapshot, "one that was overtaken while it was written")
	for _, index := range []uint64{50, 100} {
		_, err := begin(index)
		require.ErrorIs(t, err, ErrStaleSnapshot)
	}
	require.Equal(t, logPosition{100, 2}, s.lastSnapshotPosition())
	kept, err := s.List()
	require.NoError(t, err)
	require.Len(t, kept, 1)
	_, _, err = s.Open("gone")
	require.Error(t, err, "one that is not there any more is no reason to halt")
	require.Empty(t, h.firstReason())
}

// pruningStore keeps only the newest snapshot.
type pruningStore struct{ raft.SnapshotStore }

func (s pruningStore) List() ([]*raft.SnapshotMeta, error) {
	kept, err := s.SnapshotStore.List()
	return kept[:min(1, len(kept))], err
}

func (s pruningStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if kept, err := s.List(); err != nil || kept[0].ID != id {
		return nil, nil, errors.Join(fs.ErrNotExist, err)
	}
	return s.SnapshotStore.Open(id)
}

func TestReplacedSnapshotIsNotDiskFailure(t *testing.T) {
	h := newHaltRecorder()
	s, err := openSnapshotStore(pruningStore{memstore.New()}, newTestGuard(h))
	require.NoError(t, err)
	var ids []string
	for _, index := range []uint64{50, 100} {
		sink, err := s.Create(1, index, 2, raft.Configuration{}, 1, nil)
		require.NoError(t, err)
		require.NoError(t, sink.Close())
		ids = append(ids, sink.ID())
	}
	_, _, err = s.Open(ids[0])
	require.ErrorIs(t, err, fs.ErrNotExist)
	require.ErrorContains(t, err, "was replaced by a newer one")
	require.Empty(t, h.reasons, "the node goes on")
	_, source, err := s.Open(ids[1])
	require.NoError(t, err)
	require.NoError(t, source.Close())
}
