package replica

import "container/heap"

type indexWaiter struct {
	index     uint64
	onApplied func()
}

// indexWaiterHeap is a heap of waiters, ordered by the log index that they are waiting for.
type indexWaiterHeap []indexWaiter

func (o indexWaiterHeap) Len() int           { return len(o) }
func (o indexWaiterHeap) Less(i, j int) bool { return o[i].index < o[j].index }
func (o indexWaiterHeap) Swap(i, j int)      { o[i], o[j] = o[j], o[i] }

// Push adds a waiter. Push and Pop implement heap.Interface.
func (o *indexWaiterHeap) Push(x any) { *o = append(*o, x.(indexWaiter)) }

// Pop removes the last waiter.
func (o *indexWaiterHeap) Pop() any {
	last := len(*o) - 1
	w := (*o)[last]
	(*o)[last] = indexWaiter{}
	*o = (*o)[:last]
	return w
}

// popCallbacksUpTo removes all waiters up to and including index, and returns their callbacks.
func (o *indexWaiterHeap) popCallbacksUpTo(index uint64) []func() {
	var callbacks []func()
	for len(*o) > 0 && (*o)[0].index <= index {
		callbacks = append(callbacks, heap.Pop(o).(indexWaiter).onApplied)
	}
	return callbacks
}
