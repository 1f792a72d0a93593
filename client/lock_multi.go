package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

// LockRequest is one of several locks to acquire together.
type LockRequest struct {
	Path string `json:"path"`
	// Mode is the requested mode. If zero, the mode or permits from the lock options apply. The default
	// is exclusive.
	Mode Mode `json:"mode"`
	// Permits is the number of semaphore permits to acquire, and TotalPermits is the semaphore's total. Leave Mode
	// unset when using them.
	Permits      uint32 `json:"permits,omitempty"`
	TotalPermits uint32 `json:"total_permits,omitempty"`
}

// Locks is a handle for several locks that are acquired atomically.
//
// A waiting request holds none of its locks, so multi-lock requests cannot deadlock with each other regardless
// of the order of their paths, unless an owner already holds other locks. The request waits in every lock's
// queue, so single-lock requests cannot starve it. Locks is safe for concurrent use, and concurrent calls
// exclude each other.
type Locks struct {
	session *Session
	// locks is ordered by path.
	locks []*Lock
	// requestErr is the error from checkLockRequests, if any.
	requestErr error
}

// Locks returns a handle for up to [MaxLocksPerRequest] locks, given in any order. The options apply to
// every lock, but a mode in a LockRequest takes precedence. Locks does not contact the server. Invalid
// arguments are reported by Acquire.
func (s *Session) Locks(requested []LockRequest, opts ...LockOption) *Locks {
	l := &Locks{session: s}
	l.requestErr = checkLockRequests(requested)
	if l.requestErr != nil {
		return l
	}
	requested = slices.SortedFunc(slices.Values(requested), func(a, b LockRequest) int { return strings.Compare(a.Path, b.Path) })
	first := s.Lock(requested[0].Path, opts...)
	for _, w := range requested {
		lock := &Lock{session: s, path: w.Path, options: first.options, owner: first.owner}
		switch {
		case w.Permits != 0 || w.TotalPermits != 0:
			lock.options.mode, lock.options.permits, lock.options.totalPermits = ModePermit, w.Permits, w.TotalPermits
		case w.Mode != 0:
			lock.options.mode, lock.options.permits, lock.options.totalPermits = w.Mode, 0, 0
		}
		l.locks = append(l.locks, lock)
	}
	return l
}

// checkLockRequests returns [ErrInvalid] if the locks cannot be acquired in one request.
func checkLockRequests(requested []LockRequest) error {
	reject := func(format string, args ...any) error {
		return &Error{Op: "acquire", Err: ErrInvalid, Detail: fmt.Sprintf(format, args...)}
	}
	switch n := len(requested); {
	case n == 0:
		return reject("no locks requested: specify at least one")
	case n > MaxLocksPerRequest:
		return reject("too many locks in one request: %d (maximum %d): lock a common parent, or split the request", n, MaxLocksPerRequest)
	}
	seen := make(map[string]bool, len(requested))
	for _, w := range requested {
		if seen[w.Path] {
			return reject("%s is listed twice: list each lock once, with the strongest mode you need", w.Path)
		}
		seen[w.Path] = true
		if w.Mode != 0 && w.Mode != ModePermit && (w.Permits != 0 || w.TotalPermits != 0) {
			return reject("%s: %s", w.Path, modeWithPermitsMessage)
		}
	}
	return nil
}

// Paths returns the lock paths in sorted order.
func (l *Locks) Paths() []string { return pathsOf(l.locks) }

func pathsOf(locks []*Lock) []string {
	paths := make([]string, len(locks))
	for i, lock := range locks {
		paths[i] = lock.path
	}
	return paths
}

// Session returns the session that the handle belongs to.
func (l *Locks) Session() *Session { return l.session }

// Owner returns the owner of the next request; see Lock.Owner.
func (l *Locks) Owner() OwnerID {
	if l.requestErr != nil {
		return 0
	}
	return l.locks[0].owner
}

// Acquire is like [Lock.Acquire], but blocks until all of the locks are granted. If it fails, none of
// them are held. It is never reentrant.
func (l *Locks) Acquire(ctx context.Context, opts ...LockOption) (*Grants, error) {
	if l.requestErr != nil {
		return nil, l.requestErr
	}
	grants, err := l.session.acquire(ctx, l.locks[0].options.withRequestOptions(opts), l.locks...)
	if err != nil {
		return nil, err
	}
	return &Grants{session: l.session, grants: grants}, nil
}

