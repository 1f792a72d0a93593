package oracle

import (
	"cmp"
	"time"

	"lockstep/linearizability/history"
	"lockstep/linearizability/model"
)

// Time checks that deadlines fire neither early nor late, allowing for the run's clock drift. A
// session must last a full TTL after its last acknowledged heartbeat was sent, and must expire once
// leaders have seen no heartbeats for long enough. Holds, waits and lock delays must expire when log
// time reaches their deadline. Log time must not run faster than true time.
var Time = Oracle{history.OracleDeadlines, "No session, hold, wait or lock delay expires early, " +
	"log time runs no faster than the fastest clock, " +
	"and deadlines fire even across leader changes.", checkTime}

// checkTime tracks deadlines through the log.
func checkTime(log *history.Log) Assessment {
	t := times{
		rate: 1 + drift(log.Header()), alive: map[uint64]ackRecord{}, until: map[uint64]deadline{}, waits: map[uint64]deadline{},
		lockDelays: map[uint64]deadline{}, sent: map[request]time.Duration{}, places: map[uint64]deadline{},
	}
	d, s := newDelays(log, &t.Assessment), newSilences(log, &t.Assessment)
	d.limit = int(cmp.Or(log.Header().Limits.DeadlinesPerEntry, model.DefaultLimits().DeadlinesPerEntry))
	if moves := log.Header().Limits.WorkPerEntry; moves != 0 && moves < model.DefaultLimits().WorkPerEntry {
		d.limit = 1 // one deadline can use up an entry's budget, which the reference model checks
	}
	promised := newPromises()
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.HeartbeatAck:
			t.recordAck(l, e)
		case history.Request:
			r := request{e.Command.Session, e.Command.Sequence}
			if _, known := t.sent[r]; !known && r.sequence != 0 {
				t.sent[r] = l.At
			}
		case history.Entry:
			t.entry(l, e)
			d.entry(l, e)
			promised.entry(e)
		case history.Epoch:
			kept := promised.epoch(e)
			t.epoch(l, promised.ttls, kept)
			d.epoch(l.Seq, kept)
			s.epoch(l.Seq, promised.ttls)
		}
		s.line(l)
	}
	return t.Assessment
}

type times struct {
	Assessment
	// rate is the rate of the fastest clock.
	rate       float64
	alive      map[uint64]ackRecord
	until      map[uint64]deadline // grants by token
	waits      map[uint64]deadline // by waiter
	lockDelays map[uint64]deadline // by the ended grant's token
	places     map[uint64]deadline // queue position expiry for leases, by waiter
	sent       map[request]time.Duration
	// ahead is the best lower bound so far on the true time at which log time was 0. aheadSeq is the
	// entry that established it.
	ahead    time.Duration
	aheadSeq uint64
	aheadSet bool
	logTime  time.Duration
}

// queueRetention is how long a lease request stays queued without a retry.
const queueRetention = 10 * time.Second

type request struct{ session, sequence uint64 }

type ackRecord struct {
	seq     uint64
	sending time.Duration
	ttl     time.Duration
	expired uint64
	at      time.Duration
}

type deadline struct {
	seq uint64
	at  time.Duration
}

// true returns how much true time it takes for the fastest clock to advance by d.
func (t *times) true(d time.Duration) time.Duration { return time.Duration(float64(d) / t.rate) }

// recordAck records a heartbeat acknowledgment. The client may receive it after the session has already expired.
func (t *times) recordAck(l history.Line, e history.HeartbeatAck) {
	h := t.alive[e.Session]
	if h.expired != 0 {
		t.neverEarly(e.Session, ackRecord{l.Seq, e.SentAt, e.TTL, h.expired, h.at})
	}
	if e.SentAt+e.TTL >= h.sending+h.ttl {
		h.seq = l.Seq
		h.sending = e.SentAt
		h.ttl = e.TTL
	}
	t.alive[e.Session] = h
}

