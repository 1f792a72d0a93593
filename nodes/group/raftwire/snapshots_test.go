package raftwire

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"lockstep/nodes/group/raftwire/memstore"
)

func TestU9_SnapshotStoreRefusesWhatIsNotNewer(t *testing.T) {
	h := newHalts()
	s, err := openSnapshots(memstore.New(), testGuard(h))
	require.NoError(t, err)
	begin := func(index uint64) (raft.SnapshotSink, error) {
		return s.Create(1, index, 2, raft.Configuration{}, 1, nil)
	}
	slow, err := begin(50)
	require.NoError(t, err)
	fast, err := begin(100)
	require.NoError(t, err)
	require.NoError(t, fast.Close())
	require.ErrorIs(t, slow.Close(), ErrNotNewer, "one that was overtaken while it was written")
	for _, index := range []uint64{50, 100} {
		_, err := begin(index)
		require.ErrorIs(t, err, ErrNotNewer)
	}
	require.Equal(t, position{100, 2}, s.newest())
	kept, err := s.List()
	require.NoError(t, err)
	require.Len(t, kept, 1)
	_, _, err = s.Open("gone")
	require.Error(t, err, "one that is not there any more is no reason to halt")
	require.Empty(t, h.reason())
}

func TestImage(t *testing.T) {
	write := func() []byte {
		var b bytes.Buffer
		require.NoError(t, WriteImage(&b, 77, 5, text("the state")))
		return b.Bytes()
	}
	read := func(data []byte, all bool) (string, error) {
		var got string
		err := ReadImage(bytes.NewReader(data), func(index, term uint64, r io.Reader) error {
			if !all {
				return nil
			}
			b, err := io.ReadAll(r)
			got = fmt.Sprintf("%d %d %s", index, term, b)
			return err
		})
		return got, err
	}
	got, err := read(write(), true)
	require.NoError(t, err)
	require.Equal(t, "77 5 the state", got)
	require.Equal(t, write(), write(), "equal states give equal bytes")
	_, err = read(write(), false)
	require.ErrorIs(t, err, ErrBadSnapshot, "an image that was not read to its end")
	for i := range write() {
		data := write()
		data[i] ^= 0x10
		got, err := read(data, true)
		require.False(t, err == nil && got != "77 5 the state", "flipped byte %d went unnoticed: %q", i, got)
		_, err = read(write()[:i], true)
		require.Error(t, err, "cut off at %d", i)
	}
}

type text string

func (s text) WriteSnapshot(w io.Writer) error {
	_, err := io.WriteString(w, string(s))
	return err
}

// tidy keeps only the newest snapshot.
type tidy struct{ raft.SnapshotStore }

func (s tidy) List() ([]*raft.SnapshotMeta, error) {
	kept, err := s.SnapshotStore.List()
	return kept[:min(1, len(kept))], err
}

func (s tidy) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if kept, err := s.List(); err != nil || kept[0].ID != id {
		return nil, nil, errors.Join(fs.ErrNotExist, err)
	}
	return s.SnapshotStore.Open(id)
}

func TestSnapshotThatWasReplacedIsNoFailureOfTheDisk(t *testing.T) {
	h := newHalts()
	s, err := openSnapshots(tidy{memstore.New()}, testGuard(h))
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
