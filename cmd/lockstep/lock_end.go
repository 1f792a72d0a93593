package main

import (
	"context"
	"errors"
	"time"

	"lockstep/client"
	"lockstep/internal/quote"
	"lockstep/internal/render"
)

// sayRevoker tells who took a lock away, if an operator did.
func (a *app) sayRevoker(g *client.Grant) {
	if by := g.Revoker(); by != nil {
		say(a.stderr, "%s", render.TakenAway(g.Path(), by))
	}
}

// ending returns why locks are about to be lost. Only the end of their --hold leaves the session valid for
// longer than them.
func ending(session *client.Session, all *client.Grants) string {
	if session.ValidUntil().Sub(all.HeldUntil()) > holdSlack {
		return "its --hold ends"
	}
	if refused := session.Refusal(); refused != nil {
		return plain(refused)
	}
	return "the service does not answer"
}

// keepOrRelease releases persistent locks unless their command has run and failed. Then it leaves them, and
// they stay locked after the session has ended.
func (a *app) keepOrRelease(ctx context.Context, c *client.Client, all *client.Grants, failed bool) {
	if failed {
		for _, g := range all.All() {
			say(a.stderr, "the command failed, so %s stays locked; check what it left behind, then clear the lock: lockstep release %s --force",
				g.Path(), quote.Arg(g.Path()))
		}
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), endPatience)
	defer cancel()
	if all.Release(ctx) == nil {
		return
	}
	if err := a.clear(ctx, c, all); err != nil { // the session may have ended while this process had no CPU time
		for _, g := range all.All() {
			say(a.stderr, "no command has failed, but %s may stay locked: %s; to free it: lockstep release %s --force",
				g.Path(), plain(err), quote.Arg(g.Path()))
		}
	}
}

// clear frees persistent locks whose session has ended. Nobody else can have taken them since.
func (a *app) clear(ctx context.Context, c *client.Client, all *client.Grants) error {
	session, err := c.NewSession(ctx, client.WithLabel(label("lock")))
	if err != nil {
		return err
	}
	defer a.end(session)
	for _, g := range all.All() {
		_, revoked := session.Admin().Revoke(ctx, g.Path(), g.State().Token)
		if !errors.Is(revoked, client.ReasonNotHeld) {
			err = errors.Join(err, revoked)
		}
	}
	return err
}

// end ends the session, which releases its locks. Failing to do so is not an error of the command:
// the service frees the locks when the session expires.
func (a *app) end(session *client.Session) {
	if err := endWithin(session, endPatience); err != nil {
		if errors.Is(err, client.ErrOutcomeUnknown) {
			err = errSilent
		}
		say(a.stderr, "could not release the lock: %s", plain(err))
		say(a.stderr, "the service frees it when the session expires, at most %v after it answers again", session.TTL())
	}
}

// endWithin ends a session, and returns an error if the session may still exist.
func endWithin(session *client.Session, patience time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if err := session.End(ctx); !errors.Is(err, client.ErrSessionExpired) && !errors.Is(err, client.ReasonClosed) {
		return err
	}
	return nil
}

// withdraw ends a session that holds nothing, because its request for locks has failed with refusal.
func (a *app) withdraw(session *client.Session, refusal error) {
	patience := endPatience
	if errors.Is(refusal, errSilent) {
		patience = silentPatience
	}
	if endWithin(session, patience) != nil {
		say(a.stderr, "the service did not confirm that the request is withdrawn: "+
			"it may still be granted, and then the lock is free again after at most %v", session.TTL())
	}
}
