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
	visible, durable map[fileLocation]*inode
	pendingChanges   []*dirChange
}

// fileLocation is a file name and its directory.
type fileLocation struct{ dir, name string }

// dirChange is an atomic change of directory entries.
type dirChange struct {
	dir string
	// oldName is the name to remove, if any.
	oldName, newName string
	file             *inode
}

func newDirTable() *dirTable {
	return &dirTable{visible: make(map[fileLocation]*inode), durable: make(map[fileLocation]*inode)}
}

func (n *dirTable) find(dir, name string) (*inode, error) {
	if f := n.visible[fileLocation{dir, name}]; f != nil {
		return f, nil
	}
	return nil, fmt.Errorf("disk: %s/%s: %w", dir, name, fs.ErrNotExist)
}

// list returns the names in a directory, sorted.
func (n *dirTable) list(dir string) []string {
	var all []string
	for p := range n.visible {
		if p.dir == dir {
			all = append(all, p.name)
		}
	}
	slices.Sort(all)
	return all
}

func (n *dirTable) applyChange(r *dirChange) {
	r.apply(n.visible)
	n.pendingChanges = append(n.pendingChanges, r)
}

func (r *dirChange) apply(entries map[fileLocation]*inode) {
	if r.oldName != "" {
		delete(entries, fileLocation{r.dir, r.oldName})
	}
	if r.newName != "" {
		entries[fileLocation{r.dir, r.newName}] = r.file
	}
}

// unsyncedChanges returns a directory's pending changes.
func (n *dirTable) unsyncedChanges(dir string) []*dirChange {
	return slices.DeleteFunc(slices.Clone(n.pendingChanges), func(r *dirChange) bool { return r.dir != dir })
}

// persistChanges makes changes durable, or a random subset of them if the sync failed.
func (n *dirTable) persistChanges(changes []*dirChange, rng *rand.Rand, failed bool) {
	for _, r := range changes {
		if i := slices.Index(n.pendingChanges, r); i >= 0 {
			n.pendingChanges = slices.Delete(n.pendingChanges, i, i+1)
			if !failed || rng.IntN(2) == 1 {
				r.apply(n.durable)
			}
		}
	}
}

// discardUnsynced discards all pending directory changes.
func (n *dirTable) discardUnsynced() {
	n.visible, n.pendingChanges = maps.Clone(n.durable), nil
}

// allFiles returns all visible and durable files, each once, in a deterministic order.
func (n *dirTable) allFiles() []*inode {
	return appendDistinctFiles(appendDistinctFiles(nil, n.visible), n.durable)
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
