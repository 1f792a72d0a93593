package cow

import "slices"

// Insert adds a key, which must not be in the tree.
func Insert[K, V any](t *Tree[K, V], generation uint64, key K, value V) {
	if t.root == nil {
		if t.spare != nil && t.spare.generation == generation { // otherwise a view may still read it
			t.root, t.spare = t.spare, nil
			t.root.items, t.root.size = append(t.root.items, item[K, V]{key, value}), 1
			return
		}
		t.root = &node[K, V]{generation: generation, size: 1, items: []item[K, V]{{key, value}}}
		return
	}
	n := mutableNode(t.root, generation)
	if len(n.items) >= maxItems {
		i, _ := searchNode(n, t.cmp, key)
		top := &node[K, V]{generation: generation, size: n.size, kids: []*node[K, V]{n}}
		splitChild(top, 0, generation, i == len(n.items))
		n = top
	}
	t.root = n
	appending := true // key is larger than all others
	for {
		n.size++
		i, found := searchNode(n, t.cmp, key)
		if found {
			panic("cow: inserting a duplicate key")
		}
		appending = appending && i == len(n.items)
		if len(n.kids) == 0 {
			if appending && n != t.root { // ascending keys will fill the leaf, so grow it only once
				n.items = withCapacity(n.items, maxItems-len(n.items))
			}
			n.items = slices.Insert(withCapacity(n.items, 1), i, item[K, V]{key, value})
			return
		}
		kid := mutableChild(n, i, generation)
		if len(kid.items) >= maxItems {
			at, _ := searchNode(kid, t.cmp, key)
			splitChild(n, i, generation, at == len(kid.items))
			if t.cmp(n.items[i].key, key) < 0 {
				i++
			}
			kid = n.kids[i]
		}
		n = kid
	}
}

// withCapacity grows items to fit n more elements. It avoids append's doubling, which would waste
// about a third of the memory.
func withCapacity[T any](items []T, n int) []T {
	need := len(items) + n
	if need <= cap(items) {
		return items
	}
	size := max(need, min(2*len(items), len(items)+growthStep, maxItems))
	return append(slices.Grow([]T(nil), size), items...)
}

// splitChild splits the i-th child, which must be full. n must be writable. If rightEdge is set, the left
// node stays nearly full, because ascending inserts will not add to it again.
func splitChild[K, V any](n *node[K, V], i int, generation uint64, rightEdge bool) {
	left := n.kids[i]
	at := minItems
	if rightEdge {
		at = maxItems - 2
	}
	middle := left.items[at]
	right := &node[K, V]{generation: generation, items: slices.Clone(left.items[at+1:])}
	clear(left.items[at:])
	left.items = left.items[:at]
	if !rightEdge {
		left.items = slices.Clone(left.items) // frees the empty half
	}
	if len(left.kids) > 0 {
		right.kids = slices.Clone(left.kids[at+1:])
		clear(left.kids[at+1:])
		left.kids = left.kids[:at+1]
	}
	recountSize(right)
	left.size -= right.size + 1
	n.items = slices.Insert(withCapacity(n.items, 1), i, middle)
	n.kids = slices.Insert(n.kids, i+1, right)
}

// recountSize computes size from the items and the children.
func recountSize[K, V any](n *node[K, V]) {
	n.size = len(n.items)
	for _, k := range n.kids {
		n.size += k.size
	}
}

// Replace changes the value of a key, which must be in the tree.
func Replace[K, V any](t *Tree[K, V], generation uint64, key K, value V) {
	if t.root == nil {
		panic("cow: replacing in an empty tree")
	}
	t.root = mutableNode(t.root, generation)
	for n := t.root; ; {
		i, found := searchNode(n, t.cmp, key)
		if found {
			n.items[i].value = value
			return
		}
		if len(n.kids) == 0 {
			panic("cow: replacing a missing key")
		}
		n = mutableChild(n, i, generation)
	}
}

// Delete removes a key, which must be in the tree.
func Delete[K, V any](t *Tree[K, V], generation uint64, key K) {
	if t.root == nil {
		panic("cow: deleting from an empty tree")
	}
	n := mutableNode(t.root, generation)
	t.root = n
	deleteFromSubtree(n, t.cmp, generation, key)
	if len(n.items) == 0 {
		t.root = childAt(n, 0)
		if t.root == nil {
			t.spare = n
		}
	}
}

