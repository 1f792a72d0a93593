package oracle

import (
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// validity is a period during which a client may use a session or grant. It starts when the client
// sends a request and is measured on the client's clocks.
type validity struct {
	// seq and known are the event number and true time at which the response arrived.
	seq   uint64
	known time.Duration
	sent  time.Duration
	// length is the duration of the validity period, as measured by the client's clocks.
	length time.Duration
	// unsure is set if the client may have missed a change to its grants, in which case it is not
	// required to use this period.
	unsure bool
}

// wall records a client's wall clock jumps.
type wall struct{ sets []wallSet }

// wallSet records the time of a wall clock jump and the clock's offset afterward.
type wallSet struct{ at, ahead time.Duration }

func (w *wall) set(at, by time.Duration) {
	ahead := by
	if n := len(w.sets); n > 0 {
		ahead += w.sets[n-1].ahead
	}
	w.sets = append(w.sets, wallSet{at, ahead})
}

// maxForwardJump returns the furthest that the clock has jumped forward since the given time. lag is
// the uncertainty of that time.
func (w *wall) maxForwardJump(since, lag time.Duration) time.Duration {
	var before, most time.Duration // the offset when the clock was read, and the maximum since then
	for _, s := range w.sets {
		switch {
		case s.at <= since-lag:
			before, most = s.ahead, s.ahead
		case s.at <= since+lag:
			before, most = min(before, s.ahead), max(most, s.ahead)
		default:
			most = max(most, s.ahead)
		}
	}
	return most - before
}

// left returns a lower bound on the remaining validity of v, as measured by the client at true time now.
func (k *validityTracker) left(client string, v validity, now time.Duration) time.Duration {
	passed := time.Duration(float64(now-v.sent) * k.rate)
	return v.length - passed - made(k.walls, client).maxForwardJump(v.sent, k.lag)
}

// keptSession is a session that a client must consider valid.
type keptSession struct {
	// had is set once the session has been returned to the application.
	had bool
	// session and grants contain the validity periods from the most recent acknowledgments.
	session, grants []validity
	// heard is the send time of the latest heartbeat whose acknowledgment showed that the client's
	// grants were up to date.
	heard time.Duration
	// lapsed is the last time that the grants may have been invalid.
	lapsed time.Duration
}

// surely returns the guaranteed remaining validity and the acknowledgment it is based on. It uses the
// shortest candidate, because the client may not have processed the latest acknowledgments yet.
func (k *validityTracker) surely(client string, all []validity, now time.Duration) (v validity, left time.Duration) {
	for _, one := range all {
		l := k.left(client, one, now)
		if one.known+k.lag <= now && !one.unsure || v.seq != 0 && l < left {
			v, left = one, l
		}
	}
	return v, left
}

// maxValidities is the number of recent acknowledgments to keep.
const maxValidities = 4

// acknowledged extends a session after a heartbeat. Grants are extended only if the client has
// received all changes to them.
func (k *validityTracker) acknowledged(l history.Line, e history.HeartbeatAck) {
	now := k.life(e.Session)
	if now.over {
		return // an outdated acknowledgement
	}
	t := clientSession{e.Client, e.Session}
	s := k.tenants[t]
	if s == nil {
		s = &keptSession{lapsed: l.At}
		k.tenants[t] = s
	}
	if _, left := k.surely(e.Client, s.grants, l.At); left <= k.lag {
		s.lapsed = l.At
	}
	v := validity{seq: l.Seq, known: l.At, sent: e.SentAt, length: max(e.TTL-e.Grace, now.minValidity)}
	s.session = extend(s.session, v)
	// A client can be behind after reconnecting even if nothing changed. It also reconnects when it
	// discovers a new leader.
	rebound := now.bound != 0 && now.bound+recoveryTime >= l.At
	v.unsure = e.GrantsOutdated && (now.changed+k.lag >= s.heard || rebound || !k.quiet.around(e.Client, l.At, recoveryTime))
	if !v.unsure {
		s.heard = e.SentAt
	}
	s.grants = extend(s.grants, v)
}

// extend appends v to a list of validity periods. If v uses a shorter TTL, the earlier periods are
// shortened to match.
func extend(all []validity, v validity) []validity {
	for i := range all {
		all[i].length = min(all[i].length, v.length)
	}
	if n := len(all); n > 0 && all[n-1].sent > v.sent {
		return all // superseded by a newer acknowledgment
	}
	all = append(all, v)
	return slices.Delete(all, 0, max(0, len(all)-maxValidities))
}

// recoveryTime is the time allowed for a healthy cluster to elect a leader and for clients to find it.
const recoveryTime = 5 * time.Second

// minHeartbeatValidity is the shortest validity period that leaves enough time for the next heartbeat
// on the slowest network.
const minHeartbeatValidity = time.Second

// sees checks that a client does not report its session as lost or in jeopardy without cause.
func (k *validityTracker) sees(l history.Line, e history.Session) {
	s := k.tenants[clientSession{e.Client, e.Session}]
	if s == nil || !s.had {
		return
	}
	switch e.State {
	case history.SessionExpired, history.SessionEnded:
		k.checked()
		k.broke([]uint64{l.Seq}, "%s considers session %d lost, although it is alive: %s", e.Client, e.Session, e.Cause)
	case history.SessionJeopardy:
		if e.IsNotification {
			return // this state may be outdated
		}
		k.checked()
		if v, left := k.surely(e.Client, s.session, l.At); left > k.lag {
			k.broke([]uint64{v.seq, l.Seq},
				"%s reports session %d in jeopardy at %v with %v of validity left (acknowledged heartbeat sent at %v, valid for %v)",
				e.Client, e.Session, l.At, left, v.sent, v.length)
		} else if long := 2*e.TTL + recoveryTime; e.TTL-e.Grace >= minHeartbeatValidity && k.quiet.around(e.Client, l.At, long) {
			k.broke([]uint64{l.Seq}, "%s reports session %d in jeopardy at %v after more than %v without faults: too few heartbeats",
				e.Client, e.Session, l.At, long)
		}
	case history.SessionAlive:
	}
}
