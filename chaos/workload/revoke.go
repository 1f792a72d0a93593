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

// revoke revokes a lock from its listed holders. The outcome is checked through the log and the
// holders' validity records.
func (w *worker) revoke(ctx context.Context, a *plan.Revoke) bool {
	session := w.slot.sessionFor(ctx, w.name, a.Path)
	if session == nil {
		return false
	}
	ctx, cancel := w.within(ctx, revokeTimeout)
	defer cancel()
	did := false
	for l, err := range w.client.ListLocks(ctx, a.Path, client.ReadStale(-1), client.ReadPageSize(1)).All() {
		if err != nil || l.Path != a.Path {
			break
		}
		for _, h := range l.Holders {
			if a.Immediate {
				err = admin.InSession(session).Break(ctx, l.Path, h.Token)
			} else {
				_, err = admin.InSession(session).Revoke(ctx, l.Path, h.Token)
			}
			did = did || err == nil
		}
		break
	}
	return did
}

// yield returns an option that delays the release of a revoked lock.
func (w *worker) yield(after time.Duration) client.LockOption {
	return client.WithYield(max(after, time.Millisecond), func(ctx context.Context, g *client.Grant) {
		w.wait(ctx, after*3/2, g.Context().Done(), nil) // some holders take longer than allowed
		for _, h := range w.validities.all() {
			if h.grant == g {
				w.validities.askSoon(h)
			}
		}
	})
}
