package client

import (
	"context"
	"errors"
	"sync/atomic"
	"time"
)

// closeTimeout limits how long Close waits for the server to end a session.
const closeTimeout = time.Second

// defaultSession manages the implicit session used by Acquire, Do and package admin.
type defaultSession struct {
	// sem guards session, and is held while a new session is being opened.
	sem     chan struct{}
	session *Session
	closed  atomic.Bool
	// sequencer keeps Acquire calls for the same path in order. Only the home cluster's sequencer is
	// used, so that calls remain ordered when a path moves.
	sequencer acquireSequencer
}

// routeAcquire acquires a lock in the default session of the cluster that owns its path.
func routeAcquire(ctx context.Context, t Target, path string, opts []LockOption) (*Grant, error) {
	options := newLockOptions(opts)
	home := t.homeCluster()
	call, err := beginLockCall(home, &home.defaultSession.sequencer, &options, options.mode == ModeShared, path)
	if err != nil {
		return nil, err
	}
	q := routedRequest{op: "acquire", path: path, waitLimit: options.waitLimit, pinWhileOutcomeUnknown: options.persistent}
	grants, err := call.run(ctx, func(ctx context.Context) (grants []*Grant, err error) {
		err = routeRequest(ctx, t, q, func(ctx context.Context, cluster *Cluster, wait time.Duration) (err error) {
			grants, err = cluster.acquireInCluster(ctx, call, path, wait, opts)
			return err
		})
		return grants, err
	})
	if err != nil {
		return nil, err
	}
	return grants[0], nil
}

// acquireInCluster acquires a lock in the enclosing grant's session, if any, or in the cluster's default session.
func (c *Cluster) acquireInCluster(ctx context.Context, call *lockCall, path string, wait time.Duration, opts []LockOption) ([]*Grant,
	error,
) {
	for began, limit := c.clock().Now(), wait; ; limit = remainingWait(wait, c.clock().Since(began)) {
		rest, err := call.ticket.awaitTurn(ctx, c, limit)
		if err != nil {
			return nil, err
		}
		if outer := call.outerGrantInCluster(c); outer != nil {
			lock := outer.session.Lock(path, opts...)
			grants, err := outer.session.acquireAttempt(ctx, call, lock.options.withWaitLimit(rest), lock)
			if errors.Is(err, ErrSessionExpired) {
				return nil, newOuterGrantLostError(outer, err)
			}
			return grants, err
		}
		s, err := c.defaultSession.getOrOpenFailFast(ctx, c, func() error { return c.checkBreakers(ctx, path, wait) })
		if err != nil {
			return nil, err
		}
		lock := s.Lock(path, opts...)
		grants, err := s.acquireAttempt(ctx, call, lock.options.withWaitLimit(rest), lock)
		if !errors.Is(err, ErrSessionExpired) || errors.Is(err, ReasonClosed) || lock.options.persistent {
			return grants, err // a persistent grant may have outlived the session and would block a retry
		}
	}
}

// routeWrite calls write with the default session of the cluster that owns a path.
func routeWrite(ctx context.Context, t Target, op, path string, write func(*Session) error) error {
	return routeRequest(ctx, t, routedRequest{op: op, path: path, pinWhileOutcomeUnknown: true},
		func(ctx context.Context, cluster *Cluster, _ time.Duration) error {
			s, err := cluster.defaultSession.getOrOpen(ctx, cluster)
			if err != nil {
				return err
			}
			return write(s)
		})
}

func (d *defaultSession) getOrOpen(ctx context.Context, c *Cluster) (*Session, error) {
	return d.getOrOpenFailFast(ctx, c, func() error { return nil })
}

// getOrOpenFailFast is like getOrOpen, but fails if reject returns an error. This lets callers fail
// fast instead of queueing behind attempts that may each take RequestTimeout.
func (d *defaultSession) getOrOpenFailFast(ctx context.Context, c *Cluster, reject func() error) (*Session, error) {
	if err := reject(); err != nil {
		return nil, err
	}
	select {
	case d.sem <- struct{}{}:
		defer func() { <-d.sem }()
	case <-c.ctx.Done():
		return nil, &Error{Op: "acquire", Err: ErrUnavailable, Reason: ReasonClosed}
	case <-ctx.Done():
		return nil, &Error{
			Op: "open session", Err: ErrTimeout, Detail: "another call was still opening the session", Cause: contextCause(ctx),
		}
	}
	if d.closed.Load() {
		return nil, &Error{Op: "acquire", Err: ErrUnavailable, Reason: ReasonClosed}
	}
	if d.session != nil && d.session.isOpen() {
		return d.session, nil
	}
	if err := reject(); err != nil {
		return nil, err
	}
	s, err := c.NewSession(ctx, func(d *sessionOptions) { d.isDefault = true })
	if err != nil {
		return nil, err
	}
	d.session = s
	return s, nil
}

// close prevents new sessions, and briefly waits for one that is being opened so that Close can end it.
func (d *defaultSession) close(c *Cluster) {
	d.closed.Store(true)
	opening, cancel := c.withTimeout(c.ctx, closeTimeout)
	defer cancel()
	select {
	case d.sem <- struct{}{}:
		<-d.sem
	case <-opening.Done(): // the caller that is opening the session fails when the client stops
	}
}

func (s *Session) isOpen() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.checkOpenLocked("", "") == nil
}

// Retryable reports whether err is transient, meaning that the cluster was unreachable or busy, or the
// lock or session was lost. After [ErrOutcomeUnknown], the original request may also take effect.
// [ErrHeld] and [ErrTimeout] are not retryable, because the lock may be held for a long time.
func Retryable(err error) bool {
	switch {
	case errors.Is(err, ReasonClosed):
		return false
	case errors.Is(err, ErrSessionExpired):
		return true
	case errors.Is(err, ErrNotPermitted), errors.Is(err, ReasonNotHeld):
		return false
	}
	return errors.Is(err, ErrUnavailable) || errors.Is(err, ErrOutcomeUnknown) || errors.Is(err, ErrLost)
}

// Backoff sleeps before a retry, using exponential backoff with jitter based on the number of tries so
// far. It returns false if ctx is done first.
func (c *Client) Backoff(ctx context.Context, tries int) bool { return c.home.backOff(ctx, tries) }
