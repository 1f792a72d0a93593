package fairshare

import (
	"slices"
	"sync"
)

// FairSemaphore limits concurrency and serves waiters round-robin by principal. Even a principal with
// a thousand waiters only gets one turn per round.
type FairSemaphore struct {
	mu        sync.Mutex
	freeSlots int
	// waitQueues holds the waiters for each principal, in round-robin order.
	waitQueues []waitQueue
}

// waitQueue holds one principal's waiters in arrival order.
type waitQueue struct {
	principal string
	waiters   []chan struct{}
}

// NewFairSemaphore returns a FairSemaphore with n slots.
func NewFairSemaphore(n int) *FairSemaphore { return &FairSemaphore{freeSlots: n} }

// Acquire waits for a slot. The caller must call Release.
func (t *FairSemaphore) Acquire(principal string) {
	t.mu.Lock()
	if t.freeSlots > 0 {
		t.freeSlots--
		t.mu.Unlock()
		return
	}
	ready := make(chan struct{})
	t.enqueueWaiter(principal, ready)
	t.mu.Unlock()
	<-ready
}

func (t *FairSemaphore) enqueueWaiter(principal string, ready chan struct{}) {
	for i := range t.waitQueues {
		if t.waitQueues[i].principal == principal {
			t.waitQueues[i].waiters = append(t.waitQueues[i].waiters, ready)
			return
		}
	}
	t.waitQueues = append(t.waitQueues, waitQueue{principal, []chan struct{}{ready}})
}

// Release frees a slot, or passes it to the next waiter.
func (t *FairSemaphore) Release() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.handOffSlot()
}

// Yield gives every other waiting principal a turn and then reacquires a slot. The caller stays ahead of waiters
// with the same principal, so a principal never has more work in progress than there are slots.
func (t *FairSemaphore) Yield(principal string) {
	ready := make(chan struct{})
	own := waitQueue{principal, []chan struct{}{ready}}
	t.mu.Lock()
	if i := slices.IndexFunc(t.waitQueues, func(q waitQueue) bool { return q.principal == principal }); i >= 0 {
		own.waiters = append(own.waiters, t.waitQueues[i].waiters...)
		t.waitQueues = slices.Delete(t.waitQueues, i, i+1)
	}
	t.waitQueues = append(t.waitQueues, own)
	t.handOffSlot()
	t.mu.Unlock()
	<-ready
}

func (t *FairSemaphore) handOffSlot() {
	if len(t.waitQueues) == 0 {
		t.freeSlots++
		return
	}
	next := t.waitQueues[0]
	t.waitQueues = t.waitQueues[1:]
	close(next.waiters[0])
	next.waiters = next.waiters[1:]
	if len(next.waiters) > 0 {
		t.waitQueues = append(t.waitQueues, next)
	}
}
