package memstore

import (
	"hash/crc32"
	"maps"
	"slices"

	"github.com/hashicorp/raft"
)

// Image is the contents of a disk. Entries, values and snapshots in an image are immutable, so
// copies share them.
type Image struct {
	// First is the index of the first entry.
	First   uint64
	Entries []raft.Log
	Values  map[string][]byte
	// Snapshots are in order of index, the newest last.
	Snapshots []*Snapshot
}

// Snapshot simulates a file: its bytes, followed by their checksum.
type Snapshot struct {
	Meta raft.SnapshotMeta
	Data []byte
	sum  uint32
}

// NewImage returns the contents of an empty disk.
func NewImage() *Image { return &Image{Values: make(map[string][]byte)} }

// Clone returns a copy.
func (i *Image) Clone() *Image {
	return &Image{
		First: i.First, Entries: slices.Clone(i.Entries),
		Values: maps.Clone(i.Values), Snapshots: slices.Clone(i.Snapshots),
	}
}

// Last returns the index of the last entry, or 0 if the log is empty.
func (i *Image) Last() uint64 {
	if len(i.Entries) == 0 {
		return 0
	}
	return i.First + uint64(len(i.Entries)) - 1
}

// Entry returns an entry, or nil if it is missing.
func (i *Image) Entry(index uint64) *raft.Log {
	if len(i.Entries) == 0 || index < i.First || index > i.Last() {
		return nil
	}
	return &i.Entries[index-i.First]
}

// Size returns the number of bytes that the image occupies.
func (i *Image) Size() int64 {
	n := int64(0)
	for k := range i.Entries {
		n += entrySize(&i.Entries[k])
	}
	for key, value := range i.Values {
		n += valueSize(key, value)
	}
	for _, s := range i.Snapshots {
		n += int64(len(s.Data))
	}
	return n
}

// entrySize returns the number of bytes of an entry with its overhead.
func entrySize(e *raft.Log) int64 { return int64(len(e.Data)+len(e.Extensions)) + 32 }

// valueSize returns the number of bytes of a value and its key with their overhead.
func valueSize(key string, value []byte) int64 { return int64(len(key)+len(value)) + 16 }

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func checksum(data []byte) uint32 { return crc32.Checksum(data, castagnoli) }
