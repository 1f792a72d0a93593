package replica

import "container/heap"

type indexWaiter struct {
	index     uint64
	onApplied func()
}

// indexWaiterHeap is a heap of waiters, ordered by the log index that they are waiting for.
type indexWaiterHeap []indexWaiter

func (h indexWaiterHeap) Len() int           { return len(h) }
func (h indexWaiterHeap) Less(i, j int) bool { return h[i].index < h[j].index }
func (h indexWaiterHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }

// Push adds a waiter. Push and Pop implement heap.Interface.
func (h *indexWaiterHeap) Push(x any) { *h = append(*h, x.(indexWaiter)) }

// Pop removes the last waiter.
func (h *indexWaiterHeap) Pop() any {
	last := len(*h) - 1
	w := (*h)[last]
	(*h)[last] = indexWaiter{}
	*h = (*h)[:last]
	return w
}

// popCallbacksUpTo removes all waiters up to and including index, and returns their callbacks.
func (h *indexWaiterHeap) popCallbacksUpTo(index uint64) []func() {
	var callbacks []func()
	for len(*h) > 0 && (*h)[0].index <= index {
		callbacks = append(callbacks, heap.Pop(h).(indexWaiter).onApplied)
	}
	return callbacks
}
