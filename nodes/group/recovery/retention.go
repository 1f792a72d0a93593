package recovery

import (
	"fmt"
	"time"

	"lockstep/engine"
)

// LockRetention reports how long restored locks remain held once the cluster starts serving, not including lock delays.
type LockRetention struct {
	// SessionsExpireIn and LeasesExpireIn are the times until the last session and the last
	// time-limited lease expire, or 0 if there are none.
	SessionsExpireIn time.Duration `json:"sessions_ns"`
	LeasesExpireIn   time.Duration `json:"leases_ns"`
}

func lockRetentionOf(v *engine.View) (retention LockRetention) {
	leases := map[engine.SessionID]bool{}
	for s := range v.Sessions(0) {
		if s.IsLease {
			leases[s.ID] = true
		} else {
			retention.SessionsExpireIn = max(retention.SessionsExpireIn, s.TTL)
		}
	}
	for l := range v.Locks("/", "") {
		for _, g := range l.Holders {
			if leases[g.Session] && g.ExpiresAt != 0 {
				retention.LeasesExpireIn = max(retention.LeasesExpireIn, g.ExpiresAt.Sub(v.Time()))
			}
		}
	}
	return retention
}

// Explain returns newline-terminated text for the operator, describing which previous lock holders are
// protected.
func (r LockRetention) Explain(keepLeases time.Duration) (text string) {
	if r.SessionsExpireIn > 0 {
		text += fmt.Sprintf("Restored sessions keep their locks for up to %v after the cluster starts serving.\n", r.SessionsExpireIn)
	}
	if r.LeasesExpireIn > 0 {
		text += fmt.Sprintf("Restored leases and Redis keys with a TTL keep their locks for up to %v after the cluster starts serving.\n",
			r.LeasesExpireIn.Round(time.Millisecond))
	}
	return text + fmt.Sprintf(`Locks granted or upgraded after the data was saved are not protected, and their holders may still be running.
The same applies to a lease that was later extended beyond both its longest previous TTL and %v (--keep-leases).
Unless your resources check fencing tokens, stop those applications before you start the node, or wait until
the longest lease or session TTL has passed since the failure.
`, keepLeases)
}
