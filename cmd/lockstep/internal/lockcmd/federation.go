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

// errWaitAcross rejects a wait that might never end.
var errWaitAcross error = &cli.Error{
	Text: "no cluster would see a deadlock between them",
	Code: cli.ExitUsage,
	Hint: "limit the wait of the inner \"lockstep lock\" with --wait or --try, or move both namespaces to one cluster",
}

// errLatestMoved ends a request with --latest that has no place in a queue because of a move. A newer
// request could run and finish before it is queued again.
var errLatestMoved error = &cli.Error{
	Text: "the lock is moving between clusters, so --latest cannot rule out a newer request",
	Code: cli.ExitUnavailable,
	Hint: "run the newest deployment again after the move; to see its progress: lockstep routes",
}

// lockAttempt requests the locks at one cluster. The flags have the rest of --wait.
type lockAttempt func(connecting context.Context, owner *client.Cluster, f lockFlags) error

// atOwner calls try with the cluster that serves a path, and again if the path moves before try has
// its locks. connecting is from connectContext.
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
		return fmt.Errorf("not waiting for %s: %w", path, errLatestMoved)
	}
	// The path has no owner until the target accepts it. That counts as waiting, not as an outage.
	for follow := errors.Is(err, client.ReasonMoved); follow; {
		connecting, cancel := remaining().connectContext(ctx)
		err = cli.AtOwner(connecting, c, path, func(owner *client.Cluster) error { return attempt(connecting, owner) })
		cancel()
		expired := f.neverWaits() || f.wait > 0 && time.Now().After(deadline)
		follow = errors.Is(err, client.ReasonMoving) && !expired && ctx.Err() == nil
	}
	return err
}

// checkWaitAcross rejects a wait without a limit under a lock of another cluster of the federation.
func (f lockFlags) checkWaitAcross(ctx context.Context, c *client.Client, owner *client.Cluster, path string) error {
	if !c.Federated() || f.try || f.skip || f.waitSet {
		return nil
	}
	now, _ := queryOuter(ctx, jobsocket.Request{}) // without a response, this process runs under no lock
	for _, outer := range now.Above {
		name, _, _ := strings.Cut(outer.Session, ":") // see sessionName
		if name == owner.Name() || len(outer.Locks) == 0 {
			continue
		}
		if _, unrelated := c.In(name); unrelated == nil {
			return fmt.Errorf("not waiting for %s of cluster %s under %s of cluster %s: %w",
				path, owner.Name(), outer.Locks[0].Path, name, errWaitAcross)
		}
	}
	return nil
}
