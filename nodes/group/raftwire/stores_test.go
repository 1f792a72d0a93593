package raftwire

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"lockstep/nodes/group/raftwire/memstore"
)

func makeEntries(first uint64, terms ...uint64) []*raft.Log {
	var all []*raft.Log
	for i, term := range terms {
		index := first + uint64(i)
		all = append(all, &raft.Log{Index: index, Term: term, Data: fmt.Appendf(nil, "entry %d", index)})
	}
	return all
}

func newLogWithEntries(t *testing.T, h *haltRecorder, store raft.LogStore, first uint64, terms ...uint64) *logStore {
	t.Helper()
	s := newLogStore(store, newTestGuard(h))
	require.NoError(t, s.StoreLogs(makeEntries(first, terms...)))
	return s
}

// countingStore counts the entries that are read from a store, and the values that are written to it.
type countingStore struct {
	*memstore.Store
	entryReads, valueWrites int
}

func (c *countingStore) GetLog(index uint64, e *raft.Log) error {
	c.entryReads++
	return c.Store.GetLog(index, e)
}

func (c *countingStore) Set(key, value []byte) error {
	c.valueWrites++
	return c.Store.Set(key, value)
}

func TestU8_StoreRoundTrip(t *testing.T) {
	h := newHaltRecorder()
	disk := &countingStore{Store: memstore.New()}
	newLogWithEntries(t, h, disk, 1, 1, 1, 2)
	// A new wrapper has an empty cache, so it reads the store.
	s := newLogStore(disk, newTestGuard(h))
	for _, want := range makeEntries(1, 1, 1, 2) {
		var got raft.Log
		mustNotHalt(t, h, func() { require.NoError(t, s.GetLog(want.Index, &got)) })
		require.Equal(t, want.Data, got.Data)
		require.Equal(t, want.Term, got.Term)
	}
	require.ErrorIs(t, s.GetLog(4, new(raft.Log)), raft.ErrLogNotFound)
	require.Equal(t, 4, disk.entryReads)
}

func TestU8_AnyEntryCorruptionHalts(t *testing.T) {
	for name, change := range map[string]func(e *raft.Log){
		"in the data":      func(e *raft.Log) { e.Data[0] ^= 1 },
		"in the trailer":   func(e *raft.Log) { e.Data[len(e.Data)-6] ^= 1 },
		"in the checksum":  func(e *raft.Log) { e.Data[len(e.Data)-1] ^= 1 },
		"in the extension": func(e *raft.Log) { e.Extensions = []byte{1} },
		"in the term":      func(e *raft.Log) { e.Term++ },
		"in the type":      func(e *raft.Log) { e.Type = raft.LogNoop },
		"in the index":     func(e *raft.Log) { e.Index++ },
		"truncated":        func(e *raft.Log) { e.Data = e.Data[:5] },
		"gone":             func(e *raft.Log) { e.Data = nil },
		"another entry": func(e *raft.Log) {
			other := &raft.Log{Index: 3, Term: 1, Data: []byte("entry 3")}
			*e = raft.Log{Index: 2, Term: 1, Data: appendEntryWithTrailer(nil, other)}
		},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHaltRecorder()
			disk := memstore.New()
			newLogWithEntries(t, h, disk, 1, 1, 1, 1)
			require.True(t, disk.CorruptEntry(2, change))
			s := newLogStore(disk, newTestGuard(h))
			mustHalt(t, h, "entry 2 is damaged", func() { s.GetLog(2, new(raft.Log)) })
		})
	}
}

