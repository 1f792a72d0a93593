package monitors

import (
	"github.com/hashicorp/raft"

	"lockstep/nodes/group/raftwire"
)

// Medium exposes the data that would survive a power failure. Its methods never block on the process.
type Medium interface {
	// StableValue returns the durable value for a stable store key, or nil.
	StableValue(key string) []byte
	// UnsyncedLogSegment returns the name of an unsynced log file, or "". UnsyncedSnapshot does the same for a snapshot.
	UnsyncedLogSegment() string
	UnsyncedSnapshot(id string) string
}

// Stores reads the initial contents of a node's stores and wraps them to monitor writes. No lock is
// held during store calls, because the process may be paused indefinitely.
func (i *Checker) Stores(node string, s raftwire.Stores, disk Medium) raftwire.Stores {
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
	w := storeWatcher{i, i.reopened(node, disk, snapshots, entries), disk}
	return raftwire.Stores{Log: watchedLog{s.Log, w}, Stable: watchedStable{s.Stable, w}, Snapshots: watchedSnapshots{s.Snapshots, w}}
}

// storeWatcher holds the state shared by a process's store wrappers.
type storeWatcher struct {
	checker *Checker
	node    *raftNode
	disk    Medium
}

func (w storeWatcher) locked(do func()) {
	w.checker.mu.Lock()
	defer w.checker.mu.Unlock()
	do()
}

type watchedLog struct {
	raft.LogStore
	storeWatcher
}

var _ raft.MonotonicLogStore = watchedLog{}

func (l watchedLog) IsMonotonic() bool {
	m, ok := l.LogStore.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

func (l watchedLog) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

func (l watchedLog) StoreLogs(entries []*raft.Log) error {
	defer l.timeCall()()
	l.locked(func() {
		l.checker.checkNoWrite(l.node, "appends to its log")
		l.node.writing++
	})
	if err := l.LogStore.StoreLogs(entries); err != nil {
		return err // leave the write pending, because its outcome is unknown (rule U8)
	}
	l.locked(func() {
		l.node.writing--
		l.checker.checkSynced(l.node, l.disk.UnsyncedLogSegment())
		l.checker.entriesStored(l.node, entries)
	})
	return nil
}

func (l watchedLog) DeleteRange(first, last uint64) error {
	defer l.timeCall()()
	l.locked(func() {
		l.checker.deleting(l.node, first, last)
		l.node.deleting++
	})
	defer l.locked(func() { l.node.deleting-- })
	return l.LogStore.DeleteRange(first, last)
}

type watchedStable struct {
	raft.StableStore
	storeWatcher
}

func (s watchedStable) Set(key, value []byte) error {
	defer s.timeCall()()
	if string(key) == keyTerm || string(key) == keyVote {
		s.locked(func() { s.checker.checkNoWrite(s.node, "enters a later term") })
	}
	if err := s.StableStore.Set(key, value); err != nil {
		return err
	}
	s.locked(func() { s.checker.valueStored(s.node, string(key), s.disk.StableValue(string(key))) })
	return nil
}

type watchedSnapshots struct {
	raft.SnapshotStore
	storeWatcher
}

func (s watchedSnapshots) Create(
	version raft.SnapshotVersion, index, term uint64, members raft.Configuration, membersIndex uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	defer s.timeCall()()
	at := entryID{index, term}
	s.locked(func() { s.checker.checkSnapshot(s.node, at, members) })
	sink, err := s.SnapshotStore.Create(version, index, term, members, membersIndex, trans)
	if err != nil {
		return nil, err
	}
	return watchedSink{sink, s.storeWatcher, at}, nil
}

type watchedSink struct {
	raft.SnapshotSink
	storeWatcher
	at entryID
}

func (s watchedSink) Close() error {
	defer s.timeCall()()
	if err := s.SnapshotSink.Close(); err != nil {
		return err
	}
	s.locked(func() { s.checker.snapshotStored(s.node, s.at, s.disk.UnsyncedSnapshot(s.ID())) })
	return nil
}
