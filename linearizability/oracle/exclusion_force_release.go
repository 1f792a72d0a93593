package oracle

import (
	"time"

	"lockstep/linearizability/history"
)

// conversionTracker maps a converted grant's current ID to the IDs that it had before.
type conversionTracker map[grantID][]grantID

// applyChange must be called for every change, in order.
func (t conversionTracker) applyChange(c history.Change) {
	if c.Kind == history.ChangeConverted {
		previous := grantID{c.Session, c.Owner, c.PreviousToken, c.Path}
		t[grantID{c.Session, c.Owner, c.Token, c.Path}] = append(t[previous], previous)
	}
}

// allIDs returns every ID that the changed grant has had. A holder that has not heard of a
// conversion still uses an earlier token.
func (t conversionTracker) allIDs(c history.Change) []grantID {
	id := grantID{c.Session, c.Owner, c.Token, c.Path}
	return append([]grantID{id}, t[id]...)
}

// forceReleasedIDs is like allIDs, but returns nil unless the change is a forced release.
func (t conversionTracker) forceReleasedIDs(c history.Change) []grantID {
	if c.Kind != history.ChangeGrantEnded || c.Reason != history.EndBroken {
		return nil
	}
	return t.allIDs(c)
}

// checkUseAfterForceRelease finds clients that rely on a force-released grant for more than one TTL. Even if the holder
// misses the notification, later heartbeats must not extend the grant. checkLeaseValidity covers leases.
func checkUseAfterForceRelease(log *history.Log, result *Assessment) {
	minClockRate := 1 - maxClockDrift(log.Header())
	ttls, forceReleases := map[uint64]time.Duration{}, map[grantID]recordedTime{}
	conversions := conversionTracker{}
	checkUse := func(l history.Line, client string, grant grantID) {
		release, ok := forceReleases[grant]
		ttl := ttls[grant.Session]
		if !ok || ttl == 0 {
			return
		}
		result.countCheck()
		if elapsed := l.At - release.at; time.Duration(float64(elapsed)*minClockRate) > ttl {
			result.reportViolation([]uint64{release.seq, l.Seq}, "%s: %s considers token %d valid %v after a forced release, with a TTL of %v",
				grant.Path, client, grant.Token, elapsed, ttl)
			delete(forceReleases, grant)
		}
	}
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.HeartbeatAck:
			ttls[e.Session] = max(ttls[e.Session], e.TTL)
		case history.Entry:
			for _, c := range e.Changes {
				conversions.applyChange(c)
				for _, id := range conversions.forceReleasedIDs(c) {
					forceReleases[id] = recordedTime{l.Seq, l.At}
				}
			}
		case history.ValidityCheck:
			if e.Held {
				checkUse(l, e.Client, grantID{e.Session, e.Owner, e.Token, e.Path})
			}
		case history.ResourceWrite:
			if e.GrantValid {
				checkUse(l, e.Client, grantID{e.Session, e.Owner, e.Token, e.Path})
			}
		}
	}
}
