package lockcmd

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"time"

	"lockstep/client"
	"lockstep/cmd/lockstep/internal/cli"
)

// errLeaseEnded is returned if the lease is lost before "lockstep acquire" can return it. Exit code 76
// would be misleading, because the caller never held the lock.
var errLeaseEnded error = &cli.Error{
	Text: "the lease expired before it could be used",
	Code: cli.ExitUnavailable,
	Hint: "this process may have been paused or disconnected; run the command again",
}

// runAcquire acquires a lease and passes its handle to write. It releases the lease on any error.
func runAcquire(
	ctx context.Context, conn *cli.Connector, out cli.Output, locks []client.LockRequest, f lockFlags, write func(acquired) error,
) error {
	connecting, connected := f.connectContext(ctx)
	defer connected()
	c, err := conn.Open(connecting)
	if err != nil {
		return err
	}
	defer c.Close()
	var h handle
	for _, l := range locks {
		h.Paths = append(h.Paths, l.Path)
	}
	var lease *client.Lease
	err = f.atOwner(ctx, connecting, c, locks[0].Path, func(_ context.Context, owner *client.Cluster, f lockFlags) (err error) {
		w := &waitMonitor{out: out, timeout: conn.Timeout, client: owner, paths: slices.Sorted(slices.Values(h.Paths)), latest: f.latest}
		lease, err = acquireLease(ctx, w, locks, f)
		h.Cluster = owner.Name()
		return err
	})
	if err == nil {
		// Restart the TTL. The lease may have been granted seconds ago, and the caller expects a full TTL.
		err = lease.Extend(ctx, f.ttl)
	}
	if err == nil {
		h.Secret, h.Tokens = lease.Secret(), leaseTokens(lease)
		err = write(newAcquired(h, lease.Grants(), f.ttl))
	}
	if errors.Is(err, client.ErrLost) || err == nil && !lease.Held() { // write can block on a pipe
		err = errLeaseEnded
	}
	if err == nil {
		printValidity(out, h, lease)
	} else if lease != nil {
		discardLease(ctx, out, lease, f.ttl)
	}
	return err
}

// acquireLease acquires a lease, honoring --wait and --try. It may return a lease along with an error,
// in which case the caller must release it.
func acquireLease(ctx context.Context, w *waitMonitor, locks []client.LockRequest, f lockFlags) (*client.Lease, error) {
	request := client.LeaseRequest{Path: locks[0].Path, TTL: f.ttl, Label: f.label("acquire"), ClientKind: f.clientKind(), OnQueued: w.setID}
	request.FailIfMoving = f.latest // see errLatestMoved
	for _, l := range locks[1:] {
		request.AdditionalLocks = append(request.AdditionalLocks, f.withDefaults(l))
	}
	first := f.withDefaults(locks[0])
	mode := client.WithMode(first.Mode)
	if first.Permits > 0 {
		mode = client.WithPermits(first.Permits, first.TotalPermits)
	}
	send := func(ctx context.Context, options ...client.LockOption) (*client.Lease, error) {
		lease, err := w.client.AcquireLease(ctx, request, append(options, mode, client.WithLink(f.jobLink(os.Getenv)))...)
		if errors.Is(err, client.ErrOutcomeUnknown) {
			warnNotWithdrawn(w.out, f.ttl)
		}
		if e, ok := errors.AsType[*client.Error](err); ok && isTaken(err) && errors.Is(err, client.ErrTimeout) {
			e.Detail = "" // drop the server's hint about lease secrets, which does not apply to the CLI
		}
		return lease, err
	}
	lease, err := requestLocks(withInheritedSpan(ctx), w.out, w, send, f)
	if err != nil || !f.latest {
		return lease, err
	}
	w.setID(lease.Grants()[0].Session)
	held, stop := context.WithDeadline(ctx, lease.HeldUntil())
	defer stop()
	ctx, cancel := startupContext(ctx, held, f)
	defer cancel()
	return lease, w.awaitOlder(ctx)
}

