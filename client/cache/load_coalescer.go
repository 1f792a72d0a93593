package cache

import (
	"container/list"
	"context"
	"sync"
)

// loadCoalescer runs one load at a time and shares its result with all calls that started before it.
//
// The caller with the latest deadline runs the load. If callers took turns in arrival order, a backlog
// would give every load a nearly expired context, and none would finish.
type loadCoalescer[T any] struct {
	mu sync.Mutex
	// pendingCalls holds the pending *loadCall[T] values, oldest first.
	pendingCalls list.List
	runningCall  *loadCall[T]
}

type loadCall[T any] struct {
	ctx context.Context
	// runLoadCh is closed when the call must run the load, and done when data and err are set.
	runLoadCh, done chan struct{}
	data            T
	err             error
	// canShareResult is set if a load started after this call did, which means that the call can use its result.
	canShareResult bool
}

// loadShared returns the result of the next load. If the caller running the load is canceled or panics,
// another caller takes over.
func (l *loadCoalescer[T]) loadShared(ctx context.Context, path string, load func() (T, error)) (data T, err error) {
	c := &loadCall[T]{ctx: ctx, runLoadCh: make(chan struct{}), done: make(chan struct{})}
	defer l.removeCall(l.addCall(c))
	select {
	case <-c.runLoadCh:
	case <-c.done:
		return c.data, c.err
	case <-ctx.Done():
		return data, newNoResponseError(ctx, opRead, path)
	}
	data, err = load()
	if err == nil || ctx.Err() == nil {
		l.deliverResult(data, err)
	}
	return data, err
}

func (l *loadCoalescer[T]) addCall(c *loadCall[T]) *list.Element {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.pendingCalls.PushBack(c)
	if l.runningCall == nil {
		l.startNextLocked()
	}
	return e
}

func (l *loadCoalescer[T]) removeCall(e *list.Element) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.pendingCalls.Remove(e) == l.runningCall {
		l.startNextLocked()
	}
}

func (l *loadCoalescer[T]) startNextLocked() {
	l.runningCall = nil
	for e := l.pendingCalls.Front(); e != nil; e = e.Next() {
		c := e.Value.(*loadCall[T])
		c.canShareResult = true
		if l.runningCall == nil || !hasEarlierDeadline(c.ctx, l.runningCall.ctx) {
			l.runningCall = c
		}
	}
	if l.runningCall != nil {
		close(l.runningCall.runLoadCh)
	}
}

func (l *loadCoalescer[T]) deliverResult(data T, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for e := l.pendingCalls.Front(); e != nil && e.Value.(*loadCall[T]).canShareResult; e = l.pendingCalls.Front() {
		c := l.pendingCalls.Remove(e).(*loadCall[T])
		c.data, c.err = data, err
		close(c.done)
	}
}

func hasEarlierDeadline(a, b context.Context) bool {
	first, aExpires := a.Deadline()
	second, bExpires := b.Deadline()
	return aExpires && (!bExpires || first.Before(second))
}
