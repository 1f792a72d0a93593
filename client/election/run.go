package election

import (
	"context"
	"errors"
	"fmt"
	"os"

	"lockstep/client"
)

// Run calls lead while this process is the leader of the election at path. It waits in the queue, and campaigns again
// after it lost the leadership: when its session expired, or when the cluster could not be reached. So lead may be
// called several times, but never twice at once. It also campaigns again if the namespace's deadlock scheme does not
// let it wait.
//
// The context of lead ends when this process can no longer be sure that it leads; lead must
// return then. What lead returns after that is ignored. If lead returns while it still
// leads, Run resigns and returns the same error. Run returns the cause of ctx when ctx ends,
// and an error at once if the service will never accept the request, such as
// client.ErrInvalid or client.ErrNotPermitted.
//
// Observe and Current show "HOST PID" of the leader's process. The options apply to the lock, such as
// client.WithLockDelay for a pause after a leader was lost.
func Run(ctx context.Context, c *client.Client, path string, lead func(ctx context.Context) error, options ...client.LockOption) error {
	host, err := os.Hostname()
	if err != nil {
		host = "unknown"
	}
	name := fmt.Appendf(nil, "%s %d", host, os.Getpid())
	owner := c.NewOwner()
	for tries := 0; ctx.Err() == nil; tries++ {
		grant, err := c.Acquire(ctx, path, append([]client.LockOption{client.WithOwner(owner)}, options...)...)
		rejected := errors.Is(err, client.ReasonDeadlock)
		if !rejected { // a candidate that had to give way keeps its age, so that it eventually wins
			owner = c.NewOwner()
		}
		if err == nil {
			tries = 0
			var led bool
			led, err = term(ctx, grant, name, lead)
			if led {
				return err
			}
		}
		if err != nil && !rejected && !client.Retryable(err) && !errors.Is(err, client.ReasonNotHeld) && ctx.Err() == nil {
			return err
		}
		c.Backoff(ctx, tries)
	}
	return context.Cause(ctx)
}

// term lets lead work until it returns. led is false if this process lost the leadership.
func term(ctx context.Context, grant *client.Grant, name []byte, lead func(context.Context) error) (led bool, err error) {
	t := &Term{grant}
	defer t.Resign(context.WithoutCancel(ctx)) //nolint:errcheck // the grant ends with its session at the latest
	if err := t.Proclaim(ctx, name); err != nil {
		return false, err
	}
	leading, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	held := grant.Context()
	defer context.AfterFunc(held, func() { cancel(context.Cause(held)) })()
	err = lead(leading)
	if leading.Err() != nil || !grant.Held() {
		return false, nil
	}
	return true, err
}
