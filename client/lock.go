package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
	"weak"
)

// Lock is a handle for a single lock. It is safe for concurrent use. Like a sync.Mutex, it is not
// reentrant, and goroutines that share a handle exclude each other. See [Within] for nested calls.
type Lock struct {
	session *Session
	path    string
	options lockOptions
	owner   OwnerID
}

// Lock returns a handle for the lock at path, such as "/orders/eu/42". It does not contact the server.
// An invalid path or option is reported by Acquire.
func (s *Session) Lock(path string, opts ...LockOption) *Lock {
	l := &Lock{session: s, path: path, options: newLockOptions(opts)}
	l.owner = l.options.owner
	if l.owner == 0 {
		l.owner = s.cluster.newOwner()
	} else if uint64(l.owner) > s.cluster.lastOwnerID.Load() {
		l.options.err = fmt.Errorf("invalid owner %d: must be between 1 and %d, or come from Client.NewOwner",
			l.owner, firstAutoOwnerID-1)
	}
	return l
}

// Path returns the lock's path.
func (l *Lock) Path() string { return l.path }

// Session returns the session that the handle belongs to.
func (l *Lock) Session() *Session { return l.session }

// Owner returns the handle's owner ID. A request uses a different owner if it is nested or this owner
// is already in use.
func (l *Lock) Owner() OwnerID { return l.owner }

// Acquire blocks until the lock is granted and the grant is valid. The request keeps its place in the queue
// across reconnects and leader changes, and waits indefinitely unless limited by ctx or [WithWait]. If ctx is
// done first, Acquire cancels the request and returns an error that wraps the context's error.
//
// Errors:
//   - [ErrTimeout]: ctx was done or the wait limit was reached. The lock is not held.
//   - [ErrHeld]: the lock is unavailable and the wait limit is 0.
//   - [ErrHeld] with [ReasonDeadlock]: waiting would cause a deadlock.
//   - [ErrHeld] with [ReasonRevoked]: the owner already holds the lock, and it is being revoked.
//   - [ErrUnavailable]: no leader responded within the request timeout (10s by default), or a limit
//     was reached ([ReasonLimit]).
//   - [ErrOutcomeUnknown]: the lock may have been granted. The client cancels the request or releases
//     the lock in the background.
//   - [ErrLost]: the grant ended before the client received it.
//   - [ErrSessionExpired]: the session has ended.
//   - [ErrNotPermitted]: the client does not have the acquire permission.
//   - [ErrInvalid]: the path or an option is invalid. See also [ReasonConversionRequired],
//     [ReasonAlreadyWaiting], [ReasonPermitsMismatch], [ReasonLockOrder], [ReasonMoved] and [ReasonCrossShard].
func (l *Lock) Acquire(ctx context.Context, opts ...LockOption) (*Grant, error) {
	grants, err := l.session.acquire(ctx, l.options.withRequestOptions(opts), l)
	if err != nil {
		return nil, err
	}
	return grants[0], nil
}

// acquire acquires locks together, and retries while their paths are moving.
func (s *Session) acquire(ctx context.Context, options lockOptions, locks ...*Lock) ([]*Grant, error) {
	isShared := options.mode == ModeShared && !slices.ContainsFunc(locks, func(l *Lock) bool { return l.options.mode != ModeShared })
	call, err := beginLockCall(s.cluster, &s.sequencer, &options, isShared, pathsOf(locks)...)
	if err != nil {
		return nil, err
	}
	return call.run(ctx, func(ctx context.Context) (grants []*Grant, err error) {
		q := routedRequest{op: "acquire", path: locks[0].path, waitLimit: options.waitLimit, failIfMoving: options.failIfMoving}
		err = s.routeRequest(ctx, q, func(wait time.Duration) (err error) {
			wait, err = call.ticket.awaitTurn(ctx, s.cluster, wait)
			if err != nil {
				return err
			}
			grants, err = s.acquireAttempt(ctx, call, options.withWaitLimit(wait), locks...)
			return err
		})
		return grants, err
	})
}