func TestU8_NoStoreErrorReachesRaft(t *testing.T) {
	snapshot := func(b *faultySnapshotStore, g *storeFailureGuard) *snapshotStore {
		s := &snapshotStore{inner: b, storeGuard: g}
		s.newestPosition.Store(&logPosition{})
		return s
	}
	create := func(s *snapshotStore) raft.SnapshotSink {
		sink, err := s.Create(1, 10, 1, raft.Configuration{}, 1, nil)
		if err != nil {
			panic(err)
		}
		return sink
	}
	for name, run := range map[string]func(g *storeFailureGuard){
		"append": func(g *storeFailureGuard) {
			newLogStore(&faultyLogStore{onStore: failWithDiskError}, g).StoreLogs(makeEntries(1, 1))
		},
		"append one": func(g *storeFailureGuard) {
			newLogStore(&faultyLogStore{onStore: failWithDiskError}, g).StoreLog(makeEntries(1, 1)[0])
		},
		"read": func(g *storeFailureGuard) {
			newLogStore(&faultyLogStore{onGet: failWithDiskError}, g).GetLog(1, new(raft.Log))
		},
		"delete": func(g *storeFailureGuard) {
			newLogStore(&faultyLogStore{onDelete: failWithDiskError}, g).DeleteRange(1, 2)
		},
		"first index": func(g *storeFailureGuard) {
			newLogStore(&faultyLogStore{onFirstOrLastIndex: failWithDiskError}, g).FirstIndex()
		},
		"last index": func(g *storeFailureGuard) {
			newLogStore(&faultyLogStore{onFirstOrLastIndex: failWithDiskError}, g).LastIndex()
		},
		"term": func(g *storeFailureGuard) {
			s := &stableStore{
				inner: &faultyStableStore{onSet: func(string) error { return errDisk }}, storeGuard: g, mutexCh: make(chan struct{}, 1),
			}
			s.SetUint64([]byte(keyCurrentTerm), 5)
		},
		"vote": func(g *storeFailureGuard) {
			s := &stableStore{
				inner: &faultyStableStore{onSet: func(string) error { return errDisk }}, storeGuard: g, mutexCh: make(chan struct{}, 1),
			}
			s.SetUint64([]byte(keyVoteTerm), 5)
			s.Set([]byte(keyVoteCandidate), []byte("n1"))
		},
		"create a snapshot": func(g *storeFailureGuard) { create(snapshot(&faultySnapshotStore{onCreate: failWithDiskError}, g)) },
		"write a snapshot": func(g *storeFailureGuard) {
			create(snapshot(&faultySnapshotStore{SnapshotStore: memstore.New(), onWrite: failWithDiskError}, g)).Write([]byte("x"))
		},
		"finish a snapshot": func(g *storeFailureGuard) {
			create(snapshot(&faultySnapshotStore{SnapshotStore: memstore.New(), onClose: failWithDiskError}, g)).Close()
		},
		"list snapshots": func(g *storeFailureGuard) { snapshot(&faultySnapshotStore{onList: failWithDiskError}, g).List() },
		"open a snapshot": func(g *storeFailureGuard) {
			disk := memstore.New()
			s := snapshot(&faultySnapshotStore{SnapshotStore: disk, onOpen: failWithDiskError}, g)
			sink := create(s)
			sink.Close()
			s.Open(sink.ID())
		},
		"restore a snapshot": func(g *storeFailureGuard) {
			(&fsm{storeGuard: g}).Restore(io.NopCloser(bytes.NewReader([]byte("nonsense, and enough of it for a head"))))
		},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHaltRecorder()
			mustHalt(t, h, "", func() { run(newTestGuard(h)) })
			require.NotEmpty(t, h.firstReason())
		})
	}
}

// Only a corrupt entry should produce the advice to replace the disk, since reads can fail for other reasons.
func TestU8_FailedReadHaltsWithItsError(t *testing.T) {
	h := newHaltRecorder()
	s := newLogStore(&faultyLogStore{onGet: failWithDiskError}, newTestGuard(h))
	mustHalt(t, h, errDisk.Error(), func() { s.GetLog(1, new(raft.Log)) })
}

