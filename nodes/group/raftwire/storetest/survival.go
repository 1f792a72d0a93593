package storetest

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
)

func testStableValuesPersist(t *testing.T, s *openedFixture) {
	for _, value := range []string{"for n1", "for another", "n3"} {
		require.NoError(t, s.Stable.Set([]byte("vote"), []byte(value)))
		require.NoError(t, s.Stable.SetUint64([]byte("term"), uint64(len(value))))
		for range 2 {
			got, err := s.Stable.Get([]byte("vote"))
			require.NoError(t, err)
			require.Equal(t, value, string(got))
			term, err := s.Stable.GetUint64([]byte("term"))
			require.NoError(t, err)
			require.EqualValues(t, len(value), term)
			s.reopen(t, s.Close)
		}
	}
}

func testSnapshotVisibleAfterClose(t *testing.T, s *openedFixture) {
	content := string(bytes.Repeat([]byte("the state"), 50000))
	sink := beginSnapshot(t, s, 10, content)
	require.Empty(t, listSnapshotIndexes(t, s), "the snapshot is incomplete")
	require.NoError(t, sink.Close())
	require.NoError(t, sink.Close(), "must be a no-op")
	require.NoError(t, sink.Cancel(), "must be a no-op")
	_, err := sink.Write([]byte("more"))
	require.Error(t, err)
	for range 2 {
		require.Equal(t, []uint64{10}, listSnapshotIndexes(t, s))
		requireSnapshot(t, s, 10, content)
		_, _, err := s.Snapshots.Open("another")
		require.Error(t, err)
		s.reopen(t, s.Close)
	}
}

func testUnfinishedSnapshot(t *testing.T, s *openedFixture) {
	require.NoError(t, beginSnapshot(t, s, 5, "five").Close())
	cancelled := beginSnapshot(t, s, 10, "half of it")
	require.NoError(t, cancelled.Cancel())
	require.NoError(t, cancelled.Close(), "must be a no-op")
	require.Equal(t, []uint64{5}, listSnapshotIndexes(t, s))
	beginSnapshot(t, s, 20, "half of it")
	s.reopen(t, s.Crash)
	require.Equal(t, []uint64{5}, listSnapshotIndexes(t, s))
	require.NoError(t, beginSnapshot(t, s, 20, "twenty").Close(), "the same again")
	requireSnapshot(t, s, 20, "twenty")
}

func testNewestSnapshotsRetained(t *testing.T, s *openedFixture) {
	for _, index := range []uint64{9, 100, 200, 1000} {
		require.NoError(t, beginSnapshot(t, s, index, "the state").Close())
	}
	for range 2 {
		require.Equal(t, []uint64{1000, 200}, listSnapshotIndexes(t, s))
		s.reopen(t, s.Crash)
	}
}

// testWritesSurviveRestart restarts the store after each change.
func testWritesSurviveRestart(t *testing.T, s *openedFixture, end func(t *testing.T)) {
	restart := func() { s.reopen(t, end) }
	storeEntries(t, s, makeEntries(1, 120, 1))
	restart()
	requireIndexRange(t, s, 1, 120)
	require.NoError(t, s.Stable.Set([]byte("vote"), []byte("n2 in 7")))
	restart()
	require.NoError(t, s.Log.DeleteRange(101, 120))
	restart()
	requireIndexRange(t, s, 1, 100)
	storeEntries(t, s, makeEntries(101, 105, 2))
	restart()
	requireEntry(t, s, makeEntry(100, 1))
	requireEntry(t, s, makeEntry(105, 2))
	require.NoError(t, beginSnapshot(t, s, 60, "sixty").Close())
	restart()
	requireSnapshot(t, s, 60, "sixty")
	require.NoError(t, s.Log.DeleteRange(1, 60))
	restart()
	requireIndexRange(t, s, 61, 105)
	requireEntry(t, s, makeEntry(61, 1))
	vote, err := s.Stable.Get([]byte("vote"))
	require.NoError(t, err)
	require.Equal(t, "n2 in 7", string(vote))
	require.NoError(t, s.Log.DeleteRange(61, 105))
	restart()
	requireIndexRange(t, s, 0, 0)
	storeEntries(t, s, makeEntries(200, 201, 3))
	restart()
	requireIndexRange(t, s, 200, 201)
}
