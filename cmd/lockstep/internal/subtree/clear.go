package subtree

import (
	"context"

	"lockstep/client"
)

// ClearValues clears the values in the subtree. It skips held locks and any values that changed after the
// initial scan. It returns an error if it stops early.
func (c *BulkChange) ClearValues(ctx context.Context) error {
	c.itemNoun = "values"
	err := c.scanLocks(ctx, func(l client.LockInfo) {
		if l.Value != nil {
			c.items = append(c.items, Item{Path: l.Path, ValueVersion: l.Value.Version, Outcome: OutcomeUntouched, clusterName: l.Cluster})
		}
	})
	if err != nil || c.DryRun || len(c.items) == 0 {
		return err
	}
	sessions, err := c.openSessions(ctx, "set")
	defer sessions.closeAll()
	if err != nil {
		return err
	}
	return c.applyToRemainingItems(ctx, func(ctx context.Context, item *Item) (Outcome, error) {
		_, err := sessions[item.clusterName].SetValue(ctx, item.Path, nil, client.IfVersion(item.ValueVersion))
		return OutcomeCleared, err
	})
}
