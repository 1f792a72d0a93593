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

// errWaitAcross is returned for an unlimited wait that could deadlock across clusters.
var errWaitAcross error = &cli.Error{
	Text: "deadlocks across clusters cannot be detected",
	Code: cli.ExitUsage,
	Hint: "add --wait or --try to the inner \"lockstep lock\", or move both namespaces to the same cluster",
}

// errLatestMoved is returned if a --latest request cannot stay queued because its range is moving.
// Retrying would be unsafe, since a newer request could run and finish in the meantime.
var errLatestMoved error = &cli.Error{
	Text: "the lock is moving between clusters, so --latest cannot check for newer requests",
	Code: cli.ExitUnavailable,
	Hint: "rerun the latest job once the move has finished (see `lockstep routes`)",
}

// lockAttempt requests the locks from one cluster. f.wait is the remaining wait time.
type lockAttempt func(connecting context.Context, owner *client.Cluster, f lockFlags) error

// atOwner calls try with the cluster that owns path, and retries if the path moves before the locks
// are acquired. connecting must come from connectContext.
func (f lockFlags) atOwner(ctx, connecting context.Context, c *client.Client, path string, try lockAttempt) error {
	deadline := time.Now().Add(f.wait)
	remaining := func() lockFlags {
		if f.wait > 0 && c.Federated() {
			f.began, f.wait = time.Now(), max(time.Until(deadline), time.Millisecond)
		}
		return f
	}
	attempt := func(connecting context.Context, owner *client.Cluster) error {
		if err := f.checkWaitAcross(connecting, c, owner, path); err != nil {
			return err
		}
		return try(connecting, owner, remaining())
	}
	owner, err := c.For(connecting, path)
	if err != nil {
		return err
	}
	err = attempt(connecting, owner)
	if f.latest && (errors.Is(err, client.ReasonMoving) || errors.Is(err, client.ReasonMoved)) {
		return fmt.Errorf("cannot wait for %s: %w", path, errLatestMoved)
	}
	// During a move, the path has no owner until the destination cluster accepts it. Keep retrying for
	// as long as --wait allows instead of reporting an outage.
	for follow := errors.Is(err, client.ReasonMoved); follow; {
		connecting, cancel := remaining().connectContext(ctx)
		err = cli.AtOwner(connecting, c, path, func(owner *client.Cluster) error { return attempt(connecting, owner) })
		cancel()
		expired := f.neverWaits() || f.wait > 0 && time.Now().After(deadline)
		follow = errors.Is(err, client.ReasonMoving) && !expired && ctx.Err() == nil
	}
	return err
}

// checkWaitAcross rejects an unlimited wait if an enclosing command holds a lock in another cluster in
// the federation.
func (f lockFlags) checkWaitAcross(ctx context.Context, c *client.Client, owner *client.Cluster, path string) error {
	if !c.Federated() || f.try || f.skip || f.waitSet {
		return nil
	}
	now, _ := queryOuter(ctx, jobsocket.Request{}) // on error, assume there is no enclosing lock
	for _, outer := range now.Enclosing {
		name, _, _ := strings.Cut(outer.Session, ":") // see sessionName
		if name == owner.Name() || len(outer.Locks) == 0 {
			continue
		}
		if _, unrelated := c.In(name); unrelated == nil {
			return fmt.Errorf("cannot wait indefinitely for %s in cluster %s while holding %s in cluster %s: %w",
				path, owner.Name(), outer.Locks[0].Path, name, errWaitAcross)
		}
	}
	return nil
}
