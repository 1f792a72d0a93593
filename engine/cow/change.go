package cow

import "slices"

// Insert adds a key, which must not be in the tree.
func Insert[K, V any](t *Tree[K, V], generation uint64, key K, value V) {
	if t.root == nil {
		if t.spareLeaf != nil && t.spareLeaf.generation == generation { // otherwise a view may still read it
			t.root, t.spareLeaf = t.spareLeaf, nil
			t.root.items, t.root.size = append(t.root.items, item[K, V]{key, value}), 1
			return
		}
		t.root = &node[K, V]{generation: generation, size: 1, items: []item[K, V]{{key, value}}}
		return
	}
	n := mutableNode(t.root, generation)
	if len(n.items) >= maxItems {
		i, _ := searchNode(n, t.cmp, key)
		top := &node[K, V]{generation: generation, size: n.size, children: []*node[K, V]{n}}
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
		if len(n.children) == 0 {
			if appending && n != t.root { // ascending keys will fill the leaf, so grow it only once
				n.items = withCapacity(n.items, maxItems-len(n.items))
			}
			n.items = slices.Insert(withCapacity(n.items, 1), i, item[K, V]{key, value})
			return
		}
		child := mutableChild(n, i, generation)
		if len(child.items) >= maxItems {
			at, _ := searchNode(child, t.cmp, key)
			splitChild(n, i, generation, at == len(child.items))
			if t.cmp(n.items[i].key, key) < 0 {
				i++
			}
			child = n.children[i]
		}
		n = child
	}
}

// withCapacity grows items to fit n more elements. It avoids append's doubling, which would waste
// about a third of the memory.
func withCapacity[T any](items []T, n int) []T {
	need := len(items) + n
	if need <= cap(items) {
		return items
	}
	size := max(need, min(2*len(items), len(items)+capacityIncrement, maxItems))
	return append(slices.Grow([]T(nil), size), items...)
}

// splitChild splits the i-th child, which must be full. n must be writable. If rightEdge is set, the left
// node stays nearly full, because ascending inserts will not add to it again.
func splitChild[K, V any](n *node[K, V], i int, generation uint64, rightEdge bool) {
	left := n.children[i]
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
	if len(left.children) > 0 {
		right.children = slices.Clone(left.children[at+1:])
		clear(left.children[at+1:])
		left.children = left.children[:at+1]
	}
	recountSize(right)
	left.size -= right.size + 1
	n.items = slices.Insert(withCapacity(n.items, 1), i, middle)
	n.children = slices.Insert(n.children, i+1, right)
}

func recountSize[K, V any](n *node[K, V]) {
	n.size = len(n.items)
	for _, k := range n.children {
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
		if len(n.children) == 0 {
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
			t.spareLeaf = n
		}
	}
}

// deleteFromSubtree removes key from the subtree rooted at n, which must be writable. It grows underfull nodes on the way
// down so that no rebalancing is needed afterward. Each visited node then has at least two items and can spare
// one for the deletion or a merge. Nodes at the right edge may start with only one item (see splitChild).
func deleteFromSubtree[K, V any](n *node[K, V], cmp func(a, b K) int, generation uint64, key K) {
	for {
		i, found := searchNode(n, cmp, key)
		if len(n.children) == 0 {
			if !found {
				panic("cow: deleting a missing key")
			}
			n.items = slices.Delete(n.items, i, i+1)
			n.size--
			return
		}
		if len(n.children[i].items) <= minItems {
			growChild(n, i, generation)
			i, found = searchNode(n, cmp, key) // items have moved
		}
		n.size--
		child := mutableChild(n, i, generation)
		if found {
			n.items[i] = popMax(child, generation)
			return
		}
		n = child
	}
}

// popMax removes and returns the largest item in the subtree. n must be writable.
func popMax[K, V any](n *node[K, V], generation uint64) item[K, V] {
	for {
		if len(n.children) == 0 {
			last := len(n.items) - 1
			top := n.items[last]
			n.items = slices.Delete(n.items, last, last+1)
			n.size--
			return top
		}
		if i := len(n.children) - 1; len(n.children[i].items) <= minItems {
			growChild(n, i, generation)
		}
		n.size--
		n = mutableChild(n, len(n.children)-1, generation)
	}
}

// growChild adds an item to the i-th child by borrowing from a sibling or merging with one. n must be writable.
func growChild[K, V any](n *node[K, V], i int, generation uint64) {
	switch {
	case i > 0 && len(n.children[i-1].items) > minItems:
		borrowFromLeft(n, i, generation)
	case i < len(n.items) && len(n.children[i+1].items) > minItems:
		borrowFromRight(n, i, generation)
	case i < len(n.items):
		mergeChildren(n, i, generation)
	default:
		mergeChildren(n, i-1, generation)
	}
}

func borrowFromLeft[K, V any](n *node[K, V], i int, generation uint64) {
	child, left := mutableChild(n, i, generation), mutableChild(n, i-1, generation)
	last := len(left.items) - 1
	child.items = slices.Insert(withCapacity(child.items, 1), 0, n.items[i-1])
	n.items[i-1] = left.items[last]
	left.items = slices.Delete(left.items, last, last+1)
	moved := 1
	if len(left.children) > 0 {
		end := len(left.children) - 1
		child.children = slices.Insert(child.children, 0, left.children[end])
		left.children = slices.Delete(left.children, end, end+1)
		moved += child.children[0].size
	}
	child.size += moved
	left.size -= moved
}

func borrowFromRight[K, V any](n *node[K, V], i int, generation uint64) {
	child, right := mutableChild(n, i, generation), mutableChild(n, i+1, generation)
	child.items = append(withCapacity(child.items, 1), n.items[i])
	n.items[i] = right.items[0]
	right.items = slices.Delete(right.items, 0, 1)
	moved := 1
	if len(right.children) > 0 {
		child.children = append(child.children, right.children[0])
		right.children = slices.Delete(right.children, 0, 1)
		moved += child.children[len(child.children)-1].size
	}
	child.size += moved
	right.size -= moved
}

// mergeChildren combines children i and i+1 and the item that separates them.
func mergeChildren[K, V any](n *node[K, V], i int, generation uint64) {
	left, right := mutableChild(n, i, generation), n.children[i+1]
	left.items = append(withCapacity(left.items, 1+len(right.items)), n.items[i])
	left.items = append(left.items, right.items...)
	left.children = append(left.children, right.children...)
	left.size += right.size + 1
	n.items = slices.Delete(n.items, i, i+1)
	n.children = slices.Delete(n.children, i+1, i+2)
}
