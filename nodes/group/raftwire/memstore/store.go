package memstore

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

var (
	_ raft.LogStore          = (*Store)(nil)
	_ raft.MonotonicLogStore = (*Store)(nil)
	_ raft.StableStore       = (*Store)(nil)
	_ raft.SnapshotStore     = (*Store)(nil)
)

// Store implements Raft's log, stable and snapshot stores. It is safe for concurrent use.
type Store struct {
	mu sync.Mutex
	// firstIndex is the index of the first entry, if there is one.
	firstIndex uint64
	entries    []raft.Log
	values     map[string][]byte
	// snapshots is sorted by ascending index.
	snapshots []*snapshot
}

// New returns an empty Store.
func New() *Store { return &Store{values: make(map[string][]byte)} }

// Clone returns a copy of the store, for simulating a restored disk.
func (s *Store) Clone() *Store {
	s.mu.Lock()
	defer s.mu.Unlock()
	return &Store{
		firstIndex: s.firstIndex, entries: slices.Clone(s.entries), values: maps.Clone(s.values), snapshots: slices.Clone(s.snapshots),
	}
}

// CorruptEntry applies change to the stored data of an entry, to simulate bit rot. It returns false if
// the entry is missing.
func (s *Store) CorruptEntry(index uint64, change func(e *raft.Log)) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.entryLocked(index)
	if e != nil {
		change(e)
	}
	return e != nil
}

// lastIndexLocked returns the index of the last entry, or 0 if the log is empty. The caller must hold mu.
func (s *Store) lastIndexLocked() uint64 {
	if len(s.entries) == 0 {
		return 0
	}
	return s.firstIndex + uint64(len(s.entries)) - 1
}

// entryLocked returns an entry, or nil if it is missing. The caller must hold mu.
func (s *Store) entryLocked(index uint64) *raft.Log {
	if len(s.entries) == 0 || index < s.firstIndex || index > s.lastIndexLocked() {
		return nil
	}
	return &s.entries[index-s.firstIndex]
}

// IsMonotonic returns true, because the log has no gaps.
func (s *Store) IsMonotonic() bool { return true }

// FirstIndex returns the index of the first entry, or 0 if the log is empty.
func (s *Store) FirstIndex() (uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return min(s.firstIndex, s.lastIndexLocked()), nil
}

// LastIndex returns the index of the last entry, or 0 if the log is empty.
func (s *Store) LastIndex() (uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lastIndexLocked(), nil
}

// GetLog copies an entry into e. It returns raft.ErrLogNotFound if the entry is missing.
func (s *Store) GetLog(index uint64, e *raft.Log) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	stored := s.entryLocked(index)
	if stored == nil {
		return raft.ErrLogNotFound
	}
	*e = cloneEntry(stored)
	return nil
}

func cloneEntry(e *raft.Log) raft.Log {
	c := *e
	c.Data, c.Extensions = bytes.Clone(e.Data), bytes.Clone(e.Extensions)
	return c
}

// StoreLog appends one entry.
func (s *Store) StoreLog(e *raft.Log) error { return s.StoreLogs([]*raft.Log{e}) }

// StoreLogs atomically appends entries, which must be contiguous with the log.
func (s *Store) StoreLogs(entries []*raft.Log) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	last := s.lastIndexLocked()
	for _, e := range entries {
		if last > 0 && e.Index != last+1 {
			return fmt.Errorf("memstore: entry %d does not follow last index %d", e.Index, last)
		}
		last = e.Index
	}
	for _, e := range entries {
		if len(s.entries) == 0 {
			s.firstIndex = e.Index
		}
		s.entries = append(s.entries, cloneEntry(e))
	}
	return nil
}

// DeleteRange deletes entries at the beginning or at the end of the log.
func (s *Store) DeleteRange(first, last uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	first, last = max(first, s.firstIndex), min(last, s.lastIndexLocked())
	switch {
	case len(s.entries) == 0 || last < first:
	case first == s.firstIndex:
		n := last - s.firstIndex + 1
		clear(s.entries[:n]) // allow the entries' data to be garbage collected
		s.entries, s.firstIndex = s.entries[n:], last+1
	case last == s.lastIndexLocked():
		clear(s.entries[first-s.firstIndex:])
		s.entries = s.entries[:first-s.firstIndex]
	default:
		return fmt.Errorf("memstore: deleting %d to %d would leave a gap", first, last)
	}
	return nil
}

// Set stores a value.
func (s *Store) Set(key, value []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.values[string(key)] = bytes.Clone(value)
	return nil
}

// Get returns a value, or nil if the key is missing.
func (s *Store) Get(key []byte) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return bytes.Clone(s.values[string(key)]), nil
}

// SetUint64 stores an integer under key.
func (s *Store) SetUint64(key []byte, value uint64) error {
	return s.Set(key, binary.LittleEndian.AppendUint64(nil, value))
}

// GetUint64 returns the integer stored under key, or 0 if the key is missing.
func (s *Store) GetUint64(key []byte) (uint64, error) {
	value, err := s.Get(key)
	if err != nil || len(value) == 0 {
		return 0, err
	}
	if len(value) != 8 {
		return 0, fmt.Errorf("memstore: damaged: the value of %q has %d bytes", key, len(value))
	}
	return binary.LittleEndian.Uint64(value), nil
}
