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

// lossReason returns why the locks are about to be lost. If the session outlasts them, the reason is --hold.
func lossReason(session *client.Session, all *client.Grants) string {
	if session.ValidUntil().Sub(all.HeldUntil()) > holdSlack {
		return "its --hold ends"
	}
	if rejected := session.Rejection(); rejected != nil {
		return cli.Message(rejected)
	}
	return "the service does not answer"
}

// keepOrRelease releases persistent locks unless their command has failed. Then it leaves them, and
// they stay locked after the session has ended.
func keepOrRelease(ctx context.Context, out cli.Output, c *client.Cluster, all *client.Grants, failed bool) {
	if failed {
		for _, g := range all.All() {
			out.Notef("the command failed, so %s stays locked; check what it left behind, then clear the lock: lockstep release %s --force",
				g.Path(), prose.ShellArg(g.Path(), "PATH"))
		}
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cli.EndTimeout)
	defer cancel()
	if all.Release(ctx) == nil {
		return
	}
	if err := freePersistent(ctx, out, c, all); err != nil { // the session may have ended while this process had no CPU time
		for _, g := range all.All() {
			out.Notef("no command has failed, but %s may stay locked: %s; to free it: lockstep release %s --force",
				g.Path(), cli.Message(err), prose.ShellArg(g.Path(), "PATH"))
		}
	}
}

// freePersistent frees persistent locks whose session has ended. Nobody else can have taken them since.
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

// withdraw ends a session that holds nothing, because its request for locks has failed with rejection.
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
	out.Notef("the service did not confirm that the request is withdrawn: "+
		"it may still be granted, and then the lock is free again after at most %v", ttl)
}
