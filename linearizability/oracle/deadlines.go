package oracle

import (
	"cmp"
	"time"

	"lockstep/linearizability/history"
	"lockstep/linearizability/model"
)

// Deadlines checks that deadlines fire neither early nor late, allowing for the run's clock drift. A
// session must last a full TTL after its last acknowledged heartbeat was sent, and must expire once
// leaders have seen no heartbeats for long enough. Holds, waits and lock delays must expire when log
// time reaches their deadline. Log time must not run faster than true time.
var Deadlines = Oracle{history.OracleDeadlines, "No session, hold, wait or lock delay expires early, " +
	"log time runs no faster than the fastest clock, " +
	"and deadlines fire even across leader changes.", checkDeadlines}

func checkDeadlines(log *history.Log) Assessment {
	early := earlyExpiryChecker{
		maxClockRate: 1 + maxClockDrift(log.Header()), acksBySession: map[uint64]sessionHeartbeatAck{},
		holdDeadlines: map[uint64]recordedTime{}, waitDeadlines: map[uint64]recordedTime{},
		lockDelayDeadlines: map[uint64]recordedTime{}, firstSendTimes: map[sessionRequestKey]time.Duration{},
		queuedLeaseDeadlines: map[uint64]recordedTime{},
	}
	due, unresponsive := newDueDeadlineChecker(log, &early.Assessment), newLateExpiryChecker(log, &early.Assessment)
	due.maxFiredPerEntry = int(cmp.Or(log.Header().Limits.DeadlinesPerEntry, model.DefaultLimits().DeadlinesPerEntry))
	if workLimit := log.Header().Limits.WorkPerEntry; workLimit != 0 && workLimit < model.DefaultLimits().WorkPerEntry {
		due.maxFiredPerEntry = 1 // one deadline can use up an entry's budget, which the reference model checks
	}
	promises := newMaxValidityTracker()
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.HeartbeatAck:
			early.recordHeartbeatAck(l, e)
		case history.Request:
			key := sessionRequestKey{e.Command.Session, e.Command.Sequence}
			if _, known := early.firstSendTimes[key]; !known && key.sequence != 0 {
				early.firstSendTimes[key] = l.At
			}
		case history.Entry:
			early.checkEntry(l, e)
			due.checkEntry(l, e)
			promises.applyEntry(e)
		case history.Epoch:
			minDeadlines := promises.minDeadlinesAfterRestore(e)
			early.applyRestore(l, promises.sessionTTLs, minDeadlines)
			due.applyRestore(l.Seq, minDeadlines)
			unresponsive.applyRestore(l.Seq, promises.sessionTTLs)
		}
		unresponsive.handleEvent(l)
	}
	return early.Assessment
}

type earlyExpiryChecker struct {
	Assessment
	maxClockRate         float64
	acksBySession        map[uint64]sessionHeartbeatAck
	holdDeadlines        map[uint64]recordedTime // grants by token
	waitDeadlines        map[uint64]recordedTime // by waiter
	lockDelayDeadlines   map[uint64]recordedTime // by the ended grant's token
	queuedLeaseDeadlines map[uint64]recordedTime // queue position expiry for leases, by waiter
	firstSendTimes       map[sessionRequestKey]time.Duration
	// logClockStart is the best lower bound so far on the true time at which log time was 0. logClockStartSeq
	// is the entry that established it.
	logClockStart    time.Duration
	logClockStartSeq uint64
	hasLogClockStart bool
	logTime          time.Duration
}

const queuedLeaseTimeout = 10 * time.Second

type sessionRequestKey struct{ session, sequence uint64 }

type sessionHeartbeatAck struct {
	seq       uint64
	sentAt    time.Duration
	ttl       time.Duration
	expirySeq uint64
	expiredAt time.Duration
}

// recordedTime is a deadline or timestamp and the sequence number of the event that set it.
type recordedTime struct {
	seq uint64
	at  time.Duration
}

// minTrueDuration returns how much true time it takes for the fastest clock to advance by d.
func (ec *earlyExpiryChecker) minTrueDuration(d time.Duration) time.Duration {
	return time.Duration(float64(d) / ec.maxClockRate)
}

// recordHeartbeatAck records a heartbeat acknowledgment. The client may receive it after the session has already expired.
func (ec *earlyExpiryChecker) recordHeartbeatAck(l history.Line, e history.HeartbeatAck) {
	ack := ec.acksBySession[e.Session]
	if ack.expirySeq != 0 {
		ec.checkSessionExpiry(e.Session, sessionHeartbeatAck{l.Seq, e.SentAt, e.TTL, ack.expirySeq, ack.expiredAt})
	}
	if e.SentAt+e.TTL >= ack.sentAt+ack.ttl {
		ack.seq = l.Seq
		ack.sentAt = e.SentAt
		ack.ttl = e.TTL
	}
	ec.acksBySession[e.Session] = ack
}

