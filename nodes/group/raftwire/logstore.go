package raftwire

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/internal/testprobe"
	"lockstep/transport"
)

// Raft discovers these interfaces by type assertion, and silently behaves differently without them
// (rule U11).
var (
	_ raft.LogStore          = (*logStore)(nil)
	_ raft.MonotonicLogStore = (*logStore)(nil)
)

// logStore wraps the log store. It checksums entries on write, verifies them on read, and halts the
// process instead of returning an error.
type logStore struct {
	inner         raft.LogStore
	storeGuard    *storeFailureGuard
	cache         entryCache
	configTracker configTracker
	// pendingWrite is the background write in progress, or nil if all entries are durable.
	pendingWrite atomic.Pointer[backgroundWrite]
	writerPool   transport.WorkerPool
	// limitDeletionFunc, if not nil, may lower the last index of a deletion.
	limitDeletionFunc func(last uint64) uint64

	writeTimes writeTimeTracker
	// overdueWriteCh receives a value when consecutive slow writes have lasted for overdueThreshold.
	overdueWriteCh   chan struct{}
	overdueThreshold time.Duration

	bytesWritten   atomic.Uint64
	changeNotifier changeNotifier
}

func newLogStore(inner raft.LogStore, g *storeFailureGuard) *logStore {
	return &logStore{inner: inner, storeGuard: g, overdueWriteCh: make(chan struct{}, 1), overdueThreshold: g.operationTimeout}
}

// IsMonotonic reports whether the wrapped store forbids gaps. If it does, Raft must empty the store
// after it installed a snapshot.
func (s *logStore) IsMonotonic() bool {
	m, ok := s.inner.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

// FirstIndex returns the index of the first entry, or 0 if the log is empty.
func (s *logStore) FirstIndex() (uint64, error) {
	index, err := s.inner.FirstIndex()
	if err != nil {
		s.storeGuard.haltWithStoreError("log store: failed to read first index: %w", err)
	}
	return index, nil
}

// LastIndex returns the index of the last entry, or 0 if the log is empty.
func (s *logStore) LastIndex() (uint64, error) {
	if w := s.pendingWrite.Load(); w != nil {
		return w.lastIndex, nil
	}
	index, err := s.inner.LastIndex()
	if err != nil {
		s.storeGuard.haltWithStoreError("log store: failed to read last index: %w", err)
	}
	return index, nil
}

// GetLog reads an entry. Its only error is raft.ErrLogNotFound.
func (s *logStore) GetLog(index uint64, e *raft.Log) error {
	if w := s.pendingWrite.Load(); w != nil && index >= w.firstIndex && index <= w.lastIndex {
		*e = *w.entries[index-w.firstIndex]
		return nil
	}
	if s.cache.get(index, e) {
		return nil
	}
	watchdog := s.storeGuard.startWatchdog("reading from the log store")
	err := s.inner.GetLog(index, e)
	watchdog.Stop()
	switch {
	case errors.Is(err, raft.ErrLogNotFound):
		return raft.ErrLogNotFound
	case err != nil:
		s.storeGuard.haltWithStoreError("log store: %w %d: %w", ErrReadEntry, index, err)
	}
	if err := verifyAndStripEntryTrailer(e, index); err != nil {
		s.storeGuard.haltWithStoreError("log store: entry %d is %w: this disk can no longer be trusted; %s",
			index, err, DamagedDiskAdvice("NODE"))
	}
	s.configTracker.recordStartupEntry(e)
	return nil
}

// termAt returns the term of the entry at index, or false if the log does not have that entry.
func (s *logStore) termAt(index uint64) (uint64, bool) {
	if last := s.cache.lastPosition(); last.index == index && index != 0 {
		return last.term, true // LastTerm is called with locks held, and must not wait for a stalled disk
	}
	var e raft.Log
	if err := s.GetLog(index, &e); err != nil {
		return 0, false
	}
	return e.Term, true
}

// StoreLog writes one entry.
func (s *logStore) StoreLog(e *raft.Log) error { return s.StoreLogs([]*raft.Log{e}) }

// StoreLogs appends entries to the log and normally waits until they are durable. On the leader,
// command entries may be written in the background instead; see backgroundWrite.
func (s *logStore) StoreLogs(entries []*raft.Log) error {
	s.sync() // finish any background write first (rule E6)
	s.configTracker.recordAppendedEntries(entries)
	if s.canWriteInBackground(entries) {
		s.startBackgroundWrite(entries)
	} else {
		s.writeSync(entries)
	}
	s.changeNotifier.notify()
	return nil
}

// writeSync stores entries and blocks until they are durable.
func (s *logStore) writeSync(entries []*raft.Log) {
	size := 0
	for _, e := range entries {
		size += len(e.Data) + entryTrailerBytes
	}
	slab := make([]byte, 0, size)
	withTrailer := make([]raft.Log, len(entries))
	pointers := make([]*raft.Log, len(entries))
	for i, e := range entries {
		begin := len(slab)
		slab = appendEntryWithTrailer(slab, e)
		withTrailer[i] = *e
		withTrailer[i].Data = slab[begin:len(slab):len(slab)]
		pointers[i] = &withTrailer[i]
	}
	watchdog := s.storeGuard.startWatchdog("writing to the log store")
	s.writeTimes.beginWrite(s.storeGuard.clock.Now())
	overdue := s.storeGuard.clock.AfterFunc(s.writeTimes.overdueTimeout(s.overdueThreshold), func() { trySignal(s.overdueWriteCh) })
	err := s.inner.StoreLogs(pointers)
	overdue.Stop()
	s.writeTimes.endWrite(s.storeGuard.clock.Now())
	watchdog.Stop()
	if err != nil {
		testprobe.Reached(testprobe.RaftLogStoreWriteFailed)
		s.storeGuard.haltWithStoreError("log store: failed to write %d entries: %w (the outcome is unknown); check the disk and restart the node",
			len(entries), err)
	}
	s.bytesWritten.Add(uint64(size))
	s.cache.put(entries)
}

// DeleteRange deletes the entries from first to last, inclusive. A leader may keep some of them (rule U20).
func (s *logStore) DeleteRange(first, last uint64) error {
	s.sync() // finish any background write first (rule E6)
	if s.limitDeletionFunc != nil {
		last = s.limitDeletionFunc(last)
	}
	if last < first {
		return nil
	}
	s.cache.dropRange(first, last)
	watchdog := s.storeGuard.startWatchdog("deleting from the log store")
	err := s.inner.DeleteRange(first, last)
	watchdog.Stop()
	if err != nil {
		s.storeGuard.haltWithStoreError("log store: failed to delete entries %d to %d: %w", first, last, err)
	}
	return nil
}
