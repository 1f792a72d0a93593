package cow

import "iter"

// All yields the items in key order. The tree must not be modified during iteration, but it is safe to
// iterate over a copy while modifying the original.
func All[K, V any](t *Tree[K, V]) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) { walkSubtree(t.root, yield) }
}

// AllFrom yields the items with keys at or after key, in order.
func AllFrom[K, V any](t *Tree[K, V], key K) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) { walkSubtreeFrom(t.root, t.cmp, key, yield) }
}

func walkSubtree[K, V any](n *node[K, V], yield func(K, V) bool) bool {
	if n == nil {
		return true
	}
	for i := range n.items {
		if !walkSubtree(childAt(n, i), yield) || !yield(n.items[i].key, n.items[i].value) {
			return false
		}
	}
	return walkSubtree(childAt(n, len(n.items)), yield)
}

func walkSubtreeFrom[K, V any](n *node[K, V], cmp func(a, b K) int, key K, yield func(K, V) bool) bool {
	if n == nil {
		return true
	}
	i, found := searchNode(n, cmp, key)
	if !found && !walkSubtreeFrom(childAt(n, i), cmp, key, yield) {
		return false
	}
	for ; i < len(n.items); i++ {
		if !yield(n.items[i].key, n.items[i].value) || !walkSubtree(childAt(n, i+1), yield) {
			return false
		}
	}
	return true
}
