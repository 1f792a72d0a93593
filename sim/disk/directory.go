package disk

import (
	"cmp"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"slices"
)

// dirTable tracks the visible and durable directory entries. Changes remain pending until the directory is synced.
type dirTable struct {
	visibleEntries, durableEntries map[fileLocation]*inode
	pendingChanges                 []*dirChange
}

type fileLocation struct{ dir, name string }

// dirChange is an atomic change of directory entries.
type dirChange struct {
	dir string
	// oldName is the name to remove, if any.
	oldName, newName string
	file             *inode
}

func newDirTable() *dirTable {
	return &dirTable{visibleEntries: make(map[fileLocation]*inode), durableEntries: make(map[fileLocation]*inode)}
}

func (t *dirTable) find(dir, name string) (*inode, error) {
	if f := t.visibleEntries[fileLocation{dir, name}]; f != nil {
		return f, nil
	}
	return nil, fmt.Errorf("disk: %s/%s: %w", dir, name, fs.ErrNotExist)
}

// list returns the names in a directory, sorted.
func (t *dirTable) list(dir string) []string {
	var all []string
	for p := range t.visibleEntries {
		if p.dir == dir {
			all = append(all, p.name)
		}
	}
	slices.Sort(all)
	return all
}

func (t *dirTable) applyChange(r *dirChange) {
	r.apply(t.visibleEntries)
	t.pendingChanges = append(t.pendingChanges, r)
}

func (c *dirChange) apply(entries map[fileLocation]*inode) {
	if c.oldName != "" {
		delete(entries, fileLocation{c.dir, c.oldName})
	}
	if c.newName != "" {
		entries[fileLocation{c.dir, c.newName}] = c.file
	}
}

func (t *dirTable) unsyncedChanges(dir string) []*dirChange {
	return slices.DeleteFunc(slices.Clone(t.pendingChanges), func(r *dirChange) bool { return r.dir != dir })
}

// persistChanges makes changes durable, or a random subset of them if the sync failed.
func (t *dirTable) persistChanges(changes []*dirChange, rng *rand.Rand, failed bool) {
	for _, r := range changes {
		if i := slices.Index(t.pendingChanges, r); i >= 0 {
			t.pendingChanges = slices.Delete(t.pendingChanges, i, i+1)
			if !failed || rng.IntN(2) == 1 {
				r.apply(t.durableEntries)
			}
		}
	}
}

func (t *dirTable) discardUnsynced() {
	t.visibleEntries, t.pendingChanges = maps.Clone(t.durableEntries), nil
}

// allFiles returns all visible and durable files, each once, in a deterministic order.
func (t *dirTable) allFiles() []*inode {
	return appendDistinctFiles(appendDistinctFiles(nil, t.visibleEntries), t.durableEntries)
}

func appendDistinctFiles(all []*inode, entries map[fileLocation]*inode) []*inode {
	locations := slices.SortedFunc(maps.Keys(entries), func(a, b fileLocation) int {
		return cmp.Or(cmp.Compare(a.dir, b.dir), cmp.Compare(a.name, b.name))
	})
	for _, p := range locations {
		if f := entries[p]; !slices.Contains(all, f) {
			all = append(all, f)
		}
	}
	return all
}