// acquireAttempt makes a single attempt, without retrying if a path is moving.
func (s *Session) acquireAttempt(ctx context.Context, call *lockCall, options lockOptions, locks ...*Lock) ([]*Grant, error) {
	if outer := call.outerGrantInCluster(s.cluster); outer != nil && outer.session != s {
		return nil, &Error{Op: "acquire", Path: locks[0].path, Err: ErrInvalid, Detail: "the outer grant belongs to another session"}
	}
	for _, l := range locks {
		if err := l.checkRequest(ctx, call, &options); err != nil {
			return nil, err
		}
	}
	a := newAcquireRequest(&options, call, locks[0], locks[1:]...)
	if err := traceAcquire(ctx, locks[0].path, func(ctx context.Context) error { return a.run(ctx, &options) }); err != nil {
		return nil, err
	}
	grants := make([]*Grant, len(a.locks))
	for i := range a.locks {
		grants[i] = a.locks[i].grant
	}
	return grants, nil
}

// TryAcquire acquires the lock without waiting. It returns [ErrHeld] if the lock is unavailable.
func (l *Lock) TryAcquire(ctx context.Context) (*Grant, error) {
	return l.Acquire(ctx, WithWait(0))
}

// checkRequest rejects requests that are oversized, malformed or would self-deadlock. The server
// validates the rest.
func (l *Lock) checkRequest(ctx context.Context, call *lockCall, o *lockOptions) error {
	err := o.err
	if err == nil {
		err = checkString("the path", l.path)
	}
	switch {
	case err != nil:
	case ctx.Err() != nil:
		return newNotSentError(ctx, "acquire", l.path, ErrTimeout)
	case !strings.HasPrefix(l.path, "/"):
		err = fmt.Errorf("invalid path %q: must start with a slash", l.path)
	case o.lockDelay < 0:
		err = fmt.Errorf("the lock delay must not be negative, got %v", o.lockDelay)
	case o.yieldConfig.callback != nil && o.yieldConfig.timeout <= 0:
		err = fmt.Errorf("the WithYield timeout must be positive, got %v", o.yieldConfig.timeout)
	}
	if err != nil {
		return &Error{Op: "acquire", Path: l.path, Err: ErrInvalid, Detail: err.Error()}
	}
	if err := l.checkSelfDeadlock(ctx, call, o); err != nil {
		return err
	}
	if err := l.checkCrossClusterWait(ctx, call, o); err != nil {
		return err
	}
	if err := l.session.link.breaker.check(ctx, "acquire", l.path, o.waitLimit); err != nil && l.session.isOpen() {
		return err
	}
	return nil
}

// Grant represents an acquired lock. It is safe for concurrent use.
type Grant struct {
	*grantHandleState
	// original keeps the application's handle reachable from copies of the struct.
	original *Grant
}

// grantHandleState holds a Grant's state. It is a separate type so that the client can detect when the
// application leaks a Grant without releasing it.
type grantHandleState struct {
	session      *Session
	lock         *Lock
	grantRecord  *grantRecord
	lockCall     *lockCall
	onValueWrite func([]byte, Version) // see internalAPI.OnValueWrite
	releasedByDo bool

	// Guarded by Session.mu.

	releaseRequest *releaseRequest
	holdMetrics    *holdMetrics
	// lossCancelFuncs holds the cancel functions of pending requests that must fail if this grant is lost.
	lossCancelFuncs []*context.CancelCauseFunc
	// yieldConfig is the WithYield option. Its callback is removed when the grant is lost.
	yieldConfig yieldConfig
	// isDetached is set once the grant is released or given up. If the grant had been lost by then,
	// lossErr holds the error.
	isDetached bool
	lossErr    error
	// applicationHandle is the Grant that the application has, and acquireCallers is the stack of its Acquire call.
	applicationHandle weak.Pointer[Grant]
	acquireCallers    []uintptr
}

// currentInfo returns the grant's current details without checking its validity.
func (g *Grant) currentInfo() GrantInfo {
	g.session.mu.Lock()
	defer g.session.mu.Unlock()
	return g.grantRecord.info
}

// Path returns the lock's path.
func (g *Grant) Path() string { return g.grantRecord.path }

// Mode returns the mode in which the lock is held. A conversion changes the mode, token and floor
// together, so use [Grant.State] to read them consistently.
func (g *Grant) Mode() Mode { return g.currentInfo().Mode }

// Token returns the grant's fencing token. Tokens increase with every new grant or conversion of a
// lock. Send the token with every write to the protected resource.
func (g *Grant) Token() Token { return g.currentInfo().Token }

