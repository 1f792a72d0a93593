package disk

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/hashicorp/raft-wal/types"
)

// metaFile simulates the bbolt file that holds raft-wal's segment list and stable store. Transactions
// are crash-atomic because they sync the data before writing and syncing the pointer to it.
type metaFile struct {
	visibleContents, durableContents metaContents
	hasUnsyncedChanges               bool
	// txSemaphore is held by the current transaction. It is a channel instead of a mutex because it is
	// held during syncs.
	txSemaphore chan struct{}
}

type metaContents struct {
	walState     types.PersistentState
	stableValues map[string][]byte
}

func newMetaFile() *metaFile {
	return &metaFile{txSemaphore: make(chan struct{}, 1)}
}

func (c metaContents) clone() metaContents {
	c.walState.Segments = slices.Clone(c.walState.Segments)
	c.stableValues = maps.Clone(c.stableValues)
	return c
}

const metaFileSize = 32 << 10

func (m *metaFile) size() int64 { return metaFileSize }

func (m *metaFile) hasValues() bool { return len(m.visibleContents.stableValues) > 0 }

func (m *metaFile) applyCrash(kind CrashKind, d *device) {
	m.txSemaphore = make(chan struct{}, 1) // the previous holder has exited
	if !m.hasUnsyncedChanges || kind == CrashKeepsWrites {
		return
	}
	if kind == CrashTearsWrites && d.rng.IntN(2) == 1 {
		d.stats.PreservedWrites++
		m.durableContents = m.visibleContents.clone()
	} else {
		d.stats.LostWrites++
	}
	m.visibleContents, m.hasUnsyncedChanges = m.durableContents.clone(), false
}

func (m *metaFile) corruptByte(rng *rand.Rand) string {
	keys := slices.Sorted(maps.Keys(m.visibleContents.stableValues))
	key := keys[rng.IntN(len(keys))]
	old := m.visibleContents.stableValues[key]
	if len(old) == 0 {
		return ""
	}
	offset := rng.IntN(len(old))
	corrupted := bytes.Clone(old)
	corrupted[offset] ^= 1 << rng.IntN(8)
	m.visibleContents.stableValues[key] = corrupted
	if bytes.Equal(m.durableContents.stableValues[key], old) {
		m.durableContents.stableValues[key] = corrupted
	}
	return fmt.Sprintf("byte %d of the value %q", offset, key)
}

var _ types.MetaStore = (*metaStore)(nil)

type metaStore struct {
	*fileStorage
	handle *ProcessHandle
}

// Load reads the segment list. Like nodes/disk, it first syncs any writes left by a killed process.
func (m *metaStore) Load(string) (state types.PersistentState, err error) {
	if err := m.runTransaction(func(*metaContents) {}); err != nil {
		return state, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.metaFile.visibleContents.clone().walState, nil
}

// CommitState durably replaces the segment list.
func (m *metaStore) CommitState(state types.PersistentState) error {
	return m.runTransaction(func(i *metaContents) { i.walState = metaContents{walState: state}.clone().walState })
}

// SetStable durably stores a value. A nil value deletes the key.
func (m *metaStore) SetStable(key, value []byte) error {
	return m.runTransaction(func(i *metaContents) {
		if value == nil {
			delete(i.stableValues, string(key))
			return
		}
		if i.stableValues == nil {
			i.stableValues = make(map[string][]byte)
		}
		i.stableValues[string(key)] = bytes.Clone(value)
	})
}

// GetStable returns a value, or nil if the key does not exist.
func (m *metaStore) GetStable(key []byte) ([]byte, error) {
	if err := m.waitWhileStalled(m.handle); err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if value, ok := m.metaFile.visibleContents.stableValues[string(key)]; ok {
		return append([]byte{}, value...), nil
	}
	return nil, nil
}

// Close does nothing.
func (m *metaStore) Close() error { return nil }

// runTransaction applies change in a transaction. It syncs twice, first for the data and then for the
// pointer that makes the data visible.
func (m *metaStore) runTransaction(change func(i *metaContents)) error {
	m.mu.Lock()
	txLock := m.metaFile.txSemaphore
	m.mu.Unlock()
	select {
	case txLock <- struct{}{}:
	case <-m.handle.exitedCh:
		return errProcessExited
	}
	defer func() { <-txLock }()
	if err := m.sync(m.handle, func() {}, func() {}); err != nil {
		return err
	}
	m.mu.Lock()
	if m.handle.hasExited() {
		m.mu.Unlock()
		return errProcessExited
	}
	change(&m.metaFile.visibleContents)
	m.metaFile.hasUnsyncedChanges = true
	m.mu.Unlock()
	persist := func() {
		m.metaFile.durableContents, m.metaFile.hasUnsyncedChanges = m.metaFile.visibleContents.clone(), false
	}
	return m.sync(m.handle, persist, func() {
		if m.rng.IntN(2) == 1 {
			persist()
		}
	})
}
