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
func (s *loadCoalescer[T]) loadShared(ctx context.Context, path string, load func() (T, error)) (data T, err error) {
	c := &loadCall[T]{ctx: ctx, runLoadCh: make(chan struct{}), done: make(chan struct{})}
	defer s.removeCall(s.addCall(c))
	select {
	case <-c.runLoadCh:
	case <-c.done:
		return c.data, c.err
	case <-ctx.Done():
		return data, newNoResponseError(ctx, opRead, path)
	}
	data, err = load()
	if err == nil || ctx.Err() == nil {
		s.deliverResult(data, err)
	}
	return data, err
}

func (s *loadCoalescer[T]) addCall(c *loadCall[T]) *list.Element {
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.pendingCalls.PushBack(c)
	if s.runningCall == nil {
		s.startNextLocked()
	}
	return e
}

func (s *loadCoalescer[T]) removeCall(e *list.Element) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pendingCalls.Remove(e) == s.runningCall {
		s.startNextLocked()
	}
}

func (s *loadCoalescer[T]) startNextLocked() {
	s.runningCall = nil
	for e := s.pendingCalls.Front(); e != nil; e = e.Next() {
		c := e.Value.(*loadCall[T])
		c.canShareResult = true
		if s.runningCall == nil || !expiresBefore(c.ctx, s.runningCall.ctx) {
			s.runningCall = c
		}
	}
	if s.runningCall != nil {
		close(s.runningCall.runLoadCh)
	}
}

func (s *loadCoalescer[T]) deliverResult(data T, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for e := s.pendingCalls.Front(); e != nil && e.Value.(*loadCall[T]).canShareResult; e = s.pendingCalls.Front() {
		c := s.pendingCalls.Remove(e).(*loadCall[T])
		c.data, c.err = data, err
		close(c.done)
	}
}

func expiresBefore(a, b context.Context) bool {
	first, aExpires := a.Deadline()
	second, bExpires := b.Deadline()
	return aExpires && (!bExpires || first.Before(second))
}
