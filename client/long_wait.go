package client

import (
	"context"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// reportWait logs who is in the way of a request that has waited for Config.LongWait. A client reports one request at a time, and
// skips those that become due meanwhile.
func (a *acquire) reportWait(ctx context.Context) {
	c := a.session.cluster
	if !c.reporting.CompareAndSwap(false, true) {
		return
	}
	defer c.reporting.Store(false)
	m := &lockstepv1.Explain{Path: a.sole[0].lock.path, Limit: 1}
	frame := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Explain{Explain: m}}
	x, err := read(ctx, c, "explain", m.GetPath(), readOptions{}, frame, (*lockstepv1.NodeFrame).GetExplanation)
	if err != nil || len(x.GetWaiters()) == 0 {
		return // an outage is logged elsewhere
	}
	var holders []string
	for _, blocker := range x.GetWaiters()[0].GetInTheWay() {
		for _, s := range x.GetSessions() {
			if blocker.GetHolder().GetSession() == s.GetSession() {
				holders = append(holders, s.GetLabel())
			}
		}
	}
	c.log.Warn("still waiting for a lock", "path", a.path, "after", c.cfg.LongWait, "holders", holders)
}
