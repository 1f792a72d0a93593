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
	"lockstep/internal/clientext"
)

// errLeaseExpiredBeforeUse is returned if the lease is lost before "lockstep acquire" can return it. Exit code 76
// would be misleading, because the caller never held the lock.
var errLeaseExpiredBeforeUse error = &cli.Error{
	Message:  "the lease expired before it could be used",
	ExitCode: cli.ExitUnavailable,
	Hint:     "this process may have been paused or disconnected; run the command again",
}

// runAcquire acquires a lease and passes its handle to write. It releases the lease on any error.
func runAcquire(
	ctx context.Context, conn *cli.Connector, out cli.Output, locks []client.LockRequest, f lockFlags, write func(acquireOutput) error,
) error {
	connectCtx, cancelConnect := f.connectContext(ctx)
	defer cancelConnect()
	c, err := conn.Open(connectCtx)
	if err != nil {
		return err
	}
	defer c.Close()
	var h leaseHandle
	for _, l := range locks {
		h.Paths = append(h.Paths, l.Path)
	}
	var lease *client.Lease
	err = f.withOwningCluster(ctx, connectCtx, c, locks[0].Path, func(_ context.Context, owner *client.Cluster, f lockFlags) (err error) {
		w := &waitMonitor{
			out: out, requestTimeout: conn.Timeout, cluster: owner, paths: slices.Sorted(slices.Values(h.Paths)), isSupersedable: f.isSupersedable,
		}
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
		err = write(newAcquireOutput(h, lease.Grants(), f.ttl))
	}
	if errors.Is(err, client.ErrLost) || err == nil && !lease.Held() { // write can block on a pipe
		err = errLeaseExpiredBeforeUse
	}
	if err == nil {
		printLeaseValidity(out, h, lease)
	} else if lease != nil {
		discardLease(ctx, out, lease, f.ttl)
	}
	return err
}

// acquireLease acquires a lease, honoring --wait and --try. It may return a lease along with an error,
// in which case the caller must release it.
func acquireLease(ctx context.Context, w *waitMonitor, locks []client.LockRequest, f lockFlags) (*client.Lease, error) {
	request := client.LeaseRequest{Path: locks[0].Path, TTL: f.ttl, Label: f.sessionLabel("acquire")}
	for _, l := range locks[1:] {
		request.AdditionalLocks = append(request.AdditionalLocks, f.withDefaultMode(l))
	}
	first := f.withDefaultMode(locks[0])
	mode := client.WithMode(first.Mode)
	if first.Permits > 0 {
		mode = client.WithPermits(first.Permits, first.TotalPermits)
	}
	leaseOptions := []client.LockOption{
		mode, client.WithLink(f.jobLink(os.Getenv)),
		clientext.WithLeaseClientKind(f.supersedableSessionTag()), clientext.OnLeaseQueued(w.setSessionID),
	}
	if f.isSupersedable {
		leaseOptions = append(leaseOptions, clientext.FailIfMoving()) // see errRangeMovedWhileQueued
	}
	send := func(ctx context.Context, options ...client.LockOption) (*client.Lease, error) {
		lease, err := w.cluster.AcquireLease(ctx, request, append(options, leaseOptions...)...)
		if errors.Is(err, client.ErrOutcomeUnknown) {
			warnCancelUnconfirmed(w.out, f.ttl)
		}
		if e, ok := errors.AsType[*client.Error](err); ok && isContention(err) && errors.Is(err, client.ErrTimeout) {
			e.Detail = "" // drop the server's hint about lease secrets, which does not apply to the CLI
		}
		return lease, err
	}
	lease, err := sendAcquireRequest(withInheritedSpan(ctx), w.out, w, send, f)
	if err != nil || !f.isSupersedable {
		return lease, err
	}
	w.setSessionID(lease.Grants()[0].Session)
	held, stop := context.WithDeadline(ctx, lease.HeldUntil())
	defer stop()
	ctx, cancel := postAcquireContext(ctx, held, f)
	defer cancel()
	return lease, w.awaitOlderRequestsCanceled(ctx)
}

// discardLease releases a lease that the caller will not use, even after an interrupt.
func discardLease(ctx context.Context, out cli.Output, lease *client.Lease, ttl time.Duration) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cli.ReleaseTimeout)
	defer cancel()
	if err := lease.Release(ctx); err != nil && !errors.Is(err, client.ErrLost) {
		out.Notef("could not release the lease, which expires after %v: %s", ttl, cli.FormatError(err))
	}
}

// newAcquireOutput builds the output of `lockstep acquire`, with the locks in command-line order.
func newAcquireOutput(h leaseHandle, grants []client.GrantInfo, ttl time.Duration) acquireOutput {
	got := acquireOutput{Handle: h.String(), TTL: ttl.String()}
	for _, path := range h.Paths {
		for _, g := range grants {
			if g.Path == path {
				got.Locks = append(got.Locks, acquireOutputLock{path, g.Mode.String(), g.Token, g.Floor})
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

// printLeaseValidity prints how long the lease is safe to use, which is its TTL minus latency and clock drift.
func printLeaseValidity(out cli.Output, h leaseHandle, lease *client.Lease) {
	left := max(time.Until(lease.HeldUntil()), 0)
	out.Notef("holding %s for %v, unless renewed", strings.Join(h.Paths, ", "), left.Truncate(time.Second))
}

// renewLeaseHandle restarts the lease's TTL. It never releases locks, even if some were lost, because a
// running step may still rely on the previous renewal.
func renewLeaseHandle(ctx context.Context, conn *cli.Connector, out cli.Output, h leaseHandle) error {
	return h.withLease(ctx, conn, out, func(ctx context.Context, lease *client.Lease) error {
		if err := h.extendAndVerify(ctx, lease, 0 /* the original TTL */); err != nil {
			return err
		}
		printLeaseValidity(out, h, lease)
		return nil
	})
}

// releaseLeaseHandle releases a handle's locks. It returns an error if any of them had already been lost.
func releaseLeaseHandle(ctx context.Context, conn *cli.Connector, out cli.Output, h leaseHandle) error {
	return h.withLease(ctx, conn, out, func(ctx context.Context, lease *client.Lease) error {
		// Release succeeds even if the lease has lost some of its locks or was just released. To detect
		// these cases, try to extend the lease first.
		checkErr := h.extendAndVerify(ctx, lease, time.Millisecond)
		if err := lease.Release(ctx); err != nil {
			return err
		}
		if errors.Is(checkErr, client.ErrLost) {
			return checkErr
		}
		return nil
	})
}

// extendAndVerify extends the lease and verifies its tokens. After the lease has ended, a delayed duplicate
// of the acquire request could create another one with the same secret.
func (h leaseHandle) extendAndVerify(ctx context.Context, lease *client.Lease, ttl time.Duration) error {
	if err := lease.Extend(ctx, ttl); err != nil {
		return err
	}
	if !slices.Equal(leaseTokens(lease), h.Tokens) {
		return client.ErrLost
	}
	return nil
}

// withLease connects to the handle's cluster and calls do. If the lease was lost, revoked or adopted
// by another process, it prints an explanation and returns the cli.ExitLockLost exit code.
func (h leaseHandle) withLease(
	ctx context.Context, conn *cli.Connector, out cli.Output, do func(context.Context, *client.Lease) error,
) error {
	err := conn.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		if h.Cluster != c.Home().Name() {
			if _, err := c.Clusters(ctx); err != nil { // discover the other clusters so that c.ClusterByName can find the owner
				return err
			}
		}
		owner, err := c.ClusterByName(h.Cluster)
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
	return cli.ExitError(cli.ExitLockLost)
}