// checkSessionExpiry checks that a session expires no earlier than one TTL after its last acknowledged
// heartbeat was sent.
func (ec *earlyExpiryChecker) checkSessionExpiry(session uint64, ack sessionHeartbeatAck) {
	if ack.seq == 0 {
		return
	}
	ec.countCheck()
	if ack.expiredAt < ack.sentAt+ec.minTrueDuration(ack.ttl) {
		ec.reportViolation([]uint64{ack.seq, ack.expirySeq},
			"session %d expires at %v, %v after an acknowledged heartbeat was sent, with a TTL of %v",
			session, ack.expiredAt, ack.expiredAt-ack.sentAt, ack.ttl)
	}
}

func (ec *earlyExpiryChecker) checkEntry(l history.Line, e history.Entry) {
	ec.checkLogTimeRate(l, e)
	for _, r := range e.Results {
		if r.Kind == history.ResultLeased && r.Waiter != 0 {
			ec.queuedLeaseDeadlines[r.Waiter] = recordedTime{l.Seq, r.Time + queuedLeaseTimeout}
		}
	}
	for _, c := range e.Changes {
		ec.checkChange(l, e, c)
	}
}

// checkLogTimeRate checks that log time advances no faster than the fastest clock. It relies on
// entries being timestamped after all of their commands were sent.
func (ec *earlyExpiryChecker) checkLogTimeRate(l history.Line, e history.Entry) {
	if e.Time == 0 {
		return // stamped in another term, so log time does not advance
	}
	ec.countCheck()
	ec.logTime = max(ec.logTime, e.Time)
	latestOrigin := l.At - ec.minTrueDuration(e.Time)
	if ec.hasLogClockStart && latestOrigin < ec.logClockStart-time.Microsecond {
		ec.reportViolation([]uint64{ec.logClockStartSeq, l.Seq},
			"log time %v at event %d is ahead of true time by %v: since event %d it has run faster than any clock",
			e.Time, l.Seq, ec.logClockStart-latestOrigin, ec.logClockStartSeq)
	}
	for _, c := range e.Commands {
		sentAt, known := ec.firstSendTimes[sessionRequestKey{c.Session, c.Sequence}]
		if !known || c.Sequence == 0 {
			continue
		}
		// Even for a retry, the first attempt is a valid lower bound on the arrival time.
		if earliestOrigin := sentAt - ec.minTrueDuration(e.Time); !ec.hasLogClockStart || earliestOrigin > ec.logClockStart {
			ec.logClockStart = earliestOrigin
			ec.logClockStartSeq = l.Seq
			ec.hasLogClockStart = true
		}
	}
}

func (ec *earlyExpiryChecker) checkChange(l history.Line, e history.Entry, c history.Change) {
	switch c.Kind { //nolint:exhaustive // in the other changes, ExpiresAt is when a hold limit expires
	case history.ChangeSessionExpired:
		ack := ec.acksBySession[c.Session]
		ack.expirySeq, ack.expiredAt = l.Seq, l.At
		ec.acksBySession[c.Session] = ack
		ec.checkSessionExpiry(c.Session, ack)
	case history.ChangeQueued:
		if c.ExpiresAt != 0 {
			ec.waitDeadlines[c.Waiter] = recordedTime{l.Seq, c.ExpiresAt}
		}
	case history.ChangeDelayStarted:
		ec.lockDelayDeadlines[c.Token] = recordedTime{l.Seq, c.ExpiresAt}
	case history.ChangeGrantEnded:
		if c.Reason == history.EndHoldExpired {
			ec.checkDeadlineReached(l, e, "a hold on "+c.Path, ec.holdDeadlines[c.Token])
		}
	case history.ChangeWaitEnded:
		if c.Reason == history.EndWaitTimedOut {
			ec.checkDeadlineReached(l, e, "a wait for "+c.Path, ec.waitDeadlines[c.Waiter])
		}
		if c.Reason == history.EndAbandoned {
			ec.checkDeadlineReached(l, e, "a lease's queue position on "+c.Path, ec.queuedLeaseDeadlines[c.Waiter])
		}
	case history.ChangeDelayEnded:
		ec.checkDeadlineReached(l, e, "a lock delay on "+c.Path, ec.lockDelayDeadlines[c.Token])
	default:
		if c.ExpiresAt != 0 {
			ec.holdDeadlines[c.Token] = recordedTime{l.Seq, c.ExpiresAt}
		} else if c.Kind == history.ChangeExtended { // the key's TTL was removed
			delete(ec.holdDeadlines, c.Token)
		}
	}
}

func (ec *earlyExpiryChecker) checkDeadlineReached(l history.Line, e history.Entry, description string, deadline recordedTime) {
	ec.countCheck()
	if deadline.seq == 0 {
		ec.reportViolation([]uint64{l.Seq}, "%s expired, but had no deadline", description)
		return
	}
	if now := max(e.Time, ec.logTime); now < deadline.at {
		ec.reportViolation([]uint64{deadline.seq, l.Seq}, "%s expired at log time %v, before its deadline %v", description, now, deadline.at)
	}
}
