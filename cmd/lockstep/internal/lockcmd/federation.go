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

// atOwner calls try with the cluster that serves a path, and again if the path moves before try has got its locks. The flags that try
// gets have the rest of --wait. connecting is from connectContext.
func (f lockFlags) atOwner(connecting context.Context, c *client.Client, path string, try func(*client.Cluster, lockFlags) error) error {
	deadline := time.Now().Add(f.wait)
	return cli.AtOwner(connecting, c, path, func(owner *client.Cluster) error {
		if err := f.checkWaitAcross(connecting, c, owner, path); err != nil {
			return err
		}
		if f.wait > 0 && c.Federated() {
			f.began, f.wait = time.Now(), max(time.Until(deadline), time.Millisecond)
		}
		err := try(owner, f)
		if f.latest && (errors.Is(err, client.ReasonMoving) || errors.Is(err, client.ReasonMoved)) {
			return fmt.Errorf("not waiting for %s: %w", path, errLatestMoved)
		}
		return err
	})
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
