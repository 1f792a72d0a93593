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

// ReleaseGrants revokes the grants in the subtree and waits for them to be released. It returns an error if
// it stops early.
func (c *BulkChange) ReleaseGrants(ctx context.Context, revokeGrant RevokeFunc) error {
	c.itemNoun = "grants"
	// Scan the whole subtree before revoking anything. Otherwise, releasing one lock could unblock a
	// waiter, and we would find and revoke its new grant too.
	err := c.scanLocks(ctx, func(l client.LockInfo) {
		for _, g := range l.Holders {
			c.items = append(c.items, Item{Path: l.Path, Grant: &g, Outcome: OutcomeUntouched, clusterName: l.Cluster})
		}
	})
	if err != nil || c.DryRun || len(c.items) == 0 {
		return err
	}
	sessions, err := c.openSessions(ctx, "release") // the session label is shown to holders
	defer sessions.closeAll()
	if err != nil {
		return err
	}
	revoke := func(ctx context.Context, item *Item) (Outcome, error) {
		ended, err := revokeGrant(ctx, sessions[item.clusterName], item.Path, item.Grant.Token)
		switch {
		case errors.Is(err, client.ReasonNotHeld), errors.Is(err, client.ReasonMoved): // released or converted; a rescan finds out which
			return OutcomeUntouched, nil
		case ended:
			return OutcomeReleased, err
		}
		return OutcomeRevoking, err
	}
	if err := c.applyToRemainingItems(ctx, revoke); err != nil {
		return err
	}
	return c.awaitGrantsReleased(ctx, revoke)
}

// awaitGrantsReleased waits for the grants to be released. Converted grants are revoked again using
// their new tokens.
func (c *BulkChange) awaitGrantsReleased(ctx context.Context, revoke itemRequestFunc) error {
	deadline := time.Now().Add(c.ReleaseTimeout)
	for pause := cli.PollInterval; ; pause = progressInterval {
		pending, err := c.refreshOutcomes(ctx)
		if err != nil || pending == 0 || time.Now().After(deadline) {
			return err
		}
		if pause == progressInterval {
			c.Out.Notef("waiting for %d of %d grants to be released", pending, len(c.items))
		}
		if err := c.applyToRemainingItems(ctx, revoke); err != nil {
			return err
		}
		if !cli.Sleep(ctx, pause) {
			return ctx.Err()
		}
	}
}

// grantID identifies a grant by its original token, since converting a lock changes the current token.
type grantID struct {
	path          string
	originalToken client.Token
}

func newGrantID(g *client.GrantInfo) grantID { return grantID{g.Path, cmp.Or(g.FirstToken, g.Token)} }

// refreshOutcomes rescans the subtree and marks the released grants. It returns the number of grants to
// keep waiting for, which excludes leases without a TTL.
func (c *BulkChange) refreshOutcomes(ctx context.Context) (pending int, err error) {
	held := map[grantID]*client.GrantInfo{}
	err = c.scanLocks(ctx, func(l client.LockInfo) {
		for _, g := range l.Holders {
			held[newGrantID(&g)] = &g
		}
	})
	if err != nil {
		return 0, err
	}
	for i := range c.items {
		item := &c.items[i]
		current := held[newGrantID(item.Grant)]
		delete(held, newGrantID(item.Grant))
		if item.Outcome == OutcomeRejected {
			continue
		}
		if current == nil {
			item.Outcome = OutcomeReleased
			continue
		}
		item.Grant = current
		if hasNoTTL := current.IsLease && current.ExpiresAt == 0; !hasNoTTL {
			pending++
		}
	}
	c.skippedNewGrantCount = len(held)
	return pending, nil
}
