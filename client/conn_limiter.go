package client

import (
	"context"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"
)

const (
	// initialDialLimit and maxConcurrentDials are the initial and maximum number of concurrent dials per address.
	initialDialLimit, maxConcurrentDials = 4, 32
	// slowDialThreshold is the threshold above which a successful dial suggests CPU contention.
	slowDialThreshold = time.Second
)

// processDialLimiter is shared by all clients from Open, since their handshakes compete for the same CPU.
var processDialLimiter = dialLimiter{queuesByAddr: map[string]*dialQueue{}}

func (c *Cluster) dialLimiter() *dialLimiter {
	if !c.deps.LimitDials {
		return nil
	}
	return &processDialLimiter
}

// dialLimiter limits concurrent dials across all clients in a process. Without it, thousands of
// handshakes would compete for the CPU and all time out. Each address has a separate queue so that an
// unreachable node does not delay the others. A nil dialLimiter imposes no limit.
//
// The limit adapts like TCP's congestion window. It doubles after a window of fast dials, grows by one after a
// window of slow dials, and halves on failure. It never drops below one, so recovery is always detected.
type dialLimiter struct {
	mu           sync.Mutex
	queuesByAddr map[string]*dialQueue
}

type dialQueue struct {
	dialSlots chan struct{}

	// Guarded by dialLimiter.mu.

	refCount int
	// limit is the current window. reservedSlots counts the slots that are kept filled to enforce it.
	limit         float64
	reservedSlots int
}

// runDial calls dial when a slot is free, unless ctx is done first.
func (d *dialLimiter) runDial(ctx context.Context, clock clockwork.Clock, address string, dial func() (*conn, error)) (*conn, error) {
	if d == nil {
		return dial()
	}
	q := d.refQueue(address)
	defer d.unrefQueue(address, q)
	select {
	case q.dialSlots <- struct{}{}:
		began := clock.Now()
		c, err := dial()
		d.finishDial(ctx, q, clock.Since(began), err)
		return c, err
	case <-ctx.Done():
		return nil, &noResponseError{address, context.Cause(ctx)}
	}
}

// finishDial adapts the window to the result of a dial, and frees as many slots as the window allows.
func (d *dialLimiter) finishDial(ctx context.Context, q *dialQueue, took time.Duration, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case err == nil && took < slowDialThreshold:
		q.limit = min(q.limit+1, maxConcurrentDials)
	case err == nil:
		q.limit = min(q.limit+1/q.limit, maxConcurrentDials)
	case ctx.Err() == nil: // cancellation does not indicate overload
		q.limit = max(q.limit/2, 1)
	}
	q.reservedSlots++ // this dial's slot
	for ; q.reservedSlots > maxConcurrentDials-int(q.limit); q.reservedSlots-- {
		<-q.dialSlots
	}
}

func newDialQueue() *dialQueue {
	q := &dialQueue{
		dialSlots: make(chan struct{}, maxConcurrentDials), limit: initialDialLimit, reservedSlots: maxConcurrentDials - initialDialLimit,
	}
	for range q.reservedSlots {
		q.dialSlots <- struct{}{}
	}
	return q
}

func (d *dialLimiter) refQueue(address string) *dialQueue {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.queuesByAddr[address] == nil {
		d.queuesByAddr[address] = newDialQueue()
	}
	d.queuesByAddr[address].refCount++
	return d.queuesByAddr[address]
}

func (d *dialLimiter) unrefQueue(address string, q *dialQueue) {
	d.mu.Lock()
	defer d.mu.Unlock()
	q.refCount--
	if q.refCount == 0 {
		delete(d.queuesByAddr, address)
	}
}
