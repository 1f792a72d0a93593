package subtree

import (
	"cmp"
	"context"
	"errors"
	"time"

	"lockstep/client"
	"lockstep/cmd/lockstep/internal/cli"
)

// RevokeFunc revokes one grant and reports whether it was released immediately.
type RevokeFunc func(ctx context.Context, s *client.Session, path string, token client.Token) (ended bool, err error)

// Release revokes the grants in the subtree and waits for them to be released. It returns an error if
// it stops early.
func (c *Change) Release(ctx context.Context, take RevokeFunc) error {
	c.noun = "grants"
	// Scan the whole subtree before revoking anything. Otherwise, releasing one lock could unblock a
	// waiter, and we would find and revoke its new grant too.
	err := c.scan(ctx, func(l client.LockInfo) {
		for _, g := range l.Holders {
			c.items = append(c.items, Item{Path: l.Path, Grant: &g, Outcome: Untouched, cluster: l.Cluster})
		}
	})
	if err != nil || c.DryRun || len(c.items) == 0 {
		return err
	}
	sessions, err := c.openSessions(ctx, "release") // the session label is shown to holders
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

// awaitEnds waits for the grants to be released. Converted grants are revoked again using their new tokens.
func (c *Change) awaitEnds(ctx context.Context, revoke request) error {
	deadline := time.Now().Add(c.Timeout)
	for pause := cli.PollInterval; ; pause = progressInterval {
		pending, err := c.refresh(ctx)
		if err != nil || pending == 0 || time.Now().After(deadline) {
			return err
		}
		if pause == progressInterval {
			c.Out.Notef("waiting for %d of %d grants to be released", pending, len(c.items))
		}
		if err := c.apply(ctx, revoke); err != nil {
			return err
		}
		if !cli.Sleep(ctx, pause) {
			return ctx.Err()
		}
	}
}

// grantID identifies a grant by its original token, since converting a lock changes the current token.
type grantID struct {
	path  string
	first client.Token
}

func idOf(g *client.GrantInfo) grantID { return grantID{g.Path, cmp.Or(g.FirstToken, g.Token)} }

// refresh rescans the subtree and sets the outcome of released grants to Ended. It returns the number
// of grants to keep waiting for, which excludes leases without a TTL.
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
		if endless := now.IsLease && now.ExpiresAt == 0; !endless {
			pending++
		}
	}
	c.newer = len(held)
	return pending, nil
}
