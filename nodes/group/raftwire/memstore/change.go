package memstore

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"
)

// Change is one change of an Image: an *Append, *Remove, *Set or *Publish.
type Change interface {
	// Size returns how many more bytes the image occupies after the change.
	Size(i *Image) int64
	// Apply makes the change. If it returns an error, it has changed nothing.
	Apply(i *Image) error
}

// Append appends entries, which must continue the log.
type Append struct{ Entries []raft.Log }

// Size implements Change.
func (c *Append) Size(*Image) (n int64) {
	for k := range c.Entries {
		n += entrySize(&c.Entries[k])
	}
	return n
}

// Apply implements Change.
func (c *Append) Apply(i *Image) error {
	last := i.Last()
	for _, e := range c.Entries {
		if last > 0 && e.Index != last+1 {
			return fmt.Errorf("memstore: entry %d after %d", e.Index, last)
		}
		last = e.Index
	}
	if len(i.Entries) == 0 && len(c.Entries) > 0 {
		i.First = c.Entries[0].Index
	}
	i.Entries = append(i.Entries, c.Entries...)
	return nil
}

// Remove deletes entries at the beginning or at the end of the log.
type Remove struct{ First, Last uint64 }

// Size implements Change.
func (c *Remove) Size(i *Image) (n int64) {
	for index := max(c.First, i.First); index <= min(c.Last, i.Last()); index++ {
		if e := i.Entry(index); e != nil {
			n -= entrySize(e)
		}
	}
	return n
}

// Apply implements Change.
func (c *Remove) Apply(i *Image) error {
	if len(i.Entries) == 0 || c.Last < c.First || c.Last < i.First || c.First > i.Last() {
		return nil
	}
	first, last := max(c.First, i.First), min(c.Last, i.Last())
	switch {
	case first == i.First:
		n := last - i.First + 1
		clear(i.Entries[:n]) // frees the entries, though the array remains
		i.Entries = i.Entries[n:]
		i.First = last + 1
	case last == i.Last():
		clear(i.Entries[first-i.First:])
		i.Entries = i.Entries[:first-i.First]
	default:
		return fmt.Errorf("memstore: deleting %d to %d would leave a gap", first, last)
	}
	return nil
}

// Set stores a value.
type Set struct {
	Key   string
	Value []byte
}

// Size implements Change.
func (c *Set) Size(i *Image) int64 {
	n := valueSize(c.Key, c.Value)
	if old, there := i.Values[c.Key]; there {
		n -= valueSize(c.Key, old)
	}
	return n
}

// Apply implements Change.
func (c *Set) Apply(i *Image) error {
	i.Values[c.Key] = c.Value
	return nil
}

// Publish gives a finished snapshot its final name, and removes all except the newest snapshots.
type Publish struct{ Snapshot *Snapshot }

// Size implements Change. The bytes of the snapshot occupy the disk already.
func (c *Publish) Size(i *Image) int64 {
	n := -int64(len(c.Snapshot.Data))
	for _, old := range i.Snapshots {
		n -= int64(len(old.Data))
	}
	for _, left := range c.after(i) {
		n += int64(len(left.Data))
	}
	return n
}

// Apply implements Change.
func (c *Publish) Apply(i *Image) error {
	i.Snapshots = c.after(i)
	return nil
}

func (c *Publish) after(i *Image) []*Snapshot {
	const kept = 2 // as in nodes/disk
	all := slices.DeleteFunc(slices.Clone(i.Snapshots), func(old *Snapshot) bool { return old.Meta.ID == c.Snapshot.Meta.ID })
	all = append(all, c.Snapshot)
	slices.SortStableFunc(all, func(a, b *Snapshot) int {
		return cmp.Or(cmp.Compare(a.Meta.Index, b.Meta.Index), cmp.Compare(a.Meta.Term, b.Meta.Term))
	})
	return all[max(0, len(all)-kept):]
}
