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

type waitQueue struct {
	principal string
	waiters   []chan struct{}
}

// NewFairSemaphore returns a FairSemaphore with n slots.
func NewFairSemaphore(n int) *FairSemaphore { return &FairSemaphore{freeSlots: n} }

// Acquire waits for a slot. The caller must call Release.
func (s *FairSemaphore) Acquire(principal string) {
	s.mu.Lock()
	if s.freeSlots > 0 {
		s.freeSlots--
		s.mu.Unlock()
		return
	}
	ready := make(chan struct{})
	s.enqueueWaiter(principal, ready)
	s.mu.Unlock()
	<-ready
}

func (s *FairSemaphore) enqueueWaiter(principal string, ready chan struct{}) {
	for i := range s.waitQueues {
		if s.waitQueues[i].principal == principal {
			s.waitQueues[i].waiters = append(s.waitQueues[i].waiters, ready)
			return
		}
	}
	s.waitQueues = append(s.waitQueues, waitQueue{principal, []chan struct{}{ready}})
}

// Release frees a slot, or passes it to the next waiter.
func (s *FairSemaphore) Release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.handOffSlot()
}

// Yield gives every other waiting principal a turn and then reacquires a slot. The caller stays ahead of waiters
// with the same principal, so a principal never has more work in progress than there are slots.
func (s *FairSemaphore) Yield(principal string) {
	ready := make(chan struct{})
	own := waitQueue{principal, []chan struct{}{ready}}
	s.mu.Lock()
	if i := slices.IndexFunc(s.waitQueues, func(q waitQueue) bool { return q.principal == principal }); i >= 0 {
		own.waiters = append(own.waiters, s.waitQueues[i].waiters...)
		s.waitQueues = slices.Delete(s.waitQueues, i, i+1)
	}
	s.waitQueues = append(s.waitQueues, own)
	s.handOffSlot()
	s.mu.Unlock()
	<-ready
}

func (s *FairSemaphore) handOffSlot() {
	if len(s.waitQueues) == 0 {
		s.freeSlots++
		return
	}
	next := s.waitQueues[0]
	s.waitQueues = s.waitQueues[1:]
	close(next.waiters[0])
	next.waiters = next.waiters[1:]
	if len(next.waiters) > 0 {
		s.waitQueues = append(s.waitQueues, next)
	}
}
