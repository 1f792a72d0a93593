package oracle

import (
	"time"

	"lockstep/linearizability/history"
)

// checkUseAfterForceRelease finds clients that rely on a force-released grant for more than one TTL. Even if the holder
// misses the notification, later heartbeats must not extend the grant. checkLeaseValidity covers leases.
func checkUseAfterForceRelease(log *history.Log, v *Assessment) {
	slowest := 1 - drift(log.Header())
	ttls, breaks := map[uint64]time.Duration{}, map[grantID]deadline{}
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.HeartbeatAck:
			ttls[e.Session] = max(ttls[e.Session], e.TTL)
		case history.Entry:
			for _, c := range e.Changes {
				if c.Kind == history.ChangeGrantEnded && c.Reason == history.EndBroken {
					breaks[grantID{c.Session, c.Owner, c.Token, c.Path}] = deadline{l.Seq, l.At}
				}
			}
		case history.ValidityCheck:
			grant := grantID{e.Session, e.Owner, e.Token, e.Path}
			broken, is := breaks[grant]
			if !is || !e.Held || ttls[e.Session] == 0 {
				continue
			}
			v.checked()
			if since := l.At - broken.at; time.Duration(float64(since)*slowest) > ttls[e.Session] {
				v.broke([]uint64{broken.seq, l.Seq}, "%s: %s considers token %d valid %v after a forced release, with a TTL of %v",
					e.Path, e.Client, e.Token, since, ttls[e.Session])
				delete(breaks, grant)
			}
		}
	}
}
