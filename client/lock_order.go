package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

// sendOrder makes requests for a path reach the server's queue in call order. Retries can reorder
// requests that are in flight together, so each is sent once the previous one is queued or done.
// Consecutive shared requests do not wait for each other.
type sendOrder struct {
	// mu may be acquired while Session.mu is held.
	mu    sync.Mutex
	last  uint64
	lines map[string]*line
}

// line holds the calls for one path that have not yet reached the server's queue.
type line struct {
	// turns holds the calls in arrival order. It is never empty.
	turns turnList
	// writers holds those of the calls that are not shared.
	writers turnList
	// responses is the number of responses received for this path. It is used to detect a stall.
	responses uint64
	// contended is set if the server queued the most recent request for this path.
	contended bool
	// moving is the error from the most recent request if it failed with ReasonMoving, and nil otherwise.
	moving error
}

// turn represents one call in a sendOrder. The call waits in a separate line for each of its paths.
type turn struct {
	order  *sendOrder
	number uint64
	paths  []string
	// isShared is set if the call requests all of its locks in shared mode.
	isShared bool
	// nested is set if the call's owner may hold other locks.
	nested bool
	// wake is signaled when the turn is no longer blocked in a line. It is nil until the call has to wait.
	wake chan struct{}
}

func (o *sendOrder) join(paths []string, isShared bool) *turn {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.lines == nil {
		o.lines = make(map[string]*line)
	}
	o.last++
	t := &turn{order: o, number: o.last, paths: paths, isShared: isShared}
	t.insertLocked()
	return t
}

// turnList is a list of calls in arrival order.
type turnList []*turn

func (l turnList) search(t *turn) (index int, found bool) {
	return slices.BinarySearchFunc(l, t, func(a, b *turn) int { return cmp.Compare(a.number, b.number) })
}

func (l turnList) withTurn(t *turn) turnList {
	if i, found := l.search(t); !found {
		return slices.Insert(l, i, t)
	}
	return l
}

func (l turnList) withoutTurn(t *turn) turnList {
	if i, found := l.search(t); found {
		return slices.Delete(l, i, i+1)
	}
	return l
}

// isBlocking reports whether t must wait for an earlier call.
func (l *line) isBlocking(t *turn) bool {
	conflicting := l.turns
	if t.isShared {
		conflicting = l.writers
	}
	return len(conflicting) > 0 && conflicting[0].number < t.number
}

func (t *turn) insertLocked() {
	for _, path := range t.paths {
		l := t.order.lines[path]
		if l == nil {
			l = new(line)
			t.order.lines[path] = l
		}
		l.turns = l.turns.withTurn(t)
		if !t.isShared {
			l.writers = l.writers.withTurn(t)
		}
	}
}

// responded records a response to the call. err is nil if the request was queued or granted. After an
// error, the call keeps its place in line because it may be retried.
func (t *turn) responded(queued bool, err error) {
	t.order.mu.Lock()
	defer t.order.mu.Unlock()
	t.insertLocked()
	for _, path := range t.paths {
		l := t.order.lines[path]
		l.responses++
		l.contended, l.moving = queued, nil
		if errors.Is(err, ReasonMoving) {
			l.moving = err
		}
	}
	if err == nil {
		t.removeLocked()
	}
}

func (t *turn) leave() {
	t.order.mu.Lock()
	defer t.order.mu.Unlock()
	t.removeLocked()
}

func (t *turn) removeLocked() {
	for _, path := range t.paths {
		l := t.order.lines[path]
		if l == nil {
			continue
		}
		l.turns, l.writers = l.turns.withoutTurn(t), l.writers.withoutTurn(t)
		if len(l.turns) == 0 {
			delete(t.order.lines, path)
		}
		for _, next := range l.turns {
			if l.isBlocking(next) {
				break
			}
			select {
			case next.wake <- struct{}{}:
			default:
			}
			if t.isShared { // it only blocked writers, which must be first in line
				break
			}
		}
	}
}

// blockedBy reports whether an earlier call is ahead of this one for any of its paths. If so, it
// returns a copy of that path's line.
func (t *turn) blockedBy() (_ line, blocked bool) {
	t.order.mu.Lock()
	defer t.order.mu.Unlock()
	for _, path := range t.paths {
		if l := t.order.lines[path]; l != nil && l.isBlocking(t) {
			if t.wake == nil {
				t.wake = make(chan struct{}, 1)
			}
			return *l, true
		}
	}
	return line{}, false
}

// await blocks until the call may send its request, and returns the remaining wait time. A call with
// no time left will not be queued, so it does not block later calls.
func (t *turn) await(ctx context.Context, c *Cluster, wait time.Duration) (time.Duration, error) {
	if l, blocked := t.blockedBy(); blocked {
		began := c.mono().Now()
		if err := t.awaitFront(ctx, c, l, wait); err != nil {
			return 0, err
		}
		wait = remainingWait(wait, c.mono().Since(began))
	}
	if wait != noLimit && wait <= minWait {
		t.leave()
	}
	return wait, nil
}

// awaitFront blocks until no earlier call is ahead of this one. l is the line returned by blockedBy.
// If the earlier calls are blocked by a move or an outage, awaitFront returns the error that this
// request would have received.
func (t *turn) awaitFront(ctx context.Context, c *Cluster, l line, wait time.Duration) error {
	ticker := c.mono().NewTicker(sweepInterval)
	defer ticker.Stop()
	path := t.paths[0]
	began := c.mono().Now()
	responses, progressAt := l.responses, began
	for blocked := true; blocked; l, blocked = t.blockedBy() {
		if l.moving != nil && t.nested {
			return nil // earlier calls are blocked by a move, which may be waiting for this call
		}
		if err := cmp.Or(l.moving, c.rejectInOutage(ctx, path, wait)); err != nil {
			return err
		}
		if l.contended && wait != noLimit && c.mono().Since(began) >= wait {
			return nil // no time is left to queue, so the server can reject the request now
		}
		if l.responses != responses {
			responses, progressAt = l.responses, c.mono().Now()
		}
		if timeout := c.cfg.RequestTimeout; timeout > 0 && c.mono().Since(progressAt) >= timeout {
			return &Error{Op: "acquire", Path: path, Err: ErrUnavailable, Detail: "no response to an earlier request for this lock"}
		}
		select {
		case <-t.wake:
		case <-ticker.Chan():
		case <-ctx.Done():
			return notSent(ctx, "acquire", path, ErrTimeout)
		}
	}
	return nil
}
