package client

import "context"

// reportWait logs who is in the way of a request that has waited for Config.LongWait. A client reports one request at a time, and
// skips those that become due meanwhile.
func (a *acquire) reportWait(ctx context.Context) {
	c := a.session.client
	if !c.reporting.CompareAndSwap(false, true) {
		return
	}
	defer c.reporting.Store(false)
	x, err := c.Explain(ctx, a.sole[0].lock.path, 1)
	if err != nil || len(x.Waiters) == 0 {
		return // an outage is logged elsewhere
	}
	var holders []string
	for _, blocker := range x.Waiters[0].Blockers {
		for i := range x.Sessions {
			if blocker.Holder != nil && blocker.Holder.Session == x.Sessions[i].Session {
				holders = append(holders, x.Sessions[i].Label)
			}
		}
	}
	c.log.Warn("still waiting for a lock", "path", a.path, "after", c.cfg.LongWait, "holders", holders)
}
