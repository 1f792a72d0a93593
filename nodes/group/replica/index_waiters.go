package replica

import "container/heap"

type indexWaiter struct {
	index     uint64
	onApplied func()
}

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

func (h *indexWaiterHeap) popCallbacksUpTo(index uint64) []func() {
	var callbacks []func()
	for len(*h) > 0 && (*h)[0].index <= index {
		callbacks = append(callbacks, heap.Pop(h).(indexWaiter).onApplied)
	}
	return callbacks
}