// TryAcquire acquires the locks without waiting. It returns [ErrHeld] if any of them is unavailable.
func (l *Locks) TryAcquire(ctx context.Context) (*Grants, error) {
	return l.Acquire(ctx, WithWait(0))
}

func formatLockPaths(parts []requestedLock) string {
	const maxNames = 3
	var b strings.Builder
	for i := range parts {
		switch last := len(parts) - 1; {
		case i == maxNames && i < last:
			fmt.Fprintf(&b, " and %d more", len(parts)-maxNames)
			return b.String()
		case i > 0 && i == last:
			b.WriteString(" and ")
		case i > 0:
			b.WriteString(", ")
		}
		b.WriteString(parts[i].lock.path)
	}
	return b.String()
}

// Grants is the result of acquiring several locks at once. Each grant has its own token and floor,
// and can also be lost, converted or released separately. Grants is safe for concurrent use.
type Grants struct {
	session *Session
	// grants is ordered by path and never changes.
	grants []*Grant

	mu sync.Mutex
	// ctx is canceled when any grant's context is. It is created lazily by Context.
	ctx    context.Context
	cancel context.CancelCauseFunc
}

// All returns the grants, ordered by path.
func (g *Grants) All() []*Grant { return slices.Clone(g.grants) }

// ForPath returns the grant for path, or nil if path was not part of the request.
func (g *Grants) ForPath(path string) *Grant {
	for _, grant := range g.grants {
		if grant.Path() == path {
			return grant
		}
	}
	return nil
}

// Token returns the fencing token for path, or 0 if path was not part of the request. Send the token
// with every write to the resource that the lock protects.
func (g *Grants) Token(path string) Token {
	if grant := g.ForPath(path); grant != nil {
		return grant.Token()
	}
	return 0
}

// Session returns the session that the grants belong to.
func (g *Grants) Session() *Session { return g.session }

// Held reports whether all of the grants are currently valid.
func (g *Grants) Held() bool { return !g.HeldUntil().IsZero() }

// HeldUntil returns the earliest [Grant.HeldUntil] among the grants, or the zero time if any grant is invalid.
func (g *Grants) HeldUntil() time.Time {
	var first time.Time
	for _, grant := range g.grants {
		until := grant.HeldUntil()
		if until.IsZero() {
			return until
		}
		if first.IsZero() || until.Before(first) {
			first = until
		}
	}
	return first
}

// Context returns a context that is canceled when any of the grants becomes invalid. Its cause is an
// [*Error] that identifies the lock. As with [Grant.Context], call it again to get a new context after
// recovering from jeopardy.
func (g *Grants) Context() context.Context {
	g.mu.Lock()
	defer g.mu.Unlock()
	each := make([]context.Context, len(g.grants))
	for i, grant := range g.grants {
		each[i] = grant.Context()
		if each[i].Err() != nil {
			return each[i]
		}
	}
	if g.ctx != nil && g.ctx.Err() == nil {
		return g.ctx
	}
	g.ctx, g.cancel = context.WithCancelCause(context.Background())
	for _, grant := range each {
		cancel := g.cancel
		context.AfterFunc(grant, func() { cancel(context.Cause(grant)) })
	}
	return g.ctx
}

// Validate calls [Grant.Validate] on every grant. If it returns nil, all of the grants existed
// simultaneously at some point during the call.
func (g *Grants) Validate(ctx context.Context) error {
	// Grants never reappear, so if every check passes, all grants existed at the time of the earliest check.
	return g.forEachInParallel(func(grant *Grant) error { return grant.Validate(ctx) })
}

// Release releases all of the grants and joins the errors from [Grant.Release]. The release is not
// atomic, so another client may acquire one lock before the rest are released. A grant that was
// already lost or released is reported with [ReasonNotHeld].
func (g *Grants) Release(ctx context.Context) error {
	done := make([]chan error, len(g.grants))
	for i, grant := range g.grants {
		done[i] = grant.beginRelease()
	}
	var all error
	for i, grant := range g.grants {
		all = errors.Join(all, grant.awaitRelease(ctx, done[i]))
	}
	return all
}

func (g *Grants) forEachInParallel(f func(*Grant) error) error {
	errs := make([]error, len(g.grants))
	var all sync.WaitGroup
	for i, grant := range g.grants {
		all.Go(func() { errs[i] = f(grant) })
	}
	all.Wait()
	return errors.Join(errs...)
}

// String describes the grants for logs.
func (g *Grants) String() string {
	names := make([]string, len(g.grants))
	for i, grant := range g.grants {
		names[i] = grant.String()
	}
	return strings.Join(names, ", ")
}
