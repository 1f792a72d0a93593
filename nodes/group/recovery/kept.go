package recovery

import (
	"fmt"
	"time"

	"lockstep/engine"
)

// Kept says for how long the locks of an earlier epoch stay locked, from when the new one begins to serve. Lock delays follow.
type Kept struct {
	// Sessions and Leases are the times until the last session and the last lease with an end are over, or 0 if there are none.
	Sessions time.Duration `json:"sessions_ns"`
	Leases   time.Duration `json:"leases_ns"`
}

func keptIn(v *engine.View) (kept Kept) {
	leases := map[engine.SessionID]bool{}
	for s := range v.Sessions(0) {
		if s.Lease {
			leases[s.ID] = true
		} else {
			kept.Sessions = max(kept.Sessions, s.TTL)
		}
	}
	for l := range v.Locks("/", "") {
		for _, g := range l.Holders {
			if leases[g.Session] && g.Until != 0 {
				kept.Leases = max(kept.Leases, g.Until.Sub(v.Time()))
			}
		}
	}
	return kept
}

// Explain tells an operator which old holders are protected, and which are not. It returns whole lines.
func (k Kept) Explain(keepLeases time.Duration) (text string) {
	if k.Sessions > 0 {
		text += fmt.Sprintf("Old sessions keep their locks until at most %v after the cluster begins to serve.\n", k.Sessions)
	}
	if k.Leases > 0 {
		text += fmt.Sprintf("Old leases and Redis keys with a TTL keep their locks until at most %v after the cluster begins to serve.\n",
			k.Leases.Round(time.Millisecond))
	}
	return text + fmt.Sprintf(`The saved data cannot know of locks that were granted or upgraded later, or of a lease that was later
extended by more than ever before and by more than %v (--keep-leases). Their holders may still act. Unless
your resources check fencing tokens, stop those programs before you start the node, or wait from the failure
for the longest TTL of any lease or session.
`, keepLeases)
}
