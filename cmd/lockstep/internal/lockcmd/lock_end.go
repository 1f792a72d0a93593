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

// printRevoker prints which operator revoked a lock, if any.
func printRevoker(out cli.Output, g *client.Grant) {
	if by := g.Revoker(); by != nil {
		out.Notef("%s", render.TakenAway(g.Path(), by))
	}
}

// lossReason describes why the locks are about to be lost. If they expire before the session does, the
// cause is --hold.
func lossReason(session *client.Session, all *client.Grants) string {
	if session.ValidUntil().Sub(all.HeldUntil()) > holdSlack {
		return "--hold is about to expire"
	}
	if rejected := session.Rejection(); rejected != nil {
		return cli.Message(rejected)
	}
	return "the cluster is not responding"
}

// keepOrRelease releases persistent locks if the command succeeded. If it failed, they remain locked
// after the session closes.
func keepOrRelease(ctx context.Context, out cli.Output, c *client.Cluster, all *client.Grants, failed bool) {
	if failed {
		for _, g := range all.All() {
			out.Notef("the command failed, so %s stays locked; after checking for partial work, run: lockstep release %s --force",
				g.Path(), prose.SafeShellArg(g.Path(), "PATH"))
		}
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cli.EndTimeout)
	defer cancel()
	if all.Release(ctx) == nil {
		return
	}
	if err := freePersistent(ctx, out, c, all); err != nil { // the session may have expired while this process was stalled
		for _, g := range all.All() {
			out.Notef("failed to release persistent lock %s: %s; to release it manually, run: lockstep release %s --force",
				g.Path(), cli.Message(err), prose.SafeShellArg(g.Path(), "PATH"))
		}
	}
}

// freePersistent releases persistent locks after their session has expired. No other client can have
// acquired them in the meantime.
func freePersistent(ctx context.Context, out cli.Output, c *client.Cluster, all *client.Grants) error {
	session, err := c.NewSession(ctx, client.WithLabel(cli.Label("lock")))
	if err != nil {
		return err
	}
	defer cli.EndSession(out, session)
	for _, g := range all.All() {
		_, revoked := admin.InSession(session).Revoke(ctx, g.Path(), g.State().Token)
		if !errors.Is(revoked, client.ReasonNotHeld) {
			err = errors.Join(err, revoked)
		}
	}
	return err
}

// withdraw closes the session after a failed acquire. rejection is the acquire error.
func withdraw(out cli.Output, session *client.Session, rejection error) {
	timeout := cli.EndTimeout
	if errors.Is(rejection, cli.ErrNoResponse) {
		timeout = outageEndTimeout
	}
	if cli.EndSessionWithin(session, timeout) != nil {
		warnNotWithdrawn(out, session.TTL())
	}
}

func warnNotWithdrawn(out cli.Output, ttl time.Duration) {
	out.Notef("could not confirm that the request was canceled; if the lock is still granted, it will be released within %v", ttl)
}
