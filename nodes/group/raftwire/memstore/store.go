package memstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/hashicorp/raft"
)

var (
	_ raft.LogStore          = (*Store)(nil)
	_ raft.MonotonicLogStore = (*Store)(nil)
	_ raft.StableStore       = (*Store)(nil)
	_ raft.SnapshotStore     = (*Store)(nil)
)

// ErrDamaged is returned by reads that detect damaged data.
var ErrDamaged = errors.New("memstore: damaged")

// Store is the log, the stable store and the snapshots of a node. All methods may be called from
// any goroutine.
type Store struct{ disk Disk }

// New returns an empty Store for tests.
func New() *Store { return On(&memory{image: NewImage()}) }

// On returns the Store on a disk.
func On(d Disk) *Store { return &Store{d} }

// Clone returns a copy for tests, like a restored backup.
func (s *Store) Clone() *Store {
	c := &memory{}
	s.disk.Look(func(i *Image) { c.image = i.Clone() })
	return On(c)
}

// Corrupt applies change to the stored data of an entry, to simulate bit rot. It returns false if
// the entry is missing.
func (s *Store) Corrupt(index uint64, change func(e *raft.Log)) (there bool) {
	s.disk.Look(func(i *Image) {
		if e := i.Entry(index); e != nil {
			change(e)
			there = true
		}
	})
	return there
}

// IsMonotonic returns true, because the log has no gaps.
func (s *Store) IsMonotonic() bool { return true }

// FirstIndex returns the index of the first entry, or 0 if the log is empty.
func (s *Store) FirstIndex() (first uint64, err error) {
	s.disk.Look(func(i *Image) {
		if len(i.Entries) > 0 {
			first = i.First
		}
	})
	return first, nil
}

// LastIndex returns the index of the last entry, or 0 if the log is empty.
func (s *Store) LastIndex() (last uint64, err error) {
	s.disk.Look(func(i *Image) { last = i.Last() })
	return last, nil
}

// GetLog copies an entry into e. It returns raft.ErrLogNotFound if the entry is missing.
func (s *Store) GetLog(index uint64, e *raft.Log) error {
	err := s.disk.Ready()
	if err != nil {
		return err
	}
	s.disk.Look(func(i *Image) {
		if have := i.Entry(index); have != nil {
			*e = clone(have)
		} else {
			err = raft.ErrLogNotFound
		}
	})
	return err
}

func clone(e *raft.Log) raft.Log {
	c := *e
	c.Data, c.Extensions = bytes.Clone(e.Data), bytes.Clone(e.Extensions)
	return c
}

// StoreLog appends one entry.
func (s *Store) StoreLog(e *raft.Log) error { return s.StoreLogs([]*raft.Log{e}) }

// StoreLogs appends entries, which must continue the log.
func (s *Store) StoreLogs(entries []*raft.Log) error {
	if len(entries) == 0 {
		return nil
	}
	c := &Append{make([]raft.Log, len(entries))}
	for i, e := range entries {
		c.Entries[i] = clone(e)
	}
	return s.disk.Write(c)
}

// DeleteRange deletes entries at the beginning or at the end of the log.
func (s *Store) DeleteRange(first, last uint64) error { return s.disk.Write(&Remove{first, last}) }

// Set stores a value.
func (s *Store) Set(key, value []byte) error {
	return s.disk.Write(&Set{string(key), bytes.Clone(value)})
}

// Get returns a value, or nil if the key is missing.
func (s *Store) Get(key []byte) (value []byte, err error) {
	if err := s.disk.Ready(); err != nil {
		return nil, err
	}
	s.disk.Look(func(i *Image) { value = bytes.Clone(i.Values[string(key)]) })
	return value, nil
}

// SetUint64 stores a number.
func (s *Store) SetUint64(key []byte, value uint64) error {
	return s.Set(key, binary.LittleEndian.AppendUint64(nil, value))
}

// GetUint64 returns a number, or 0 if the key is missing.
func (s *Store) GetUint64(key []byte) (uint64, error) {
	value, err := s.Get(key)
	if err != nil || len(value) == 0 {
		return 0, err
	}
	if len(value) != 8 {
		return 0, fmt.Errorf("%w: the value of %q has %d bytes", ErrDamaged, key, len(value))
	}
	return binary.LittleEndian.Uint64(value), nil
}

// List lists the snapshots, the newest first.
func (s *Store) List() (metas []*raft.SnapshotMeta, err error) {
	if err := s.disk.Ready(); err != nil {
		return nil, err
	}
	s.disk.Look(func(i *Image) {
		for _, one := range slices.Backward(i.Snapshots) {
			meta := one.Meta
			metas = append(metas, &meta)
		}
	})
	return metas, nil
}

// Open opens a snapshot after verifying its checksum.
func (s *Store) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if err := s.disk.Ready(); err != nil {
		return nil, nil, err
	}
	var found *Snapshot
	s.disk.Look(func(i *Image) {
		if at := slices.IndexFunc(i.Snapshots, func(one *Snapshot) bool { return one.Meta.ID == id }); at >= 0 {
			found = i.Snapshots[at]
		}
	})
	if found == nil {
		return nil, nil, fmt.Errorf("memstore: no snapshot %q", id)
	}
	if sum := checksum(found.Data); sum != found.sum {
		return nil, nil, fmt.Errorf("%w: snapshot %s: checksum %08x, stored %08x", ErrDamaged, id, sum, found.sum)
	}
	meta := found.Meta
	return &meta, io.NopCloser(bytes.NewReader(found.Data)), nil
}
