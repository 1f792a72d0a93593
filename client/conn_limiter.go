package client

import (
	"context"
	"sync"
)

// maxConcurrentDials is how many dials to one address a dialLimiter allows at a time.
const maxConcurrentDials = 32

// dialLimiter queues the dials of the clients in one process. Without it, thousands of handshakes
// share the CPU and all time out together. Each address has its own queue, so that an unreachable
// node does not delay dials to the others. A nil dialLimiter sets no limit.
type dialLimiter struct {
	mu     sync.Mutex
	queues map[string]*dialQueue
}

type dialQueue struct {
	slots chan struct{}
	// users counts the running and waiting dials. It is guarded by dialLimiter.mu.
	users int
}

// do calls dial when a slot is free, unless ctx ends first.
func (d *dialLimiter) do(ctx context.Context, address string, dial func() (*conn, error)) (*conn, error) {
	if d == nil {
		return dial()
	}
	q := d.join(address)
	defer d.leave(address, q)
	select {
	case q.slots <- struct{}{}:
		defer func() { <-q.slots }()
		return dial()
	case <-ctx.Done():
		return nil, &silentError{address, context.Cause(ctx)}
	}
}

func (d *dialLimiter) join(address string) *dialQueue {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.queues == nil {
		d.queues = map[string]*dialQueue{}
	}
	if d.queues[address] == nil {
		d.queues[address] = &dialQueue{slots: make(chan struct{}, maxConcurrentDials)}
	}
	d.queues[address].users++
	return d.queues[address]
}

func (d *dialLimiter) leave(address string, q *dialQueue) {
	d.mu.Lock()
	defer d.mu.Unlock()
	q.users--
	if q.users == 0 {
		delete(d.queues, address)
	}
}
