package subtree

import (
	"cmp"
	"context"
	"errors"
	"time"

	"lockstep/client"
	"lockstep/cmd/lockstep/internal/cli"
)

// RevokeFunc takes one grant from its holder, and reports whether it has ended.
type RevokeFunc func(ctx context.Context, s *client.Session, path string, token client.Token) (ended bool, err error)

// Release takes the grants from their holders, and waits until they have ended. It returns the error that has stopped it early,
// if any.
func (c *Change) Release(ctx context.Context, take RevokeFunc) error {
	c.noun = "grants"
	// The listing must be complete first: a release may grant a lock on a later page to a waiter.
	err := c.scan(ctx, func(l client.LockInfo) {
		for _, g := range l.Holders {
			c.items = append(c.items, Item{Path: l.Path, Grant: &g, Outcome: Untouched, cluster: l.Cluster})
		}
	})
	if err != nil || c.DryRun || len(c.items) == 0 {
		return err
	}
	sessions, err := c.openSessions(ctx, "release") // the holders are told their label
	defer sessions.end()
	if err != nil {
		return err
	}
	revoke := func(ctx context.Context, item *Item) (Outcome, error) {
		ended, err := take(ctx, sessions[item.cluster], item.Path, item.Grant.Token)
		switch {
		case errors.Is(err, client.ReasonNotHeld), errors.Is(err, client.ReasonMoved): // released or converted; refresh finds out which
			return Untouched, nil
		case ended:
			return Ended, err
		}
		return Asked, err
	}
	if err := c.apply(ctx, revoke); err != nil {
		return err
	}
	return c.awaitEnds(ctx, revoke)
}

// awaitEnds waits for the grants that can end. It revokes converted grants again, with their new tokens.
func (c *Change) awaitEnds(ctx context.Context, revoke request) error {
	deadline := time.Now().Add(c.Timeout)
	for pause := cli.PollInterval; ; pause = progressInterval {
		pending, err := c.refresh(ctx)
		if err != nil || pending == 0 || time.Now().After(deadline) {
			return err
		}
		if pause == progressInterval {
			c.Out.Notef("waiting for %d of %d grants to end", pending, len(c.items))
		}
		if err := c.apply(ctx, revoke); err != nil {
			return err
		}
		if !cli.Sleep(ctx, pause) {
			return ctx.Err()
		}
	}
}

// grantID identifies a grant across its conversions.
type grantID struct {
	path  string
	first client.Token
}

func idOf(g *client.GrantInfo) grantID { return grantID{g.Path, cmp.Or(g.First, g.Token)} }

// refresh records which grants have ended, and returns the number that are worth waiting for.
func (c *Change) refresh(ctx context.Context) (pending int, err error) {
	held := map[grantID]*client.GrantInfo{}
	err = c.scan(ctx, func(l client.LockInfo) {
		for _, g := range l.Holders {
			held[idOf(&g)] = &g
		}
	})
	if err != nil {
		return 0, err
	}
	for i := range c.items {
		item := &c.items[i]
		now := held[idOf(item.Grant)]
		delete(held, idOf(item.Grant))
		if item.Outcome == Rejected {
			continue
		}
		if now == nil {
			item.Outcome = Ended
			continue
		}
		item.Grant = now
		if endless := now.Lease && now.Until == 0; !endless {
			pending++
		}
	}
	c.newer = len(held)
	return pending, nil
}
