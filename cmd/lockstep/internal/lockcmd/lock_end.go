package lockcmd

import (
	"context"
	"errors"
	"time"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/internal/prose"
)

func printRevokingOperator(out cli.Output, g *client.Grant) {
	if revoker := g.Revoker(); revoker != nil {
		out.Notef("%s", render.FormatRevocationNotice(g.Path(), revoker))
	}
}

// describeLockLoss describes why the locks are about to be lost. If they expire before the session does, the
// cause is --hold.
func describeLockLoss(session *client.Session, grants *client.Grants) string {
	if session.ValidUntil().Sub(grants.HeldUntil()) > holdDeadlineTolerance {
		return "--hold is about to expire"
	}
	if rejected := session.AuthError(); rejected != nil {
		return cli.FormatError(rejected)
	}
	return "the cluster is not responding"
}

// releasePersistentOnSuccess releases persistent locks if the command succeeded. If it failed, they remain locked
// after the session closes.
func releasePersistentOnSuccess(ctx context.Context, out cli.Output, c *client.Cluster, grants *client.Grants, failed bool) {
	if failed {
		for _, g := range grants.All() {
			out.Notef("the command failed, so %s stays locked; after checking for partial work, run: lockstep release %s --force",
				g.Path(), prose.SafeShellArg(g.Path(), "PATH"))
		}
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cli.ReleaseTimeout)
	defer cancel()
	if grants.Release(ctx) == nil {
		return
	}
	if err := releaseOrphanedLocks(ctx, out, c, grants); err != nil { // the session may have expired while this process was stalled
		for _, g := range grants.All() {
			out.Notef("failed to release persistent lock %s: %s; to release it manually, run: lockstep release %s --force",
				g.Path(), cli.FormatError(err), prose.SafeShellArg(g.Path(), "PATH"))
		}
	}
}

// releaseOrphanedLocks releases persistent locks after their session has expired. No other client can have
// acquired them in the meantime.
func releaseOrphanedLocks(ctx context.Context, out cli.Output, c *client.Cluster, grants *client.Grants) error {
	session, err := c.NewSession(ctx, client.WithLabel(cli.ProcessLabel("lock")))
	if err != nil {
		return err
	}
	defer cli.EndSession(out, session)
	for _, g := range grants.All() {
		_, revokeErr := admin.InSession(session).Revoke(ctx, g.Path(), g.State().Token)
		if !errors.Is(revokeErr, client.ReasonNotHeld) {
			err = errors.Join(err, revokeErr)
		}
	}
	return err
}

// closeAfterFailedAcquire closes the session. rejection is the acquire error.
func closeAfterFailedAcquire(out cli.Output, session *client.Session, rejection error) {
	timeout := cli.ReleaseTimeout
	if errors.Is(rejection, cli.ErrNoResponse) {
		timeout = outageReleaseTimeout
	}
	if cli.EndSessionWithTimeout(session, timeout) != nil {
		warnCancelUnconfirmed(out, session.TTL())
	}
}

func warnCancelUnconfirmed(out cli.Output, ttl time.Duration) {
	out.Notef("could not confirm that the request was canceled; if the lock is still granted, it will be released within %v", ttl)
}
