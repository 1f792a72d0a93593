package client

import (
	"context"
	"errors"
	"sync"
)

// Do acquires the lock, runs fn and releases the lock. fn's context ends with ctx, or when the grant is no longer
// valid, with the same cause as Grant.Context. Do releases the lock even if fn panics or ctx has ended. Concurrent
// calls exclude each other. Client.Do says what happens to nested ones.
//
// An unanswered release is not an error: the grant is no longer valid here, and the client retries in the background.
//
// Errors:
//   - Any error of Acquire. fn has not run then.
//   - The error that fn returns, joined with [ErrLost] if the lock was lost while fn ran, and with any error of the
//     release.
func (l *Lock) Do(ctx context.Context, fn func(context.Context, *Grant) error, opts ...LockOption) error {
	g, err := l.Acquire(ctx, opts...)
	if err != nil {
		return err
	}
	return runHolding(ctx, g, fn)
}

// Do is like Lock.Do for several locks at once. fn's context ends when any of the grants is no longer
// valid.
func (l *Locks) Do(ctx context.Context, fn func(context.Context, *Grants) error, opts ...LockOption) error {
	g, err := l.Acquire(ctx, opts...)
	if err != nil {
		return err
	}
	return runHolding(ctx, g, fn)
}

// holding is a Grant or Grants.
type holding interface {
	Context() context.Context
	all() []*Grant
	// finish releases the lock. An outstanding answer is not an error.
	finish(ctx context.Context) error
}

func (g *Grant) all() []*Grant  { return []*Grant{g} }
func (g *Grants) all() []*Grant { return g.grants }

func (g *Grant) finish(ctx context.Context) error {
	if err := g.Release(ctx); !errors.Is(err, ErrOutcomeUnknown) {
		return err
	}
	return nil
}

func (g *Grants) finish(ctx context.Context) error {
	return g.each(func(one *Grant) error { return one.finish(ctx) })
}

// runHolding runs fn while g is held, and then releases g.
func runHolding[G holding](ctx context.Context, g G, fn func(context.Context, G) error) (err error) {
	held, cancel := context.WithCancelCause(withOuterGrants(ctx, g.all()))
	validity := g.Context()
	stop := context.AfterFunc(validity, func() { cancel(context.Cause(validity)) })
	defer func() {
		stop()
		if lost := context.Cause(validity); lost != nil && ctx.Err() == nil && !errors.Is(err, ErrLost) {
			err = errors.Join(err, lost)
		}
		cancel(errReleased)
		err = errors.Join(err, g.finish(context.WithoutCancel(ctx)))
	}()
	return fn(held, g)
}

// Locker is a sync.Locker on a lock of the service, for code that cannot handle errors. Every Lock
// call has a new owner. A Locker can therefore be shared by goroutines like a sync.Mutex, and is
// not reentrant.
//
// Lock blocks as long as it takes, through changes of leader and outages. It panics with an *Error
// if it cannot succeed: the session is over, the service refuses the request, or waiting would end in a
// deadlock.
// Code that can handle errors should use Lock handles instead.
type Locker struct {
	session *Session
	path    string
	opts    []LockOption

	mu sync.Mutex
	// grants holds the grants of the Lock calls that are not unlocked yet. Only with ModeShared can
	// there be more than one.
	grants []*Grant
}

var _ sync.Locker = (*Locker)(nil)

// Locker returns a sync.Locker on the lock at path. It ignores the option WithOwner.
func (s *Session) Locker(path string, opts ...LockOption) *Locker {
	return &Locker{session: s, path: path, opts: opts}
}

// Lock blocks until the lock is granted. It panics with an *Error if that can never happen.
func (l *Locker) Lock() {
	lock := l.session.Lock(l.path, append(l.opts[:len(l.opts):len(l.opts)], WithOwner(l.session.client.newOwner()))...)
	for tries := 0; ; tries++ {
		g, err := lock.Acquire(context.Background())
		switch {
		case err == nil:
			l.mu.Lock()
			l.grants = append(l.grants, g)
			l.mu.Unlock()
			return
		case !retryable(err):
			panic(err)
		}
		l.session.client.pause(l.session.ctx, tries)
	}
}

// retryable reports whether a retry may succeed.
func retryable(err error) bool {
	return !errors.Is(err, ErrNotPermitted) &&
		(errors.Is(err, ErrUnavailable) || errors.Is(err, ErrOutcomeUnknown) || errors.Is(err, ErrLost)) &&
		!errors.Is(err, ErrSessionExpired) && !errors.Is(err, ReasonClosed) && !errors.Is(err, ReasonNotHeld)
}

// Unlock releases the lock without waiting for the service's answer. It does not report whether the
// lock was lost meanwhile; check Grant before unlocking. Like sync.Mutex, it panics if the lock is
// not locked.
func (l *Locker) Unlock() {
	l.mu.Lock()
	last := len(l.grants) - 1
	if last < 0 {
		l.mu.Unlock()
		panic("lockstep: unlock of unlocked Locker " + l.path)
	}
	g := l.grants[last]
	l.grants = l.grants[:last]
	l.mu.Unlock()
	// Release sends the request before it waits for the answer. With an ended context it does not
	// wait.
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	_ = g.Release(ended)
}

// Grant returns the grant of the latest Lock call that has not been unlocked, or nil.
func (l *Locker) Grant() *Grant {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.grants) == 0 {
		return nil
	}
	return l.grants[len(l.grants)-1]
}
