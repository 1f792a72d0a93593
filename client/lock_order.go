package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

// acquireSequencer makes requests for a path reach the server's queue in call order. Retries can reorder
// requests that are in flight together, so each is sent once the previous one is queued or done.
// Consecutive shared requests do not wait for each other.
type acquireSequencer struct {
	// mu may be acquired while Session.mu is held.
	mu           sync.Mutex
	lastTicket   uint64
	queuesByPath map[string]*pathSendQueue
}

// pathSendQueue holds the calls for one path that have not yet reached the server's queue.
type pathSendQueue struct {
	// tickets holds the calls in arrival order. It is never empty.
	tickets          ticketList
	nonSharedTickets ticketList
	// responseCount is the number of responses received for this path. It is used to detect a stall.
	responseCount uint64
	// isContended is set if the server queued the most recent request for this path.
	isContended bool
	// movingErr is the error from the most recent request if it failed with ReasonMoving, and nil otherwise.
	movingErr error
}

// sendTicket represents one call in an acquireSequencer. The call waits in a separate queue for each of its
// paths.
type sendTicket struct {
	sequencer *acquireSequencer
	number    uint64
	paths     []string
	// isShared is set if the call requests all of its locks in shared mode.
	isShared bool
	// isNested is set if the call's owner may hold other locks.
	isNested bool
	// wakeCh is signaled when the ticket is no longer blocked in a queue. It is nil until the call has
	// to wait.
	wakeCh chan struct{}
}

func (o *acquireSequencer) enqueue(paths []string, isShared bool) *sendTicket {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.queuesByPath == nil {
		o.queuesByPath = make(map[string]*pathSendQueue)
	}
	o.lastTicket++
	t := &sendTicket{sequencer: o, number: o.lastTicket, paths: paths, isShared: isShared}
	t.insertLocked()
	return t
}

// ticketList is a list of calls in arrival order.
type ticketList []*sendTicket

func (l ticketList) search(t *sendTicket) (index int, found bool) {
	return slices.BinarySearchFunc(l, t, func(a, b *sendTicket) int { return cmp.Compare(a.number, b.number) })
}

func (l ticketList) withTicket(t *sendTicket) ticketList {
	if i, found := l.search(t); !found {
		return slices.Insert(l, i, t)
	}
	return l
}

func (l ticketList) withoutTicket(t *sendTicket) ticketList {
	i, found := l.search(t)
	switch {
	case !found:
		return l
	case i == 0: // the usual case, which must not move the whole list
		l[0] = nil
		return l[1:]
	}
	return slices.Delete(l, i, i+1)
}

func (q *pathSendQueue) isBlocking(t *sendTicket) bool {
	conflicting := q.tickets
	if t.isShared {
		conflicting = q.nonSharedTickets
	}
	return len(conflicting) > 0 && conflicting[0].number < t.number
}

func (t *sendTicket) insertLocked() {
	for _, path := range t.paths {
		l := t.sequencer.queuesByPath[path]
		if l == nil {
			l = new(pathSendQueue)
			t.sequencer.queuesByPath[path] = l
		}
		l.tickets = l.tickets.withTicket(t)
		if !t.isShared {
			l.nonSharedTickets = l.nonSharedTickets.withTicket(t)
		}
	}
}

// recordResponse records a response to the call. err is nil if the request was queued or granted. After an
// error, the call keeps its place in the queue because it may be retried.
func (t *sendTicket) recordResponse(queued bool, err error) {
	t.sequencer.mu.Lock()
	defer t.sequencer.mu.Unlock()
	t.insertLocked()
	for _, path := range t.paths {
		l := t.sequencer.queuesByPath[path]
		l.responseCount++
		l.isContended, l.movingErr = queued, nil
		if errors.Is(err, ReasonMoving) {
			l.movingErr = err
		}
	}
	if err == nil {
		t.removeLocked()
	}
}

func (t *sendTicket) dequeue() {
	t.sequencer.mu.Lock()
	defer t.sequencer.mu.Unlock()
	t.removeLocked()
}

func (t *sendTicket) removeLocked() {
	for _, path := range t.paths {
		l := t.sequencer.queuesByPath[path]
		if l == nil {
			continue
		}
		l.tickets, l.nonSharedTickets = l.tickets.withoutTicket(t), l.nonSharedTickets.withoutTicket(t)
		if len(l.tickets) == 0 {
			delete(t.sequencer.queuesByPath, path)
		}
		for _, next := range l.tickets {
			if l.isBlocking(next) {
				break
			}
			select {
			case next.wakeCh <- struct{}{}:
			default:
			}
			if t.isShared { // it only blocked writers, which must be first in the queue
				break
			}
		}
	}
}

// findBlockingQueue reports whether an earlier call is ahead of this one for any of its paths. If so, it
// returns a copy of that path's queue.
func (t *sendTicket) findBlockingQueue() (_ pathSendQueue, blocked bool) {
	t.sequencer.mu.Lock()
	defer t.sequencer.mu.Unlock()
	for _, path := range t.paths {
		if l := t.sequencer.queuesByPath[path]; l != nil && l.isBlocking(t) {
			if t.wakeCh == nil {
				t.wakeCh = make(chan struct{}, 1)
			}
			return *l, true
		}
	}
	return pathSendQueue{}, false
}

// awaitTurn blocks until the call may send its request, and returns the remaining wait time. A call with
// no time left will not be queued, so it does not block later calls.
func (t *sendTicket) awaitTurn(ctx context.Context, c *Cluster, wait time.Duration) (time.Duration, error) {
	if l, blocked := t.findBlockingQueue(); blocked {
		began := c.clock().Now()
		if err := t.awaitQueueFront(ctx, c, l, wait); err != nil {
			return 0, err
		}
		wait = remainingWait(wait, c.clock().Since(began))
	}
	if wait != noWaitLimit && wait <= minRetryWait {
		t.dequeue()
	}
	return wait, nil
}

// awaitQueueFront blocks until no earlier call is ahead of this one. l is the queue returned by findBlockingQueue.
// If the earlier calls are blocked by a move or an outage, awaitQueueFront returns the error that this
// request would have received.
func (t *sendTicket) awaitQueueFront(ctx context.Context, c *Cluster, l pathSendQueue, wait time.Duration) error {
	ticker := c.clock().NewTicker(deadlineSweepInterval)
	defer ticker.Stop()
	path := t.paths[0]
	began := c.clock().Now()
	responses, progressAt := l.responseCount, began
	for blocked := true; blocked; l, blocked = t.findBlockingQueue() {
		if l.movingErr != nil && t.isNested {
			return nil // earlier calls are blocked by a move, which may be waiting for this call
		}
		if err := cmp.Or(l.movingErr, c.checkBreakers(ctx, path, wait)); err != nil {
			return err
		}
		if l.isContended && wait != noWaitLimit && c.clock().Since(began) >= wait {
			return nil // no time is left to queue, so the server can reject the request now
		}
		if l.responseCount != responses {
			responses, progressAt = l.responseCount, c.clock().Now()
		}
		if timeout := c.cfg.RequestTimeout; timeout > 0 && c.clock().Since(progressAt) >= timeout {
			return &Error{Op: "acquire", Path: path, Err: ErrUnavailable, Detail: "no response to an earlier request for this lock"}
		}
		select {
		case <-t.wakeCh:
		case <-ticker.Chan():
		case <-ctx.Done():
			return newNotSentError(ctx, "acquire", path, ErrTimeout)
		}
	}
	return nil
}
