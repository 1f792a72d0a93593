package oracle

import (
	"time"

	"lockstep/linearizability/history"
)

// conversionTracker maps a converted grant's current ID to the IDs that it had before.
type conversionTracker map[grantID][]grantID

// applyChange must be called for every change, in order. For a forced release, it returns all IDs of the
// grant, because a holder that has not heard of a conversion still uses an earlier token.
func (t conversionTracker) applyChange(c history.Change) (forceReleased []grantID) {
	id := grantID{c.Session, c.Owner, c.Token, c.Path}
	switch {
	case c.Kind == history.ChangeConverted:
		previous := grantID{c.Session, c.Owner, c.PreviousToken, c.Path}
		t[id] = append(t[previous], previous)
	case c.Kind == history.ChangeGrantEnded && c.Reason == history.EndBroken:
		return append(t[id], id)
	}
	return nil
}

// checkUseAfterForceRelease finds clients that rely on a force-released grant for more than one TTL. Even if the holder
// misses the notification, later heartbeats must not extend the grant. checkLeaseValidity covers leases.
func checkUseAfterForceRelease(log *history.Log, result *Assessment) {
	minClockRate := 1 - maxClockDrift(log.Header())
	ttls, forceReleases := map[uint64]time.Duration{}, map[grantID]recordedTime{}
	conversions := conversionTracker{}
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.HeartbeatAck:
			ttls[e.Session] = max(ttls[e.Session], e.TTL)
		case history.Entry:
			for _, c := range e.Changes {
				for _, id := range conversions.applyChange(c) {
					forceReleases[id] = recordedTime{l.Seq, l.At}
				}
			}
		case history.ValidityCheck:
			grant := grantID{e.Session, e.Owner, e.Token, e.Path}
			release, ok := forceReleases[grant]
			if !ok || !e.Held || ttls[e.Session] == 0 {
				continue
			}
			result.countCheck()
			if elapsed := l.At - release.at; time.Duration(float64(elapsed)*minClockRate) > ttls[e.Session] {
				result.reportViolation([]uint64{release.seq, l.Seq}, "%s: %s considers token %d valid %v after a forced release, with a TTL of %v",
					e.Path, e.Client, e.Token, elapsed, ttls[e.Session])
				delete(forceReleases, grant)
			}
		}
	}
}
