package oracle

import (
	"time"

	"lockstep/linearizability/history"
)

// checkUseAfterForceRelease finds clients that rely on a force-released grant for more than one TTL. Even if the holder
// misses the notification, later heartbeats must not extend the grant. checkLeaseValidity covers leases.
func checkUseAfterForceRelease(log *history.Log, result *Assessment) {
	minClockRate := 1 - maxClockDrift(log.Header())
	ttls, forceReleases := map[uint64]time.Duration{}, map[grantID]recordedTime{}
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.HeartbeatAck:
			ttls[e.Session] = max(ttls[e.Session], e.TTL)
		case history.Entry:
			for _, c := range e.Changes {
				if c.Kind == history.ChangeGrantEnded && c.Reason == history.EndBroken {
					forceReleases[grantID{c.Session, c.Owner, c.Token, c.Path}] = recordedTime{l.Seq, l.At}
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
