package workload

import (
	"context"
	"time"

	"lockstep/chaos/plan"
	"lockstep/client"
	"lockstep/client/admin"
)

// revokeTimeout keeps a revocation from blocking forever without a quorum.
const revokeTimeout = 5 * time.Second

// runRevoke revokes a lock from its listed holders. The outcome is checked through the log and the
// holders' validity records.
func (w *worker) runRevoke(ctx context.Context, step *plan.Revoke) bool {
	session := w.workerSession.sessionForPath(ctx, w.name, step.Path)
	if session == nil {
		return false
	}
	ctx, cancel := w.withTimeout(ctx, revokeTimeout)
	defer cancel()
	revokedAny := false
	for l, err := range w.client.ListLocks(ctx, step.Path, client.ReadStale(-1), client.ReadPageSize(1)).All() {
		if err != nil || l.Path != step.Path {
			break
		}
		for _, holder := range l.Holders {
			if step.Immediate {
				err = admin.InSession(session).Break(ctx, l.Path, holder.Token)
			} else {
				_, err = admin.InSession(session).Revoke(ctx, l.Path, holder.Token)
			}
			revokedAny = revokedAny || err == nil
		}
		break
	}
	return revokedAny
}

func (w *worker) delayedReleaseOption(delay time.Duration) client.LockOption {
	return client.WithYield(max(delay, time.Millisecond), func(ctx context.Context, g *client.Grant) {
		w.sleepOrWake(ctx, delay*3/2, g.Context().Done(), nil) // some holders take longer than allowed
		for _, tracked := range w.validityTracker.listGrants() {
			if tracked.grant == g {
				w.validityTracker.scheduleCheckSoon(tracked)
			}
		}
	})
}
