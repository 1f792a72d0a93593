package cow

import "fmt"

const (
	// maxItems is the maximum number of items in a node. It is odd, so that a full node splits into
	// two equal halves and one item between them.
	maxItems = 47
	// minItems is the size at or below which a deletion rebalances a node.
	minItems          = maxItems / 2
	capacityIncrement = 8
)

// Tree is an ordered map. Copying a Tree creates a read-only view in O(1). After a copy is made, all
// writes to the original must use a higher generation.
//
// Each node records the generation that created it. A write clones any older nodes along its path
// instead of modifying them, so views can be read without locking.
//
// The zero value is not usable. Use New to create a Tree.
type Tree[K, V any] struct {
	root *node[K, V]
	cmp  func(a, b K) int
	// spareLeaf caches the last leaf after the tree becomes empty. This saves allocations, because many
	// trees alternate between having one item and being empty.
	spareLeaf *node[K, V]
}

type item[K, V any] struct {
	key   K
	value V
}

type node[K, V any] struct {
	generation uint64
	size       int
	items      []item[K, V]
	// children has one more element than items. It is empty in a leaf.
	children []*node[K, V]
}

// New returns an empty tree ordered by cmp.
func New[K, V any](cmp func(a, b K) int) Tree[K, V] { return Tree[K, V]{cmp: cmp} }

// Len returns the number of items.
func Len[K, V any](t *Tree[K, V]) int {
	if t.root == nil {
		return 0
	}
	return t.root.size
}

// Get returns the value stored under key.
func Get[K, V any](t *Tree[K, V], key K) (V, bool) {
	for n := t.root; n != nil; {
		i, found := searchNode(n, t.cmp, key)
		if found {
			return n.items[i].value, true
		}
		n = childAt(n, i)
	}
	var none V
	return none, false
}

// CountBefore returns the number of items with smaller keys.
func CountBefore[K, V any](t *Tree[K, V], key K) int {
	rank := 0
	for n := t.root; n != nil; {
		i, found := searchNode(n, t.cmp, key)
		rank += i
		for k := range min(i, len(n.children)) {
			rank += n.children[k].size
		}
		if found {
			if k := childAt(n, i); k != nil {
				rank += k.size
			}
			return rank
		}
		n = childAt(n, i)
	}
	return rank
}

// Min returns the item with the smallest key.
func Min[K, V any](t *Tree[K, V]) (key K, value V, found bool) {
	if t.root == nil {
		return key, value, false
	}
	n := t.root
	for len(n.children) > 0 {
		n = n.children[0]
	}
	return n.items[0].key, n.items[0].value, true
}

// Max returns the item with the largest key.
func Max[K, V any](t *Tree[K, V]) (key K, value V, found bool) {
	if t.root == nil {
		return key, value, false
	}
	return lastItem(t.root)
}

// LastBefore returns the item with the largest key that is smaller than key.
func LastBefore[K, V any](t *Tree[K, V], key K) (last K, value V, found bool) {
	for n := t.root; n != nil; {
		i, here := searchNode(n, t.cmp, key)
		if i > 0 {
			last = n.items[i-1].key
			value = n.items[i-1].value
			found = true
		}
		if here && len(n.children) > 0 {
			// All items of this child lie between the previous item and the key.
			return lastItem(n.children[i])
		}
		n = childAt(n, i)
	}
	return last, value, found
}

func lastItem[K, V any](n *node[K, V]) (key K, value V, found bool) {
	for len(n.children) > 0 {
		n = n.children[len(n.children)-1]
	}
	i := n.items[len(n.items)-1]
	return i.key, i.value, true
}

// searchNode returns the index of key among the node's items, or the index at which it would be
// inserted.
func searchNode[K, V any](n *node[K, V], cmp func(a, b K) int, key K) (int, bool) {
	low, high := 0, len(n.items)
	for low < high {
		mid := int(uint(low+high) >> 1)
		switch c := cmp(n.items[mid].key, key); {
		case c == 0:
			return mid, true
		case c < 0:
			low = mid + 1
		default:
			high = mid
		}
	}
	return low, false
}

// childAt returns the i-th child, or nil in a leaf.
func childAt[K, V any](n *node[K, V], i int) *node[K, V] {
	if len(n.children) == 0 {
		return nil
	}
	return n.children[i]
}

// mutableNode returns a version of n that is writable in the given generation, cloning it if necessary.
func mutableNode[K, V any](n *node[K, V], generation uint64) *node[K, V] {
	if n.generation == generation {
		return n
	}
	if n.generation > generation {
		panic(fmt.Sprintf("cow: node of generation %d changed in generation %d", n.generation, generation))
	}
	c := &node[K, V]{generation: generation, size: n.size, items: make([]item[K, V], len(n.items), min(cap(n.items), maxItems))}
	copy(c.items, n.items)
	if len(n.children) > 0 {
		c.children = make([]*node[K, V], len(n.children), min(cap(n.children), maxItems+1))
		copy(c.children, n.children)
	}
	return c
}

// mutableChild makes the i-th child writable and returns it. n must already be writable.
func mutableChild[K, V any](n *node[K, V], i int, generation uint64) *node[K, V] {
	k := mutableNode(n.children[i], generation)
	n.children[i] = k
	return k
}