// deleteFromSubtree removes key from the subtree rooted at n, which must be writable. It grows underfull nodes on the way
// down so that no rebalancing is needed afterward. Each visited node then has at least two items and can spare
// one for the deletion or a merge. Nodes at the right edge may start with only one item (see split).
func deleteFromSubtree[K, V any](n *node[K, V], cmp func(a, b K) int, generation uint64, key K) {
	for {
		i, found := searchNode(n, cmp, key)
		if len(n.kids) == 0 {
			if !found {
				panic("cow: deleting a missing key")
			}
			n.items = slices.Delete(n.items, i, i+1)
			n.size--
			return
		}
		if len(n.kids[i].items) <= minItems {
			growChild(n, i, generation)
			i, found = searchNode(n, cmp, key) // items have moved
		}
		n.size--
		kid := mutableChild(n, i, generation)
		if found {
			n.items[i] = popMax(kid, generation)
			return
		}
		n = kid
	}
}

// popMax removes and returns the largest item in the subtree. n must be writable.
func popMax[K, V any](n *node[K, V], generation uint64) item[K, V] {
	for {
		if len(n.kids) == 0 {
			last := len(n.items) - 1
			top := n.items[last]
			n.items = slices.Delete(n.items, last, last+1)
			n.size--
			return top
		}
		if i := len(n.kids) - 1; len(n.kids[i].items) <= minItems {
			growChild(n, i, generation)
		}
		n.size--
		n = mutableChild(n, len(n.kids)-1, generation)
	}
}

// growChild adds an item to the i-th child by borrowing from a sibling or merging with one. n must be writable.
func growChild[K, V any](n *node[K, V], i int, generation uint64) {
	switch {
	case i > 0 && len(n.kids[i-1].items) > minItems:
		takeFromLeft(n, i, generation)
	case i < len(n.items) && len(n.kids[i+1].items) > minItems:
		takeFromRight(n, i, generation)
	case i < len(n.items):
		mergeChildren(n, i, generation)
	default:
		mergeChildren(n, i-1, generation)
	}
}

func takeFromLeft[K, V any](n *node[K, V], i int, generation uint64) {
	kid, left := mutableChild(n, i, generation), mutableChild(n, i-1, generation)
	last := len(left.items) - 1
	kid.items = slices.Insert(withCapacity(kid.items, 1), 0, n.items[i-1])
	n.items[i-1] = left.items[last]
	left.items = slices.Delete(left.items, last, last+1)
	moved := 1
	if len(left.kids) > 0 {
		end := len(left.kids) - 1
		kid.kids = slices.Insert(kid.kids, 0, left.kids[end])
		left.kids = slices.Delete(left.kids, end, end+1)
		moved += kid.kids[0].size
	}
	kid.size += moved
	left.size -= moved
}

func takeFromRight[K, V any](n *node[K, V], i int, generation uint64) {
	kid, right := mutableChild(n, i, generation), mutableChild(n, i+1, generation)
	kid.items = append(withCapacity(kid.items, 1), n.items[i])
	n.items[i] = right.items[0]
	right.items = slices.Delete(right.items, 0, 1)
	moved := 1
	if len(right.kids) > 0 {
		kid.kids = append(kid.kids, right.kids[0])
		right.kids = slices.Delete(right.kids, 0, 1)
		moved += kid.kids[len(kid.kids)-1].size
	}
	kid.size += moved
	right.size -= moved
}

// mergeChildren combines children i and i+1 and the item that separates them.
func mergeChildren[K, V any](n *node[K, V], i int, generation uint64) {
	left, right := mutableChild(n, i, generation), n.kids[i+1]
	left.items = append(withCapacity(left.items, 1+len(right.items)), n.items[i])
	left.items = append(left.items, right.items...)
	left.kids = append(left.kids, right.kids...)
	left.size += right.size + 1
	n.items = slices.Delete(n.items, i, i+1)
	n.kids = slices.Delete(n.kids, i+1, i+2)
}
