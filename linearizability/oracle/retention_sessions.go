package oracle

import (
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// validityPeriod is a period during which a client may use a session or grant. It starts when the client
// sends a request and is measured on the client's clocks.
type validityPeriod struct {
	// seq and receivedAt are the event number and true time at which the response arrived.
	seq        uint64
	receivedAt time.Duration
	sentAt     time.Duration
	// duration is measured by the client's clocks.
	duration time.Duration
	// clientMayIgnore is set if the client may have missed a change to its grants, in which case it is not
	// required to use this period.
	clientMayIgnore bool
}

type wallClock struct{ jumps []clockJump }

// clockJump records the time of a wall clock jump and the clock's offset afterward.
type clockJump struct{ at, offset time.Duration }

func (w *wallClock) recordJump(at, delta time.Duration) {
	offset := delta
	if n := len(w.jumps); n > 0 {
		offset += w.jumps[n-1].offset
	}
	w.jumps = append(w.jumps, clockJump{at, offset})
}

// maxForwardJump returns the furthest that the clock has jumped forward since the given time. lag is
// the uncertainty of that time.
func (w *wallClock) maxForwardJump(since, lag time.Duration) time.Duration {
	var baseOffset, maxOffset time.Duration // the offset when the clock was read, and the maximum since then
	for _, jump := range w.jumps {
		switch {
		case jump.at <= since-lag:
			baseOffset, maxOffset = jump.offset, jump.offset
		case jump.at <= since+lag:
			baseOffset, maxOffset = min(baseOffset, jump.offset), max(maxOffset, jump.offset)
		default:
			maxOffset = max(maxOffset, jump.offset)
		}
	}
	return maxOffset - baseOffset
}

// minValidityLeft returns a lower bound on what remains of period, as measured by the client at true
// time now.
func (rc *retentionChecker) minValidityLeft(client string, period validityPeriod, now time.Duration) time.Duration {
	elapsed := time.Duration(float64(now-period.sentAt) * rc.maxClockRate)
	return period.duration - elapsed - getOrCreate(rc.wallClocks, client).maxForwardJump(period.sentAt, rc.maxRecordingLag)
}

// retainedSession is a session that a client must consider valid.
type retainedSession struct {
	isReturnedToApp bool
	// sessionValidity and grantValidity contain the validity periods from the most recent acknowledgments.
	sessionValidity, grantValidity []validityPeriod
	// grantsUpToDateAt is the send time of the latest heartbeat whose acknowledgment showed that the client's
	// grants were up to date.
	grantsUpToDateAt      time.Duration
	lastPossiblyInvalidAt time.Duration
}

// guaranteedValidity returns the guaranteed remaining validity and the acknowledgment it is based on. It uses the
// shortest candidate, because the client may not have processed the latest acknowledgments yet.
func (rc *retentionChecker) guaranteedValidity(client string, periods []validityPeriod, now time.Duration) (basis validityPeriod,
	remaining time.Duration,
) {
	for _, period := range periods {
		periodRemaining := rc.minValidityLeft(client, period, now)
		if period.receivedAt+rc.maxRecordingLag <= now && !period.clientMayIgnore || basis.seq != 0 && periodRemaining < remaining {
			basis, remaining = period, periodRemaining
		}
	}
	return basis, remaining
}

const maxValidityPeriods = 4

// recordHeartbeatAck extends a session after a heartbeat. Grants are extended only if the client has
// received all changes to them.
func (rc *retentionChecker) recordHeartbeatAck(l history.Line, e history.HeartbeatAck) {
	server := rc.ensureServerSession(e.Session)
	if server.ended {
		return // an outdated acknowledgement
	}
	key := clientSessionKey{e.Client, e.Session}
	s := rc.clientSessions[key]
	if s == nil {
		s = &retainedSession{lastPossiblyInvalidAt: l.At}
		rc.clientSessions[key] = s
	}
	if _, remaining := rc.guaranteedValidity(e.Client, s.grantValidity, l.At); remaining <= rc.maxRecordingLag {
		s.lastPossiblyInvalidAt = l.At
	}
	period := validityPeriod{seq: l.Seq, receivedAt: l.At, sentAt: e.SentAt, duration: max(e.TTL-e.Grace, server.minValidity)}
	s.sessionValidity = appendValidityPeriod(s.sessionValidity, period)
	// A client can be behind after reconnecting even if nothing changed. It also reconnects when it
	// discovers a new leader.
	hasReconnected := server.bindRequestedAt != 0 && server.bindRequestedAt+maxFailoverTime >= l.At
	period.clientMayIgnore = e.GrantsOutdated && (server.grantsChangedAt+rc.maxRecordingLag >= s.grantsUpToDateAt ||
		hasReconnected || !rc.stability.wasStableFor(e.Client, l.At, maxFailoverTime))
	if !period.clientMayIgnore {
		s.grantsUpToDateAt = e.SentAt
	}
	s.grantValidity = appendValidityPeriod(s.grantValidity, period)
}

// appendValidityPeriod appends period to periods. If it uses a shorter TTL, the earlier periods are
// shortened to match.
func appendValidityPeriod(periods []validityPeriod, period validityPeriod) []validityPeriod {
	for i := range periods {
		periods[i].duration = min(periods[i].duration, period.duration)
	}
	if n := len(periods); n > 0 && periods[n-1].sentAt > period.sentAt {
		return periods // superseded by a newer acknowledgment
	}
	periods = append(periods, period)
	return slices.Delete(periods, 0, max(0, len(periods)-maxValidityPeriods))
}

// maxFailoverTime is the time allowed for a healthy cluster to elect a leader and for clients to find it.
const maxFailoverTime = 5 * time.Second

// minHeartbeatValidity is the shortest validity period that leaves enough time for the next heartbeat
// on the slowest network.
const minHeartbeatValidity = time.Second

// expectsHeartbeats reports whether no fault can explain a missing heartbeat, and returns how far back it looked.
func (rc *retentionChecker) expectsHeartbeats(client string, now, ttl, grace time.Duration) (window time.Duration, isExpected bool) {
	window = 2*ttl + maxFailoverTime
	return window, ttl-grace >= minHeartbeatValidity && rc.stability.wasStableFor(client, now, window)
}

// checkReportedSession checks that a client does not report its session as lost or in jeopardy without cause.
func (rc *retentionChecker) checkReportedSession(l history.Line, e history.Session) {
	key := clientSessionKey{e.Client, e.Session}
	s := rc.clientSessions[key]
	if s == nil || !s.isReturnedToApp && !rc.hasOpenBlock(key) {
		return
	}
	switch e.State {
	case history.SessionExpired, history.SessionEnded:
		rc.countCheck()
		rc.reportViolation([]uint64{l.Seq}, "%s considers session %d lost, although it is alive: %s", e.Client, e.Session, e.Cause)
	case history.SessionJeopardy:
		if e.IsNotification || !s.isReturnedToApp {
			return // this state may be outdated, or result from closing the session
		}
		rc.countCheck()
		if period, remaining := rc.guaranteedValidity(e.Client, s.sessionValidity, l.At); remaining > rc.maxRecordingLag {
			rc.reportViolation([]uint64{period.seq, l.Seq},
				"%s reports session %d in jeopardy at %v with %v of validity left (acknowledged heartbeat sent at %v, valid for %v)",
				e.Client, e.Session, l.At, remaining, period.sentAt, period.duration)
		} else if window, isExpected := rc.expectsHeartbeats(e.Client, l.At, e.TTL, e.Grace); isExpected {
			rc.reportViolation([]uint64{l.Seq}, "%s reports session %d in jeopardy at %v after more than %v without faults: too few heartbeats",
				e.Client, e.Session, l.At, window)
		}
	case history.SessionAlive:
	}
}
