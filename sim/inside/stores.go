package inside

import (
	"encoding/binary"

	"github.com/hashicorp/raft"

	"lockstep/nodes/group/raftwire"
)

// Stores wraps the stores of a node's process, so that the oracle observes writes to its log. It
// first reads the existing log. The process may be paused during each read for any length of time,
// so Stores holds no lock that others need.
func (i *Checker) Stores(node string, s raftwire.Stores) raftwire.Stores {
	first, err1 := s.Log.FirstIndex()
	last, err2 := s.Log.LastIndex()
	if err1 == nil && err2 == nil {
		holds := map[uint64]place{}
		for index := first; index <= last && last != 0; index++ {
			var e raft.Log
			if s.Log.GetLog(index, &e) == nil {
				holds[index] = place{index, e.Term}
			}
		}
		i.reopened(node, last, holds)
	}
	i.reopenedTerm(node, s.Stable)
	s.Log = &log{s.Log, node, i}
	return s
}

// Exchanged records that a node has another disk, which never was in the terms of the old one. It begins a
// new audit log.
func (i *Checker) Exchanged(node string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	delete(i.raft.terms, node)
	delete(i.audits.next, node)
}

// reopenedTerm reads the durable term, which begins the record that raftwire stores under the key.
// Without a record the term is 0.
func (i *Checker) reopenedTerm(node string, stable raft.StableStore) {
	if stable == nil {
		return
	}
	var term uint64
	if sealed, err := stable.Get([]byte("CurrentTerm")); err == nil && len(sealed) >= 8 {
		term = binary.BigEndian.Uint64(sealed)
	}
	i.InTerm(node, term)
}

type log struct {
	raft.LogStore
	node   string
	inside *Checker
}

var (
	_ raft.LogStore          = (*log)(nil)
	_ raft.MonotonicLogStore = (*log)(nil)
)

// IsMonotonic implements raft.MonotonicLogStore. The wrapper must report what the wrapped store
// reports.
func (l *log) IsMonotonic() bool {
	m, ok := l.LogStore.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

// StoreLog implements raft.LogStore.
func (l *log) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

// StoreLogs implements raft.LogStore.
func (l *log) StoreLogs(entries []*raft.Log) error {
	err := l.LogStore.StoreLogs(entries)
	if err == nil {
		l.inside.stored(l.node, entries)
	}
	return err
}

// DeleteRange implements raft.LogStore.
func (l *log) DeleteRange(first, last uint64) error {
	l.inside.deleted(l.node, first, last)
	return l.LogStore.DeleteRange(first, last)
}
