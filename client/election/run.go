package election

import (
	"context"
	"errors"
	"fmt"
	"os"

	"lockstep/client"
)

// Run campaigns in the election at path and calls lead when this process is elected. If leadership is
// lost, for example because the session expired or the cluster was unreachable, Run campaigns again.
// It also retries requests rejected by the namespace's deadlock scheme. lead may therefore be called
// many times, but never concurrently.
//
// lead receives the term's grant, whose fencing token it should send with every write. Its context is
// canceled when leadership is lost. lead must then return, and its result is ignored. As with
// [client.Client.Do], the client keeps the lock until it does.
//
// If lead returns while still the leader, Run resigns and returns its result. Run also returns when ctx
// is done, with the context's cause, or on a permanent error such as [client.ErrInvalid] or
// [client.ErrNotPermitted].
//
// The leader's proclamation is "HOST PID". The options apply to the underlying lock, as in [New].
func Run(
	ctx context.Context, c *client.Client, path string, lead func(context.Context, *client.Grant) error, options ...client.LockOption,
) error {
	host, err := os.Hostname()
	if err != nil {
		host = "unknown"
	}
	return RunAs(ctx, c, path, fmt.Sprint(host, " ", os.Getpid()), lead, options...)
}

// RunAs is like [Run], but the leader's proclamation is name, which must not be empty.
func RunAs(
	ctx context.Context, c *client.Client, path, name string, lead func(context.Context, *client.Grant) error, options ...client.LockOption,
) error {
	if name == "" {
		return errEmptyProclamation
	}
	owner := c.NewOwner()
	for tries := 0; ctx.Err() == nil; tries++ {
		var led bool
		var result error
		err := c.Do(ctx, path, func(_ context.Context, grant *client.Grant) error {
			tries = 0
			led, result = runTerm(ctx, grant, []byte(name), lead)
			return result
		}, append([]client.LockOption{client.WithOwner(owner)}, options...)...)
		if led {
			return result
		}
		rejected := errors.Is(err, client.ReasonDeadlock)
		if !rejected { // after a deadlock, keep the owner's age so that it eventually wins
			owner = c.NewOwner()
		}
		if err != nil && !rejected && !client.Retryable(err) && !errors.Is(err, client.ReasonNotHeld) && ctx.Err() == nil {
			return err
		}
		c.Backoff(ctx, tries)
	}
	return context.Cause(ctx)
}

// runTerm runs lead for one term. It reports led as false if leadership was lost. It does not use the context
// of Do, which would make every lock that the leader acquires subject to the rules for nested calls.
func runTerm(ctx context.Context, grant *client.Grant, name []byte, lead func(context.Context, *client.Grant) error) (led bool, err error) {
	t := &Term{grant}
	if err := t.Proclaim(ctx, name); err != nil {
		return false, err
	}
	leadCtx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	grantCtx := grant.Context()
	defer context.AfterFunc(grantCtx, func() { cancel(context.Cause(grantCtx)) })()
	err = lead(leadCtx, grant)
	if leadCtx.Err() != nil || !grant.Held() {
		return false, nil
	}
	return true, err
}
