package storetest

import (
	"context"
	"runtime"
	"sync"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func testEmptyStores(t *testing.T, s *openedFixture) {
	for range 2 {
		requireIndexRange(t, s, 0, 0)
		requireNoEntry(t, s, 1)
		require.Empty(t, listSnapshotIndexes(t, s))
		value, err := s.Stable.Get([]byte("vote"))
		if err != nil {
			require.EqualError(t, err, "not found", "Raft matches this exact text for a missing key")
		}
		require.Empty(t, value)
		s.reopen(t, s.Close)
	}
}

func testEntriesRoundTrip(t *testing.T, s *openedFixture) {
	first := &raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: []byte("members")}
	require.NoError(t, s.Log.StoreLog(first))
	storeEntries(t, s, makeEntries(2, 500, 1))
	storeEntries(t, s, makeEntries(501, 501, 2))
	for range 2 {
		requireIndexRange(t, s, 1, 501)
		requireEntry(t, s, first)
		for index := uint64(2); index <= 500; index++ {
			requireEntry(t, s, makeEntry(index, 1))
		}
		requireEntry(t, s, makeEntry(501, 2))
		requireNoEntry(t, s, 502)
		s.reopen(t, s.Close)
	}
}

func testStoredDataIsCopied(t *testing.T, s *openedFixture) {
	mine := makeEntry(1, 1)
	require.NoError(t, s.Log.StoreLog(mine))
	mine.Data[0] ^= 0xff
	var got raft.Log
	require.NoError(t, s.Log.GetLog(1, &got))
	require.Equal(t, makeEntry(1, 1).Data, got.Data, "the store must copy the caller's data")
	got.Data[0] ^= 0xff
	requireEntry(t, s, makeEntry(1, 1))
	value := []byte("for n2")
	require.NoError(t, s.Stable.Set([]byte("vote"), value))
	value[0] ^= 0xff
	kept, err := s.Stable.Get([]byte("vote"))
	require.NoError(t, err)
	require.Equal(t, "for n2", string(kept))
}

func testGapsAreRejected(t *testing.T, s *openedFixture) {
	monotonic, ok := s.Log.(raft.MonotonicLogStore)
	require.True(t, ok && monotonic.IsMonotonic(), "the store must report that it is monotonic")
	storeEntries(t, s, makeEntries(1, 5, 1))
	require.Error(t, s.Log.StoreLog(makeEntry(7, 1)), "gap in the log")
	require.Error(t, s.Log.StoreLog(makeEntry(5, 2)), "duplicate index")
	requireIndexRange(t, s, 1, 5)
	storeEntries(t, s, makeEntries(6, 6, 1))
	require.NoError(t, s.Log.StoreLogs(nil))
	requireIndexRange(t, s, 1, 6)
	requireEntry(t, s, makeEntry(5, 1))
}

func testLogStartsAtAnyIndex(t *testing.T, s *openedFixture) {
	storeEntries(t, s, makeEntries(1000, 1010, 3))
	for range 2 {
		requireIndexRange(t, s, 1000, 1010)
		requireEntry(t, s, makeEntry(1000, 3))
		requireNoEntry(t, s, 999)
		s.reopen(t, s.Close)
	}
	require.NoError(t, s.Log.DeleteRange(1000, 1010))
	requireIndexRange(t, s, 0, 0)
	storeEntries(t, s, makeEntries(5000, 5001, 4))
	requireIndexRange(t, s, 5000, 5001)
	s.reopen(t, s.Close)
	requireIndexRange(t, s, 5000, 5001)
}

func testDeleteRange(t *testing.T, s *openedFixture) {
	storeEntries(t, s, makeEntries(1, 300, 1))
	for _, c := range []struct {
		name                            string
		from, to, first, last, retained uint64
	}{
		{"the beginning", 1, 100, 101, 300, 101},
		{"from before the beginning", 0, 10, 101, 300, 101},
		{"the end", 250, 300, 101, 249, 249},
		{"beyond the end", 200, 1000, 101, 199, 150},
		{"nothing, behind", 500, 600, 101, 199, 199},
		{"nothing, before", 1, 50, 101, 199, 101},
	} {
		require.NoError(t, s.Log.DeleteRange(c.from, c.to), c.name)
		for range 2 {
			requireIndexRange(t, s, c.first, c.last)
			requireEntry(t, s, makeEntry(c.retained, 1))
			requireNoEntry(t, s, c.first-1)
			requireNoEntry(t, s, c.last+1)
			s.reopen(t, s.Close)
		}
		s.reopen(t, s.Close)
	}
	require.Error(t, s.Log.DeleteRange(120, 130), "that would leave a gap")
	requireIndexRange(t, s, 101, 199)
	require.NoError(t, s.Log.DeleteRange(1, 1000))
	requireIndexRange(t, s, 0, 0)
	s.reopen(t, s.Close)
	requireIndexRange(t, s, 0, 0)
}

func testRewriteTruncatedTail(t *testing.T, s *openedFixture) {
	storeEntries(t, s, makeEntries(1, 40, 1))
	for term := uint64(2); term <= 6; term++ {
		from := 50 - 5*term
		last, err := s.Log.LastIndex()
		require.NoError(t, err)
		require.NoError(t, s.Log.DeleteRange(from, last))
		storeEntries(t, s, makeEntries(from, from+20, term))
		s.reopen(t, s.Close)
		requireIndexRange(t, s, 1, from+20)
		requireEntry(t, s, makeEntry(from-1, 1))
		requireEntry(t, s, makeEntry(from, term))
		requireEntry(t, s, makeEntry(from+20, term))
	}
}

func testConcurrentReadsAndAppends(t *testing.T, s *openedFixture) {
	storeEntries(t, s, makeEntries(1, 10, 1))
	var readers sync.WaitGroup
	reading, stop := context.WithCancel(t.Context())
	for range 2 {
		readers.Go(func() {
			for reading.Err() == nil {
				runtime.Gosched() // let the writer run if there is only one thread
				last, err := s.Log.LastIndex()
				if err != nil {
					t.Error(err)
					return
				}
				var e raft.Log
				if err := s.Log.GetLog(last, &e); err != nil || e.Index != last {
					t.Errorf("entry %d: %v, %d", last, err, e.Index)
					return
				}
			}
		})
	}
	for index := uint64(11); index <= 300; index++ {
		require.NoError(t, s.Log.StoreLog(makeEntry(index, 1)))
	}
	stop()
	readers.Wait()
}