func TestU5_StalledWriteHaltsAfterDeadline(t *testing.T) {
	for name, run := range map[string]func(g *storeFailureGuard, stall func() error){
		"append": func(g *storeFailureGuard, stall func() error) {
			newLogStore(&faultyLogStore{LogStore: memstore.New(), onStore: stall}, g).StoreLogs(makeEntries(1, 1))
		},
		"delete": func(g *storeFailureGuard, stall func() error) {
			newLogStore(&faultyLogStore{LogStore: memstore.New(), onDelete: stall}, g).DeleteRange(1, 1)
		},
		"read": func(g *storeFailureGuard, stall func() error) {
			newLogStore(&faultyLogStore{LogStore: memstore.New(), onGet: stall}, g).GetLog(1, new(raft.Log))
		},
		"vote": func(g *storeFailureGuard, stall func() error) {
			stalled := &faultyStableStore{StableStore: memstore.New(), onSet: func(string) error { return stall() }}
			s := &stableStore{inner: stalled, storeGuard: g, mutexCh: make(chan struct{}, 1)}
			s.SetUint64([]byte(keyCurrentTerm), 5)
		},
		"snapshot": func(g *storeFailureGuard, stall func() error) {
			s := &snapshotStore{inner: &faultySnapshotStore{SnapshotStore: memstore.New(), onClose: stall}, storeGuard: g}
			s.newestPosition.Store(&logPosition{})
			sink, _ := s.Create(1, 10, 1, raft.Configuration{}, 1, nil)
			sink.Close()
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				clock, h := clockwork.NewRealClock(), newHaltRecorder()
				stalled, free := make(chan struct{}), make(chan struct{})
				g := &storeFailureGuard{clock: clock, operationTimeout: 10 * time.Second, halt: h.halt}
				returned := make(chan struct{})
				go func() {
					defer close(returned)
					run(g, func() error { close(stalled); <-free; return raft.ErrLogNotFound })
				}()
				<-stalled
				clock.Sleep(10*time.Second - 1)
				require.Empty(t, h.firstReason())
				clock.Sleep(1)
				synctest.Wait()
				require.Contains(t, h.firstReason(), "took longer than 10s: the disk is stalled")
				close(free)
				<-returned
			})
		})
	}
}

func TestU5_TimelyWriteDoesNotHalt(t *testing.T) {
	clock, h := clockwork.NewFakeClock(), newHaltRecorder()
	s := newLogStore(memstore.New(), &storeFailureGuard{clock: clock, operationTimeout: time.Second, halt: h.halt})
	require.NoError(t, s.StoreLogs(makeEntries(1, 1, 1)))
	clock.Advance(time.Hour)
	require.Empty(t, h.firstReason())
}

func TestU2_VoteIsOneRecord(t *testing.T) {
	h := newHaltRecorder()
	disk := &faultyStableStore{StableStore: memstore.New()}
	s, err := openStableStore(disk, newTestGuard(h))
	require.NoError(t, err)
	writes := func() int {
		n := 0
		disk.writtenKeys.Range(func(any, any) bool { n++; return true })
		return n
	}
	require.NoError(t, s.SetUint64([]byte(keyVoteTerm), 7))
	require.Zero(t, writes(), "the term alone is not written")
	require.NoError(t, s.Set([]byte(keyVoteCandidate), []byte("n2")))
	require.Equal(t, 1, writes())

	again, err := openStableStore(disk, newTestGuard(h))
	require.NoError(t, err)
	requireVote(t, again, 7, "n2")
}

func requireVote(t *testing.T, s *stableStore, term uint64, candidate string) {
	t.Helper()
	gotTerm, err := s.GetUint64([]byte(keyVoteTerm))
	require.NoError(t, err)
	gotCandidate, err := s.Get([]byte(keyVoteCandidate))
	require.NoError(t, err)
	require.Equal(t, term, gotTerm)
	require.Equal(t, candidate, string(gotCandidate))
}

func TestU2_CrashBetweenTheWritesLeavesTheOldVote(t *testing.T) {
	h := newHaltRecorder()
	disk := memstore.New()
	s, err := openStableStore(disk, newTestGuard(h))
	require.NoError(t, err)
	require.NoError(t, s.SetUint64([]byte(keyVoteTerm), 3))
	require.NoError(t, s.Set([]byte(keyVoteCandidate), []byte("n1")))
	// The process crashes after writing term 4. Without the wrapper, the store would record a vote for
	// n1 in term 4 that was never cast, and n1 would receive it without a log check.
	require.NoError(t, s.SetUint64([]byte(keyVoteTerm), 4))

	again, err := openStableStore(disk, newTestGuard(h))
	require.NoError(t, err)
	requireVote(t, again, 3, "n1")
}

