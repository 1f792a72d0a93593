package client

import (
	"context"
	"errors"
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
