package ratelimit

import (
	"context"
	"errors"
	"fmt"
	"time"

	"lockstep/client"
)

// The bounds of a rate.
const (
	MaxLimit  = 100_000_000
	MinWindow = 100 * time.Millisecond
	MaxWindow = 7 * 24 * time.Hour
)

// ErrOtherRate is returned by Wait and Allow if the path is in use with another limit or window, or as an ordinary lock.
var ErrOtherRate = errors.New("the path is in use with another rate")

// Limiter hands out the permits of one rate. It is safe for concurrent use, and has nothing to close.
type Limiter struct {
	client *client.Client
	path   string
	limit  int
	window time.Duration
}

// New returns a limiter for 1 to MaxLimit permits in any window. The window is a whole number of milliseconds from MinWindow to
// MaxWindow, and should be much longer than a request takes. New sends nothing; Wait and Allow report invalid arguments.
func New(c *client.Client, path string, limit int, window time.Duration) *Limiter {
	return &Limiter{client: c, path: path, limit: limit, window: window}
}

// Wait waits in the lock's queue until it has n permits, or until ctx ends. After an error the caller must not act.
//
// Errors:
//   - [ErrOtherRate]: others use the path with another rate.
//   - client.ErrUnavailable: the service is down, so the request has no place in the queue.
//   - client.ErrInvalid: the rate is out of bounds, or n is not from 1 to the limit.
//   - Any other error of client.Client.AcquireLease, except client.ErrLost and client.ReasonDeadlock: Wait then asks again.
func (l *Limiter) Wait(ctx context.Context, n int) error {
	for tries := 0; ; tries++ {
		err := l.take(ctx, n)
		if !isRejection(err) {
			return err
		}
		l.client.Backoff(ctx, tries) // take reports the end of ctx
	}
}

// Allow takes n permits if they are free and nobody waits, and reports whether it has. It returns the same errors as Wait.
func (l *Limiter) Allow(ctx context.Context, n int) (bool, error) {
	err := l.take(ctx, n, client.WithWait(0))
	if isRejection(err) {
		return false, nil
	}
	return err == nil, err
}

// isRejection reports whether the permits were not free, or their window was over before the response arrived.
func isRejection(err error) bool {
	return errors.Is(err, client.ErrHeld) || errors.Is(err, client.ErrLost)
}

func (l *Limiter) take(ctx context.Context, n int, opts ...client.LockOption) error {
	if problem := l.check(n); problem != "" {
		return &client.Error{Op: "limit the rate of", Path: l.path, Err: client.ErrInvalid, Detail: problem}
	}
	// The service compares the totals of a lock, but not the TTLs of its leases. So the total of a second lock carries the window.
	// It is above the limit, and never runs out.
	window := client.LockRequest{Path: l.path + "/window", Permits: 1, Of: uint32(l.limit) + uint32(l.window.Milliseconds())}
	request := client.LeaseRequest{Path: l.path, TTL: l.window, And: []client.LockRequest{window}}
	_, err := l.client.AcquireLease(ctx, request, append(opts, client.WithPermits(uint32(n), uint32(l.limit)))...)
	if errors.Is(err, client.ReasonPermits) {
		return fmt.Errorf("%s: %w than %d in %v: give all its users one rate, or give the new rate a new path",
			l.path, ErrOtherRate, l.limit, l.window)
	}
	return err
}

// check says what is wrong with a request for n permits, or returns an empty string.
func (l *Limiter) check(n int) string {
	switch {
	case l.limit < 1 || l.limit > MaxLimit:
		return fmt.Sprintf("the limit is %d: want 1 to %d", l.limit, MaxLimit)
	case l.window < MinWindow || l.window > MaxWindow || l.window%time.Millisecond != 0:
		return fmt.Sprintf("the window is %v: want whole milliseconds from %v to %v", l.window, MinWindow, MaxWindow)
	case n < 1 || n > l.limit:
		return fmt.Sprintf("%d permits requested: want 1 to the limit of %d", n, l.limit)
	}
	return ""
}