// Floor returns the grant's fencing floor, which is less than its token and at least as high as the
// token of every earlier conflicting grant. The protected resource can safely reject writes with
// tokens at or below the floor.
func (g *Grant) Floor() Token { return g.currentInfo().Floor }

// GrantState is a snapshot of a grant.
type GrantState struct {
	Mode  Mode
	Token Token
	Floor Token
	// Permits is the number of permits held, if the lock is a semaphore.
	Permits uint32
	// HeldUntil is the result of Grant.HeldUntil. It is zero if the grant is not valid.
	HeldUntil time.Time
}

// State returns a consistent snapshot of the grant's mode, token, floor and validity.
func (g *Grant) State() GrantState {
	s := g.session
	s.mu.Lock()
	defer s.mu.Unlock()
	info := &g.grantRecord.info
	st := GrantState{Mode: info.Mode, Token: info.Token, Floor: info.Floor, Permits: info.Permits}
	if g.releaseRequest == nil {
		now := s.cluster.readClocks()
		if g.grantRecord.checkValidLocked(now) == nil {
			st.HeldUntil = validUntil(now, g.grantRecord.validForLocked(now))
		}
		g.grantRecord.armTimerIfMonitoredLocked(now) // the timer is late after a system suspend, so reset it to fire at HeldUntil
	}
	return st
}

// Owner returns the owner that holds the lock.
func (g *Grant) Owner() OwnerID { return g.grantRecord.owner }

// Session returns the session that the grant belongs to.
func (g *Grant) Session() *Session { return g.session }

// Held reports whether the grant is currently valid.
func (g *Grant) Held() bool { return !g.HeldUntil().IsZero() }

// HeldUntil returns the local time at which the grant stops being valid, or the zero time if it is not
// valid. Each acknowledged heartbeat extends this time. The grant can become invalid sooner if it is
// released, the machine is suspended, or the wall clock jumps forward.
func (g *Grant) HeldUntil() time.Time { return g.State().HeldUntil }

// Context returns a context that is canceled when the grant is no longer valid. Its cause is an [*Error]
// matching [ErrLost], with [ReasonRevoked] or [ReasonReleased] where applicable. When it is canceled, stop
// working and call Release, or return from the Do function. The client keeps the lock until then.
//
// In an explicit session, the cause may instead be [ReasonJeopardy]. If the grant then recovers, call
// Context again to get a new context.
//
// Cancellation can be delayed by goroutine scheduling, or by up to 250ms after the machine resumes from suspend.
// If that matters, call Held immediately before acting, and have the resource check Token and Floor.
func (g *Grant) Context() context.Context {
	s := g.session
	s.mu.Lock()
	defer s.mu.Unlock()
	if g.releaseRequest != nil {
		ctx, cancel := context.WithCancelCause(context.Background())
		cancel(cmp.Or[error](g.lossErr, errReleased))
		return ctx
	}
	return g.grantRecord.contextLocked(s.cluster.readClocks())
}

// String describes the grant for logs.
func (g *Grant) String() string {
	st := g.currentInfo()
	return fmt.Sprintf("%s %s token %d floor %d", g.Path(), st.Mode, st.Token, st.Floor)
}

func (g *Grant) isReleasedOrLost() bool {
	g.session.mu.Lock()
	defer g.session.mu.Unlock()
	return g.releaseRequest != nil || g.grantRecord.endCause != nil
}

// Holder is the interface that packages such as election and semaphore use to acquire locks and write
// values. A [*Client] uses its default session, replaces that session if it expires, and follows paths
// across clusters. A [*Session] ties the locks to that session and its cluster.
type Holder interface {
	Acquire(ctx context.Context, path string, opts ...LockOption) (*Grant, error)
	Do(ctx context.Context, path string, fn func(context.Context, *Grant) error, opts ...LockOption) error
	SetValue(ctx context.Context, path string, data []byte, opts ...ValueOption) (Version, error)
}

var (
	_ Holder = (*Client)(nil)
	_ Holder = (*Session)(nil)
)

// Acquire calls [Lock.Acquire] on a new handle.
func (s *Session) Acquire(ctx context.Context, path string, opts ...LockOption) (*Grant, error) {
	return s.Lock(path, opts...).Acquire(ctx)
}

// Do calls [Lock.Do] on a new handle.
func (s *Session) Do(ctx context.Context, path string, fn func(context.Context, *Grant) error, opts ...LockOption) error {
	return s.Lock(path, opts...).Do(ctx, fn)
}