// discardLease releases a lease that the caller will not use, even after an interrupt.
func discardLease(ctx context.Context, out cli.Output, lease *client.Lease, ttl time.Duration) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cli.EndTimeout)
	defer cancel()
	if err := lease.Release(ctx); err != nil && !errors.Is(err, client.ErrLost) {
		out.Notef("could not release the lease, which expires after %v: %s", ttl, cli.Message(err))
	}
}

// newAcquired builds the output of `lockstep acquire`, with the locks in command-line order.
func newAcquired(h handle, grants []client.GrantInfo, ttl time.Duration) acquired {
	got := acquired{Handle: h.String(), TTL: ttl.String()}
	for _, path := range h.Paths {
		for _, g := range grants {
			if g.Path == path {
				got.Locks = append(got.Locks, acquiredLock{path, g.Mode.String(), g.Token, g.Floor})
			}
		}
	}
	return got
}

func leaseTokens(lease *client.Lease) (tokens []client.Token) {
	for _, g := range lease.Grants() {
		tokens = append(tokens, g.Token)
	}
	return tokens
}

// printValidity prints how long the lease is safe to use, which is its TTL minus latency and clock drift.
func printValidity(out cli.Output, h handle, lease *client.Lease) {
	left := max(time.Until(lease.HeldUntil()), 0)
	out.Notef("holding %s for %v, unless renewed", strings.Join(h.Paths, ", "), left.Truncate(time.Second))
}

// renewHandle restarts the lease's TTL. It never releases locks, even if some were lost, because a
// running step may still rely on the previous renewal.
func renewHandle(ctx context.Context, conn *cli.Connector, out cli.Output, h handle) error {
	return h.withLease(ctx, conn, out, func(ctx context.Context, lease *client.Lease) error {
		if err := h.extend(ctx, lease, 0 /* the original TTL */); err != nil {
			return err
		}
		printValidity(out, h, lease)
		return nil
	})
}

// releaseHandle releases a handle's locks. It returns an error if any of them had already been lost.
func releaseHandle(ctx context.Context, conn *cli.Connector, out cli.Output, h handle) error {
	return h.withLease(ctx, conn, out, func(ctx context.Context, lease *client.Lease) error {
		// Release succeeds even if the lease has lost some of its locks or was just released. To detect
		// these cases, try to extend the lease first.
		checkErr := h.extend(ctx, lease, time.Millisecond)
		if err := lease.Release(ctx); err != nil {
			return err
		}
		if errors.Is(checkErr, client.ErrLost) {
			return checkErr
		}
		return nil
	})
}

// extend extends the lease and verifies its tokens. After the lease has ended, a delayed duplicate
// of the acquire request could create another one with the same secret.
func (h handle) extend(ctx context.Context, lease *client.Lease, ttl time.Duration) error {
	if err := lease.Extend(ctx, ttl); err != nil {
		return err
	}
	if !slices.Equal(leaseTokens(lease), h.Tokens) {
		return client.ErrLost
	}
	return nil
}

// withLease connects to the handle's cluster and calls do. If the lease was lost, revoked or adopted
// by another process, it prints an explanation and returns the cli.ExitLost exit code.
func (h handle) withLease(ctx context.Context, conn *cli.Connector, out cli.Output, do func(context.Context, *client.Lease) error) error {
	err := conn.Do(ctx, func(ctx context.Context, c *client.Client) error {
		if h.Cluster != c.Home().Name() {
			if _, err := c.Clusters(ctx); err != nil { // discover the other clusters so that c.In can find the owner
				return err
			}
		}
		owner, err := c.In(h.Cluster)
		if err != nil {
			return err
		}
		return do(ctx, owner.Lease(h.Secret))
	})
	paths := strings.Join(h.Paths, ", ")
	switch {
	case errors.Is(err, client.ReasonRevoked):
		out.Notef("%s is being revoked and cannot be renewed: stop the job, then run lockstep release", paths)
	case errors.Is(err, client.ReasonAdopted):
		out.Notef("%s is no longer held with this handle: another process has adopted the lease", paths)
	case errors.Is(err, client.ErrLost):
		out.Notef("%s is no longer held with this handle: the lease expired, was released or revoked, "+
			"or the cluster was restored from a backup; see lockstep history", paths)
	default:
		return err
	}
	return cli.ExitError(cli.ExitLost)
}
