package lockcmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"lockstep/client"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/jobsocket"
)

// errUnlimitedCrossClusterWait is returned for an unlimited wait that could deadlock across clusters.
var errUnlimitedCrossClusterWait error = &cli.Error{
	Message:  "deadlocks across clusters cannot be detected",
	ExitCode: cli.ExitUsage,
	Hint:     "add --wait or --try to the inner \"lockstep lock\", or move both namespaces to the same cluster",
}

// errRangeMovedWhileQueued is returned if a --latest request cannot stay queued because its range is moving.
// Retrying would be unsafe, since a newer request could run and finish in the meantime.
var errRangeMovedWhileQueued error = &cli.Error{
	Message:  "the lock is moving between clusters, so --latest cannot check for newer requests",
	ExitCode: cli.ExitUnavailable,
	Hint:     "rerun the latest job once the move has finished (see `lockstep routes`)",
}

// lockAttemptFunc requests the locks from one cluster. f.maxWait is the remaining wait time.
type lockAttemptFunc func(connectCtx context.Context, owner *client.Cluster, f lockFlags) error

// withOwningCluster calls try with the cluster that owns path, and retries if the path moves before the
// locks are acquired. connectCtx must come from connectContext.
func (f lockFlags) withOwningCluster(ctx, connectCtx context.Context, c *client.Client, path string, try lockAttemptFunc) error {
	deadline := time.Now().Add(f.maxWait)
	remaining := func() lockFlags {
		if f.maxWait > 0 && c.Federated() {
			f.waitStartedAt, f.maxWait = time.Now(), max(time.Until(deadline), time.Millisecond)
		}
		return f
	}
	attempt := func(connectCtx context.Context, owner *client.Cluster) error {
		if err := f.checkCrossClusterWait(connectCtx, c, owner, path); err != nil {
			return err
		}
		return try(connectCtx, owner, remaining())
	}
	owner, err := c.ClusterFor(connectCtx, path)
	if err != nil {
		return err
	}
	err = attempt(connectCtx, owner)
	if f.isSupersedable && (errors.Is(err, client.ReasonMoving) || errors.Is(err, client.ReasonMoved)) {
		return fmt.Errorf("cannot wait for %s: %w", path, errRangeMovedWhileQueued)
	}
	// During a move, the path has no owner until the destination cluster accepts it. Keep retrying for
	// as long as --wait allows instead of reporting an outage.
	for follow := errors.Is(err, client.ReasonMoved); follow; {
		connectCtx, cancel := remaining().connectContext(ctx)
		err = cli.WithOwningCluster(connectCtx, c, path, func(owner *client.Cluster) error { return attempt(connectCtx, owner) })
		cancel()
		expired := f.isNonBlocking() || f.maxWait > 0 && time.Now().After(deadline)
		follow = errors.Is(err, client.ReasonMoving) && !expired && ctx.Err() == nil
	}
	return err
}

// checkCrossClusterWait rejects an unlimited wait if an enclosing command holds a lock in another cluster in
// the federation.
func (f lockFlags) checkCrossClusterWait(ctx context.Context, c *client.Client, owner *client.Cluster, path string) error {
	if !c.Federated() || f.tryOnly || f.skipIfHeld || f.hasMaxWait {
		return nil
	}
	resp, _ := queryOuterLocks(ctx, jobsocket.Request{}) // on error, assume there is no enclosing lock
	for _, outer := range resp.OuterProcesses {
		name, _, _ := strings.Cut(outer.Session, ":") // see qualifiedSessionName
		if name == owner.Name() || len(outer.Locks) == 0 {
			continue
		}
		if _, unrelated := c.ClusterByName(name); unrelated == nil {
			return fmt.Errorf("cannot wait indefinitely for %s in cluster %s while holding %s in cluster %s: %w",
				path, owner.Name(), outer.Locks[0].Path, name, errUnlimitedCrossClusterWait)
		}
	}
	return nil
}