func TestU2_ImpossibleVotesHalt(t *testing.T) {
	for name, run := range map[string]func(s *stableStore){
		"a second vote in the term": func(s *stableStore) {
			s.SetUint64([]byte(keyVoteTerm), 3)
			s.Set([]byte(keyVoteCandidate), []byte("n2"))
		},
		"a vote in an earlier term": func(s *stableStore) {
			s.SetUint64([]byte(keyVoteTerm), 2)
			s.Set([]byte(keyVoteCandidate), []byte("n1"))
		},
		"a candidate without a term": func(s *stableStore) { s.Set([]byte(keyVoteCandidate), []byte("n1")) },
		"a term that goes back":      func(s *stableStore) { s.SetUint64([]byte(keyCurrentTerm), 1) },
		"an unknown key":             func(s *stableStore) { s.SetUint64([]byte("LastElection"), 1) },
		"reading an unknown key":     func(s *stableStore) { s.Get([]byte("LastElection")) },
		"reading an unknown number":  func(s *stableStore) { s.GetUint64([]byte("LastElection")) },
	} {
		t.Run(name, func(t *testing.T) {
			h := newHaltRecorder()
			s, err := openStableStore(memstore.New(), newTestGuard(h))
			require.NoError(t, err)
			require.NoError(t, s.SetUint64([]byte(keyCurrentTerm), 3))
			require.NoError(t, s.SetUint64([]byte(keyVoteTerm), 3))
			require.NoError(t, s.Set([]byte(keyVoteCandidate), []byte("n1")))
			mustHalt(t, h, "stable store", func() { run(s) })
		})
	}
}

func TestCorruptTermOrVoteIsRejectedAtStartup(t *testing.T) {
	for _, key := range []string{keyCurrentTerm, keyVoteRecord} {
		for name, change := range map[string]func([]byte) []byte{
			"flipped bit": func(b []byte) []byte { b[0] ^= 1; return b },
			"truncated":   func(b []byte) []byte { return b[:3] },
			"other key's": func([]byte) []byte { return addValueTrailer("other", make([]byte, 12)) },
			"too short":   func([]byte) []byte { return addValueTrailer(key, []byte{1}) },
		} {
			t.Run(key+" "+name, func(t *testing.T) {
				h := newHaltRecorder()
				disk := memstore.New()
				s, err := openStableStore(disk, newTestGuard(h))
				require.NoError(t, err)
				require.NoError(t, s.SetUint64([]byte(keyCurrentTerm), 3))
				require.NoError(t, s.SetUint64([]byte(keyVoteTerm), 3))
				require.NoError(t, s.Set([]byte(keyVoteCandidate), []byte("n1")))
				withTrailer, _ := disk.Get([]byte(key))
				disk.Set([]byte(key), change(withTrailer))
				_, err = openStableStore(disk, newTestGuard(h))
				require.ErrorIs(t, err, ErrCorrupt)
			})
		}
	}
}

func TestUnchangedTermIsNotWritten(t *testing.T) {
	disk := &countingStore{Store: memstore.New()}
	s, err := openStableStore(disk, newTestGuard(newHaltRecorder()))
	require.NoError(t, err)
	for range 3 {
		require.NoError(t, s.SetUint64([]byte(keyCurrentTerm), 9))
	}
	require.Equal(t, 1, disk.valueWrites)
}

func TestStableStoreNotFoundErrors(t *testing.T) {
	_, err := openStableStore(notFoundErrorStore{memstore.New()}, newTestGuard(newHaltRecorder()))
	require.NoError(t, err)
}

type notFoundErrorStore struct{ raft.StableStore }

func (notFoundErrorStore) Get([]byte) ([]byte, error) { return nil, errors.New("not found") }

func TestCacheMatchesStore(t *testing.T) {
	h := newHaltRecorder()
	disk := &countingStore{Store: memstore.New()}
	s := newLogStore(disk, newTestGuard(h))
	big := &raft.Log{Index: 1, Term: 1, Data: make([]byte, maxCachedEntryBytes+1)}
	require.NoError(t, s.StoreLog(big))
	for index := uint64(2); index <= entryCacheSize+10; index++ {
		require.NoError(t, s.StoreLogs(makeEntries(index, 1)))
	}
	require.NoError(t, s.DeleteRange(entryCacheSize, entryCacheSize+10))
	require.NoError(t, s.StoreLogs(makeEntries(entryCacheSize, 2)))
	plain := newLogStore(disk.Store, newTestGuard(h))
	for index := uint64(0); index <= entryCacheSize+11; index++ {
		var cached, stored raft.Log
		cachedErr, storedErr := s.GetLog(index, &cached), plain.GetLog(index, &stored)
		require.Equal(t, storedErr, cachedErr, "index %d", index)
		require.Equal(t, stored, cached, "index %d", index)
	}
	require.Less(t, disk.entryReads, entryCacheSize, "some reads hit the cache")
	require.NotZero(t, disk.entryReads, "some reads hit the store")
}

