package monitors

import (
	"github.com/hashicorp/raft"

	"lockstep/nodes/group/raftwire"
)

// DurableDisk exposes the data that would survive a power failure. Its methods never block on the process.
type DurableDisk interface {
	// StableValue returns the durable value for a stable store key, or nil.
	StableValue(key string) []byte
	// UnsyncedLogSegment returns the name of an unsynced log file, or "". UnsyncedSnapshot does the
	// same for a snapshot.
	UnsyncedLogSegment() string
	UnsyncedSnapshot(id string) string
}

// WrapStores reads the initial contents of a node's stores and wraps them to monitor writes. No lock is
// held during store calls, because the process may be paused indefinitely.
func (chk *Checker) WrapStores(node string, s raftwire.Stores, disk DurableDisk) raftwire.Stores {
	// Treat unreadable data as lost.
	snapshots, _ := s.Snapshots.List()
	first, _ := s.Log.FirstIndex()
	last, _ := s.Log.LastIndex()
	var entries []*raft.Log
	for index := max(first, 1); index <= last; index++ {
		e := new(raft.Log)
		if s.Log.GetLog(index, e) == nil {
			entries = append(entries, e)
		}
	}
	w := storeMonitor{chk, chk.recordDiskAtStartup(node, disk, snapshots, entries, last), disk}
	return raftwire.Stores{
		Log: monitoredLogStore{s.Log, w}, Stable: monitoredStableStore{s.Stable, w}, Snapshots: monitoredSnapshotStore{s.Snapshots, w},
	}
}

type storeMonitor struct {
	checker *Checker
	node    *raftNode
	disk    DurableDisk
}

func (m storeMonitor) withLock(f func()) {
	m.checker.mu.Lock()
	defer m.checker.mu.Unlock()
	f()
}

type monitoredLogStore struct {
	raft.LogStore
	storeMonitor
}

var _ raft.MonotonicLogStore = monitoredLogStore{}

func (l monitoredLogStore) IsMonotonic() bool {
	m, ok := l.LogStore.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

func (l monitoredLogStore) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

func (l monitoredLogStore) StoreLogs(entries []*raft.Log) error {
	defer l.startWriteTimer()()
	l.withLock(func() {
		l.checker.checkNoLogWriteInFlight(l.node, "appends to its log")
		l.node.writesInFlight++
	})
	if err := l.LogStore.StoreLogs(entries); err != nil {
		return err // leave the write pending, because its outcome is unknown (rule U8)
	}
	l.withLock(func() {
		l.node.writesInFlight--
		l.checker.checkDataIsSynced(l.node, l.disk.UnsyncedLogSegment())
		l.checker.observeEntriesStored(l.node, entries)
	})
	return nil
}

func (l monitoredLogStore) DeleteRange(first, last uint64) error {
	defer l.startWriteTimer()()
	l.withLock(func() {
		l.checker.observeLogDeletion(l.node, first, last)
		l.node.deletesInFlight++
	})
	defer l.withLock(func() { l.node.deletesInFlight-- })
	return l.LogStore.DeleteRange(first, last)
}

type monitoredStableStore struct {
	raft.StableStore
	storeMonitor
}

func (s monitoredStableStore) Set(key, value []byte) error {
	defer s.startWriteTimer()()
	if string(key) == storeKeyTerm || string(key) == storeKeyVote {
		s.withLock(func() { s.checker.checkNoLogWriteInFlight(s.node, "enters a later term") })
	}
	if err := s.StableStore.Set(key, value); err != nil {
		return err
	}
	s.withLock(func() { s.checker.observeStableWrite(s.node, string(key), s.disk.StableValue(string(key))) })
	return nil
}

type monitoredSnapshotStore struct {
	raft.SnapshotStore
	storeMonitor
}

func (s monitoredSnapshotStore) Create(
	version raft.SnapshotVersion, index, term uint64, members raft.Configuration, membersIndex uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	defer s.startWriteTimer()()
	id := entryID{index, term}
	s.withLock(func() { s.checker.checkSnapshotMatchesLog(s.node, id, members) })
	sink, err := s.SnapshotStore.Create(version, index, term, members, membersIndex, trans)
	if err != nil {
		return nil, err
	}
	return monitoredSnapshotSink{sink, s.storeMonitor, id}, nil
}

type monitoredSnapshotSink struct {
	raft.SnapshotSink
	storeMonitor
	lastEntry entryID
}

func (s monitoredSnapshotSink) Close() error {
	defer s.startWriteTimer()()
	if err := s.SnapshotSink.Close(); err != nil {
		return err
	}
	s.withLock(func() { s.checker.observeSnapshotStored(s.node, s.lastEntry, s.disk.UnsyncedSnapshot(s.ID())) })
	return nil
}
