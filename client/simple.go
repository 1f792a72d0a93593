package client

import (
	"context"
	"errors"
	"time"
)

// closingTime bounds how long Close waits for the service to end the client's own session.
const closingTime = time.Second

// ownSession is the session that a client keeps for Acquire, Do and Admin.
type ownSession struct {
	// turn holds one element while somebody uses session or opens it.
	turn    chan struct{}
	session *Session
}

// Do acquires the lock at path, runs fn and releases the lock. fn's context ends when ctx
// ends or when the lock can no longer be relied on, with the cause that Grant.Context has.
//
// Two calls exclude each other, also within one process and if one is nested in the other. A request of this client with
// fn's context fails at once with ErrInvalid if it would wait for this grant: for the same lock, or one above or below it,
// in a mode that conflicts. Give nested calls WithOwner(g.Owner()). They then share the grant, and the service finds
// deadlocks in which they take part. Work that shall get the lock after fn needs a context that does not come from fn's, or
// context.WithoutCancel of fn's with WithWait as its limit. With a timeout on top of WithoutCancel it counts as nested.
//
// The error is that of Acquire, or fn's joined with ErrLost if the lock was lost while fn ran. Do releases the lock also
// after a panic.
func (c *Client) Do(ctx context.Context, path string, fn func(ctx context.Context, g *Grant) error, opts ...LockOption) error {
	g, err := c.Acquire(ctx, path, opts...)
	if err != nil {
		return err
	}
	return during(ctx, g, fn)
}

// Acquire waits for the lock at path: without a limit once the request is queued, but it fails with ErrUnavailable if no
// node answers within the request timeout, 10 s by default. WithWait or ctx limits the time in the queue, whose order is
// fair. The caller must release the grant. Each call is an owner of its own, so two calls exclude each other, also within
// one process; the option WithOwner makes calls reentrant.
//
// The client keeps one session for all calls of Acquire and Do. It opens the session with
// the first call, and a new one after the session has expired. Errors are those of
// Lock.Acquire, except that a request that waited in a session that expired is made again.
func (c *Client) Acquire(ctx context.Context, path string, opts ...LockOption) (*Grant, error) {
	began, options := c.mono().Now(), lockOptionsOf(opts)
	for {
		s, err := c.own.get(ctx, c)
		if err != nil {
			return nil, err
		}
		g, err := s.Lock(path, opts...).Acquire(ctx)
		if !errors.Is(err, ErrSessionExpired) || errors.Is(err, ReasonClosed) || options.persistent {
			return g, err // a persistent grant may have outlived the session, and be in the way
		}
		again := opts[:len(opts):len(opts)]
		if options.wait > 0 {
			again = append(again, WithWait(max(options.wait-c.mono().Since(began), 0)))
		}
		opts = again
	}
}

// get returns the session, which it opens if there is none that lives.
func (o *ownSession) get(ctx context.Context, c *Client) (*Session, error) {
	select {
	case o.turn <- struct{}{}:
		defer func() { <-o.turn }()
	case <-c.ctx.Done():
		return nil, &Error{Op: "acquire", Err: ErrUnavailable, Reason: ReasonClosed}
	case <-ctx.Done():
		return nil, &Error{
			Op: "open session", Err: ErrTimeout, Detail: "the context ended while another call opened the session", Cause: cause(ctx),
		}
	}
	if o.session != nil && o.session.accepts() {
		return o.session, nil
	}
	s, err := c.NewSession(ctx, WithLabel(c.cfg.Agent))
	if err != nil {
		return nil, err
	}
	o.session = s
	return s, nil
}

// end ends the session, so that others get its locks at once and not after its TTL. Nobody can use it
// afterwards.
func (o *ownSession) end(c *Client) {
	ctx, cancel := c.withTimeout(context.Background(), closingTime)
	defer cancel()
	select {
	case o.turn <- struct{}{}: // and it stays taken
	case <-ctx.Done(): // a caller is opening the session, and fails when the client stops
		return
	case <-c.ctx.Done(): // closed before
		return
	}
	if o.session != nil {
		_ = o.session.End(ctx) // without an answer it ends by its TTL
	}
}

// accepts reports whether the session takes more requests.
func (s *Session) accepts() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.closedLocked("", "") == nil
}

// Retryable reports whether the same request may succeed at once if repeated: the service did not
// answer or was busy, or the lock or session was lost. After ErrOutcomeUnknown, the first request may
// also take effect. ErrHeld and ErrTimeout are not retryable: the lock may stay held for long.
func Retryable(err error) bool {
	return !errors.Is(err, ReasonClosed) && !errors.Is(err, ReasonTakenOver) &&
		(errors.Is(err, ErrSessionExpired) || retryable(err))
}

// Backoff waits before a request is tried again. The time is random and grows with the
// number of tries so far. Backoff returns false when ctx ended.
func (c *Client) Backoff(ctx context.Context, tries int) bool { return c.pause(ctx, tries) }
