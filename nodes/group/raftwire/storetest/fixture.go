package storetest

import (
	"bytes"
	"io"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"lockstep/nodes/group/raftwire"
)

// Fixture is a test fixture for a disk that persists across simulated process restarts.
type Fixture struct {
	// Open opens the stores as a newly started process would. It is not called again until after Close or Crash.
	Open func(t *testing.T) raftwire.Stores
	// Close simulates a clean shutdown. Crash simulates a crash between calls.
	Close, Crash func(t *testing.T)
}

// Run runs the conformance tests, using a fresh disk for each.
func Run(t *testing.T, makeFixture func(t *testing.T) Fixture) {
	t.Helper()
	for _, c := range []struct {
		name string
		test func(t *testing.T, s *openedFixture)
	}{
		{"an empty disk", testEmptyStores},
		{"entries come back as they were stored", testEntriesRoundTrip},
		{"stored data is copied", testStoredDataIsCopied},
		{"the log has no gaps", testGapsAreRejected},
		{"the log can start at any index", testLogStartsAtAnyIndex},
		{"entries are deleted at both ends", testDeleteRange},
		{"a truncated tail can be rewritten", testRewriteTruncatedTail},
		{"values", testStableValuesPersist},
		{"a snapshot is visible after Close", testSnapshotVisibleAfterClose},
		{"an unfinished snapshot is discarded", testUnfinishedSnapshot},
		{"the newest snapshots are retained", testNewestSnapshotsRetained},
		{"concurrent reads and appends", testConcurrentReadsAndAppends},
		{"random operations and restarts", testRandomOpsAndRestarts},
		{"everything acknowledged survives a reopening", func(t *testing.T, s *openedFixture) { testWritesSurviveRestart(t, s, s.Close) }},
		{"everything acknowledged survives a crash", func(t *testing.T, s *openedFixture) { testWritesSurviveRestart(t, s, s.Crash) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			fixture := makeFixture(t)
			c.test(t, &openedFixture{fixture, fixture.Open(t)})
			fixture.Close(t)
		})
	}
}

type openedFixture struct {
	Fixture
	raftwire.Stores
}

// reopen simulates a restart. end is either Close or Crash.
func (f *openedFixture) reopen(t *testing.T, end func(t *testing.T)) {
	t.Helper()
	end(t)
	f.Stores = f.Open(t)
}

// makeEntry returns an entry whose data contains its index and term.
func makeEntry(index, term uint64) *raft.Log {
	return &raft.Log{
		Index: index, Term: term, Type: raft.LogCommand,
		Data:       bytes.Repeat([]byte{byte(index), byte(term)}, 40+int(index%7)*100),
		Extensions: []byte{byte(index >> 8)},
	}
}

func makeEntries(first, last, term uint64) []*raft.Log {
	var all []*raft.Log
	for index := first; index <= last; index++ {
		all = append(all, makeEntry(index, term))
	}
	return all
}

func storeEntries(t *testing.T, s *openedFixture, all []*raft.Log) {
	t.Helper()
	require.NoError(t, s.Log.StoreLogs(all))
}

func requireIndexRange(t *testing.T, s *openedFixture, first, last uint64) {
	t.Helper()
	gotFirst, err := s.Log.FirstIndex()
	require.NoError(t, err)
	gotLast, err := s.Log.LastIndex()
	require.NoError(t, err)
	require.Equal(t, [2]uint64{first, last}, [2]uint64{gotFirst, gotLast}, "first and last index")
}

func requireEntry(t *testing.T, s *openedFixture, want *raft.Log) {
	t.Helper()
	var got raft.Log
	require.NoError(t, s.Log.GetLog(want.Index, &got), "entry %d", want.Index)
	require.Equal(t, want.Index, got.Index)
	require.Equal(t, want.Term, got.Term, "entry %d", want.Index)
	require.Equal(t, want.Type, got.Type, "entry %d", want.Index)
	require.Equal(t, want.Data, got.Data, "entry %d", want.Index)
	require.Equal(t, want.Extensions, got.Extensions, "entry %d", want.Index)
}

func requireNoEntry(t *testing.T, s *openedFixture, index uint64) {
	t.Helper()
	require.ErrorIs(t, s.Log.GetLog(index, new(raft.Log)), raft.ErrLogNotFound, "entry %d", index)
}

var testConfiguration = raft.Configuration{Servers: []raft.Server{{ID: "n1", Address: "a:1"}, {ID: "n2", Address: "b:2"}}}

func beginSnapshot(t *testing.T, s *openedFixture, index uint64, content string) raft.SnapshotSink {
	t.Helper()
	sink, err := s.Snapshots.Create(1, index, 2, testConfiguration, 1, nil)
	require.NoError(t, err)
	_, err = io.WriteString(sink, content)
	require.NoError(t, err)
	return sink
}

func listSnapshotIndexes(t *testing.T, s *openedFixture) []uint64 {
	t.Helper()
	kept, err := s.Snapshots.List()
	require.NoError(t, err)
	indices := []uint64{}
	for _, meta := range kept {
		indices = append(indices, meta.Index)
	}
	return indices
}

func requireSnapshot(t *testing.T, s *openedFixture, index uint64, content string) {
	t.Helper()
	kept, err := s.Snapshots.List()
	require.NoError(t, err)
	for _, meta := range kept {
		if meta.Index != index {
			continue
		}
		opened, source, err := s.Snapshots.Open(meta.ID)
		require.NoError(t, err)
		got, err := io.ReadAll(source)
		require.NoError(t, err)
		require.NoError(t, source.Close())
		require.Equal(t, content, string(got))
		require.EqualValues(t, len(content), opened.Size)
		require.Equal(t, meta, opened)
		require.EqualValues(t, 2, opened.Term)
		require.Equal(t, testConfiguration, opened.Configuration)
		return
	}
	t.Fatalf("no snapshot at %d", index)
}
