package mutants

import (
	"time"

	"lockstep/chaos/plan"
)

// revocationHints holds the hints for mutants of revocation and of TTL changes.
var revocationHints = map[string]hint{
	"revoked-dropped-at-once": {limits: habits("revoker"), adjust: revoked(300 * time.Millisecond)},
	"revoked-is-free":         {limits: habits("revoker"), adjust: revoked(300 * time.Millisecond)},
	"revoked-reacquired":      {limits: habits("revoker"), adjust: all(revoked(300*time.Millisecond), shared, oneOwner)},
	"revoked-valid-too-long": {
		limits: plan.Limits{Habits: []string{"revoker"}, Kinds: []string{"slow-client", "slow-way"}}, adjust: revoked(0),
	},
}

// revoked makes all workers hold the same two locks for a long time and revoke them in between.
// Holders release a revoked lock after yield.
func revoked(yield time.Duration) func(*plan.Plan) {
	hot := []string{"/hot/1", "/hot/2"}
	return func(p *plan.Plan) {
		acquires(p, func(n int, a *plan.Acquire) {
			a.Path, a.Mode, a.Wait, a.Patience = hot[n%2], plan.Exclusive, plan.Forever, 0
			a.Keep, a.Hold, a.Yield, a.End = time.Second, 0, yield, plan.EndRelease
			a.Act = a.Keep / 16
		})
		for i := range p.Workers {
			for j, s := range p.Workers[i].Steps {
				if r, is := s.Do.(*plan.Revoke); is {
					r.Path, r.Now = hot[j%2], false
				}
			}
		}
	}
}

// oneOwner makes all workers of a session acquire locks as the same owner, which reenters them
// again and again.
func oneOwner(p *plan.Plan) {
	acquires(p, func(_ int, a *plan.Acquire) { a.Owner = 1 })
}