func TestU4_LogIsReconciledWithSnapshotAtStartup(t *testing.T) {
	for name, c := range map[string]struct {
		first    uint64
		terms    []uint64
		newest   logPosition
		deleted  bool
		rejected bool
	}{
		"empty":                          {},
		"no snapshot":                    {first: 1, terms: []uint64{1, 1}},
		"only a snapshot":                {newest: logPosition{8, 2}},
		"log goes on after the snapshot": {first: 9, terms: []uint64{2}, newest: logPosition{8, 2}},
		"log holds the snapshot's end":   {first: 6, terms: []uint64{2, 2, 2, 3}, newest: logPosition{8, 2}},
		"log ends with the snapshot":     {first: 6, terms: []uint64{2, 2, 2}, newest: logPosition{8, 2}},
		"log ends before the snapshot":   {first: 1, terms: []uint64{1, 1, 2}, newest: logPosition{8, 2}, deleted: true},
		"another entry in its place":     {first: 6, terms: []uint64{1, 1, 1, 1}, newest: logPosition{8, 2}, deleted: true},
		"a gap":                          {first: 10, terms: []uint64{2}, newest: logPosition{8, 2}, rejected: true},
		"the snapshot is lost":           {first: 2, terms: []uint64{2}, rejected: true},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHaltRecorder()
			disk := memstore.New()
			disk.Set([]byte("term"), []byte("stays"))
			s := newLogWithEntries(t, h, disk, c.first, c.terms...)
			err := reconcileLogWithSnapshot(s, c.newest, discardLogger())
			if c.rejected {
				require.ErrorIs(t, err, ErrLogGap)
				return
			}
			require.NoError(t, err)
			last, _ := s.LastIndex()
			if c.deleted || len(c.terms) == 0 {
				require.Zero(t, last)
			} else {
				require.Equal(t, c.first+uint64(len(c.terms))-1, last)
			}
			kept, _ := disk.Get([]byte("term"))
			require.Equal(t, "stays", string(kept))
		})
	}
}

func TestU11_WrappersKeepOptionalInterfaces(t *testing.T) {
	require.True(t, newLogStore(memstore.New(), newTestGuard(newHaltRecorder())).IsMonotonic())
	require.False(t, newLogStore(raft.NewInmemStore(), newTestGuard(newHaltRecorder())).IsMonotonic())
	var transport raft.Transport = new(Transport)
	_, preVote := transport.(raft.WithPreVote)
	require.True(t, preVote)
	_, closes := transport.(raft.WithClose)
	require.True(t, closes)
}

func TestU3_StuckTransferHaltsNode(t *testing.T) {
	const callTimeout = 2 * time.Second
	clock, h := clockwork.NewFakeClock(), newHaltRecorder()
	w := &leaderTransferWatchdog{
		clock: clock, callTimeout: callTimeout,
		storeGuard: &storeFailureGuard{clock: clock, operationTimeout: time.Minute, halt: h.halt},
	}
	for _, result := range []error{nil, errors.New("leadership transfer timeout")} {
		w.beginTransfer()
		clock.Advance(2 * callTimeout)
		mustNotHalt(t, h, w.haltIfStuck)
		w.endTransfer(result)
		clock.Advance(callTimeout)
		mustNotHalt(t, h, w.haltIfStuck)
	}
	for _, rejection := range []error{raft.ErrLeadershipTransferInProgress, raft.ErrNotLeader, raft.ErrEnqueueTimeout} {
		w.beginTransfer()
		w.endTransfer(rejection)
	}
	clock.Advance(time.Millisecond)
	mustHalt(t, h, "stuck leadership transfer", w.haltIfStuck)
}