// neverEarly checks that a session expires no earlier than one TTL after its last acknowledged
// heartbeat was sent.
func (t *times) neverEarly(session uint64, h ackRecord) {
	if h.seq == 0 {
		return
	}
	t.checked()
	if h.at < h.sending+t.true(h.ttl) {
		t.broke([]uint64{h.seq, h.expired}, "session %d expires at %v, %v after an acknowledged heartbeat was sent, with a TTL of %v",
			session, h.at, h.at-h.sending, h.ttl)
	}
}

func (t *times) entry(l history.Line, e history.Entry) {
	t.noFasterThanTrue(l, e)
	for _, r := range e.Results {
		if r.Kind == history.ResultLeased && r.Waiter != 0 {
			t.places[r.Waiter] = deadline{l.Seq, r.Time + queueRetention}
		}
	}
	for _, c := range e.Changes {
		t.change(l, e, c)
	}
}

// noFasterThanTrue checks that log time advances no faster than the fastest clock. It relies on
// entries being timestamped after all of their commands were sent.
func (t *times) noFasterThanTrue(l history.Line, e history.Entry) {
	if e.Time == 0 {
		return // stamped in another term, so log time does not advance
	}
	t.checked()
	t.logTime = max(t.logTime, e.Time)
	zero := l.At - t.true(e.Time)
	if t.aheadSet && zero < t.ahead-time.Microsecond {
		t.broke([]uint64{t.aheadSeq, l.Seq},
			"log time %v at event %d is ahead of true time by %v: since event %d it has run faster than any clock",
			e.Time, l.Seq, t.ahead-zero, t.aheadSeq)
	}
	for _, c := range e.Commands {
		at, known := t.sent[request{c.Session, c.Sequence}]
		if !known || c.Sequence == 0 {
			continue
		}
		// Even for a retry, the first attempt is a valid lower bound on the arrival time.
		if z := at - t.true(e.Time); !t.aheadSet || z > t.ahead {
			t.ahead = z
			t.aheadSeq = l.Seq
			t.aheadSet = true
		}
	}
}

func (t *times) change(l history.Line, e history.Entry, c history.Change) {
	switch c.Kind { //nolint:exhaustive // in the other changes, Until is when a hold limit expires
	case history.ChangeSessionExpired:
		h := t.alive[c.Session]
		h.expired, h.at = l.Seq, l.At
		t.alive[c.Session] = h
		t.neverEarly(c.Session, h)
	case history.ChangeQueued:
		if c.ExpiresAt != 0 {
			t.waits[c.Waiter] = deadline{l.Seq, c.ExpiresAt}
		}
	case history.ChangeDelayStarted:
		t.lockDelays[c.Token] = deadline{l.Seq, c.ExpiresAt}
	case history.ChangeGrantEnded:
		if c.Reason == history.EndHoldExpired {
			t.due(l, e, "a hold on "+c.Path, t.until[c.Token])
		}
	case history.ChangeWaitEnded:
		if c.Reason == history.EndWaitTimedOut {
			t.due(l, e, "a wait for "+c.Path, t.waits[c.Waiter])
		}
		if c.Reason == history.EndAbandoned {
			t.due(l, e, "a lease's queue position on "+c.Path, t.places[c.Waiter])
		}
	case history.ChangeDelayEnded:
		t.due(l, e, "a lock delay on "+c.Path, t.lockDelays[c.Token])
	default:
		if c.ExpiresAt != 0 {
			t.until[c.Token] = deadline{l.Seq, c.ExpiresAt}
		} else if c.Kind == history.ChangeExtended { // the key's TTL was removed
			delete(t.until, c.Token)
		}
	}
}

// due checks that a deadline fires only when log time has reached it.
func (t *times) due(l history.Line, e history.Entry, what string, d deadline) {
	t.checked()
	if d.seq == 0 {
		t.broke([]uint64{l.Seq}, "%s expired, but had no deadline", what)
		return
	}
	if now := max(e.Time, t.logTime); now < d.at {
		t.broke([]uint64{d.seq, l.Seq}, "%s expired at log time %v, before its deadline %v", what, now, d.at)
	}
}
