package client

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"
)

// Grants is the result of acquiring several locks at once. Each grant has its own token and floor,
// and can also be lost, converted or released separately. Grants is safe for concurrent use.
type Grants struct {
	session *Session
	// grants is ordered by path and never changes.
	grants []*Grant

	mu sync.Mutex
	// ctx ends with the first of the grants' contexts. It is nil until Context is called.
	ctx    context.Context
	cancel context.CancelCauseFunc
}

// All returns the grants, ordered by path.
func (g *Grants) All() []*Grant { return slices.Clone(g.grants) }

// At returns the grant of the lock at path, or nil if it is not one of them.
func (g *Grants) At(path string) *Grant {
	for _, one := range g.grants {
		if one.Path() == path {
			return one
		}
	}
	return nil
}

// Token returns the fencing token of the lock at path, or 0 if it is not one of them. Pass the
// token with every write to the resource that this lock protects.
func (g *Grants) Token(path string) Token {
	if one := g.At(path); one != nil {
		return one.Token()
	}
	return 0
}

// Session returns the session that the grants belong to.
func (g *Grants) Session() *Session { return g.session }

// Held reports whether this process may act on all of the grants now.
func (g *Grants) Held() bool { return !g.HeldUntil().IsZero() }

// HeldUntil returns until when this process may act on all of the grants, as far as is known now.
// It returns the zero time if at least one grant is not valid. See Grant.HeldUntil.
func (g *Grants) HeldUntil() time.Time {
	var first time.Time
	for _, one := range g.grants {
		until := one.HeldUntil()
		if until.IsZero() {
			return until
		}
		if first.IsZero() || until.Before(first) {
			first = until
		}
	}
	return first
}

// Context returns a context that ends when the first of the grants is no longer valid. It has the
// cause of that grant's context: an *Error that names the lock. As with Grant.Context, a context
// that has ended stays ended; once jeopardy has passed, Context returns a new one.
func (g *Grants) Context() context.Context {
	g.mu.Lock()
	defer g.mu.Unlock()
	each := make([]context.Context, len(g.grants))
	for i, one := range g.grants {
		each[i] = one.Context()
		if each[i].Err() != nil {
			return each[i]
		}
	}
	if g.ctx != nil && g.ctx.Err() == nil {
		return g.ctx
	}
	g.ctx, g.cancel = context.WithCancelCause(context.Background())
	for _, one := range each {
		cancel := g.cancel
		context.AfterFunc(one, func() { cancel(context.Cause(one)) })
	}
	return g.ctx
}

// Validate asks the service whether all of the grants still exist, like Grant.Validate. If it
// returns nil, all of them existed at some moment since the call began.
func (g *Grants) Validate(ctx context.Context) error {
	// A grant that exists later also existed before. So all of them existed when the first one was
	// checked.
	return g.each(func(one *Grant) error { return one.Validate(ctx) })
}

// Release releases all of the grants. Each grant becomes invalid here before its request is sent,
// and others may be granted one lock before another is released. It joins the errors of
// Grant.Release, with ReasonNotHeld for a grant that was lost or released before.
func (g *Grants) Release(ctx context.Context) error {
	done := make([]chan error, len(g.grants))
	for i, one := range g.grants {
		done[i] = one.beginRelease()
	}
	var all error
	for i, one := range g.grants {
		all = errors.Join(all, one.awaitRelease(ctx, done[i]))
	}
	return all
}

// each calls f for all grants concurrently and joins the errors.
func (g *Grants) each(f func(*Grant) error) error {
	errs := make([]error, len(g.grants))
	var all sync.WaitGroup
	for i, one := range g.grants {
		all.Go(func() { errs[i] = f(one) })
	}
	all.Wait()
	return errors.Join(errs...)
}

// String describes the grants for logs.
func (g *Grants) String() string {
	names := make([]string, len(g.grants))
	for i, one := range g.grants {
		names[i] = one.String()
	}
	return strings.Join(names, ", ")
}
