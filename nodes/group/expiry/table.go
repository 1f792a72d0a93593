package expiry

import (
	"container/heap"
	"time"

	"lockstep/engine"
	"lockstep/internal/testprobe"
)

// Instant is a reading of the node's monotonic clock, as the time since some fixed moment.
type Instant = time.Duration

const (
	// silenceParts: silence is recorded each time this fraction of the TTL has passed.
	silenceParts = 4
	// MinSilenceStep is the shortest silence that is recorded.
	MinSilenceStep = time.Second
	// stallParts: if Advance is called later than planned by more than this fraction of the
	// shortest TTL, the node itself was stalled.
	stallParts = 4
	// silencesPerSecond is how many silences are recorded in a second, because each of them is a command in the log, and so is
	// the end of each. A session whose silence is recorded late can only live longer, if the leader changes.
	silencesPerSecond = 5000
)

// State says how to treat a heartbeat.
type State uint8

const (
	// Fine means that the heartbeat may be acknowledged after the success of a quorum check that
	// began after it arrived.
	Fine State = 1
	// NeedsAlive means that the heartbeat may be acknowledged after an Alive has been applied.
	NeedsAlive State = 2
	// Expiring means that the session's expiry has been decided. Heartbeats no longer count.
	Expiring State = 3
	// Unknown means that the table has no such session.
	Unknown State = 4
)

// Decision is a command that the table asks the leader to propose.
type Decision struct {
	Session engine.SessionID
	// Expire asks for an ExpireSession. Otherwise the leader proposes an Unresponsive that records
	// Observed.
	Expire   bool
	Observed time.Duration
}

// lease is the table's record of one session.
type lease struct {
	id  engine.SessionID
	ttl time.Duration
	// deadline is when the session expires unless another heartbeat is acknowledged.
	deadline Instant
	// counted is the end of the time already accounted for, by recorded silence or an acknowledged
	// heartbeat.
	counted Instant
	// silent is set when an Unresponsive is proposed, and cleared when an Alive proposed after it is
	// applied. silences counts the proposed Silents.
	silent   bool
	silences uint64
	// expiring is set before ExpireSession is proposed.
	expiring bool
	// postponed is the time before which its silence is not recorded, because there are too many others.
	postponed Instant
	// wake is when Advance checks the lease next. It may be too early, but never too late.
	wake Instant
	slot int
}

// Table holds the session deadlines of one leadership. It is not safe for concurrent use.
type Table struct {
	rows map[engine.SessionID]*lease
	due  wakeOrder
	// planned is when Advance was due next. It is valid if hasPlanned is set.
	planned    Instant
	hasPlanned bool
	// recorded counts the silences that were recorded in the second that began at second.
	recorded int
	second   Instant
}

// Seed is a session that exists in the log when a leadership begins.
type Seed struct {
	Session engine.SessionID
	TTL     time.Duration
	// Silence is the silence recorded in the log.
	Silence time.Duration
}

// New returns the table of a leadership that begins at now. Each session gets its TTL minus the
// silence recorded so far, so that silent sessions expire even if the leader changes again and
// again. All heartbeats that earlier leaderships acknowledged arrived before now.
func New(now Instant, seeds []Seed) *Table {
	t := &Table{rows: make(map[engine.SessionID]*lease, len(seeds))}
	for _, s := range seeds {
		left := max(s.TTL-s.Silence, 0)
		t.add(&lease{id: s.Session, ttl: s.TTL, deadline: now + left, counted: now, silent: s.Silence > 0})
	}
	return t
}

// Opened adds a session that was opened at now, with its full TTL.
func (t *Table) Opened(id engine.SessionID, ttl time.Duration, now Instant) {
	if old := t.rows[id]; old != nil {
		t.remove(old)
	}
	t.add(&lease{id: id, ttl: ttl, deadline: now + ttl, counted: now})
}

// Gone removes a session that has expired or ended.
func (t *Table) Gone(id engine.SessionID) {
	if row := t.rows[id]; row != nil {
		t.remove(row)
	}
}

// Arrived returns what a heartbeat that arrives now needs before it can be acknowledged.
func (t *Table) Arrived(id engine.SessionID) State {
	row := t.rows[id]
	switch {
	case row == nil:
		return Unknown
	case row.expiring:
		testprobe.Reached(testprobe.ExpiryHeardOfTheExpiring)
		return Expiring
	case row.silent:
		return NeedsAlive
	default:
		return Fine
	}
}

// Acknowledge extends the deadline for a heartbeat that arrived at receipt and has passed a quorum
// check since. The caller may acknowledge the heartbeat only if the state is Fine, because the
// session may have become silent or started to expire meanwhile.
func (t *Table) Acknowledge(id engine.SessionID, receipt Instant) State {
	state := t.Arrived(id)
	if state == Fine {
		t.rows[id].heard(receipt)
	}
	return state
}

// Silences returns how many Silents have been proposed for a session. The caller reads it when it
// proposes an Alive.
func (t *Table) Silences(id engine.SessionID) uint64 {
	if row := t.rows[id]; row != nil {
		return row.silences
	}
	return 0
}

// Alive handles an applied Alive that was proposed for a heartbeat that arrived at receipt.
// silences is the result of Silences when the Alive was proposed. The caller may acknowledge the
// heartbeat only if the state is Fine. Otherwise the log may record more silence after the Alive,
// and a later leadership would count it against the session.
func (t *Table) Alive(id engine.SessionID, silences uint64, receipt Instant) State {
	row := t.rows[id]
	switch {
	case row == nil:
		return Unknown
	case row.expiring:
		return Expiring
	case row.silences != silences:
		testprobe.Reached(testprobe.ExpirySilentAgainBeforeAlive)
		return NeedsAlive
	}
	row.silent = false
	row.heard(receipt)
	return Fine
}

// heard extends the deadline. It never moves a deadline back, because heartbeats may be confirmed
// out of order.
func (row *lease) heard(receipt Instant) {
	row.deadline = max(row.deadline, receipt+row.ttl)
	row.counted = max(row.counted, receipt)
}

// Heard returns how long ago the last acknowledged heartbeat of a session arrived, or 0 if the table has no such session.
func (t *Table) Heard(id engine.SessionID, now Instant) time.Duration {
	row := t.rows[id]
	if row == nil {
		return 0
	}
	return max(now-(row.deadline-row.ttl), 1)
}

// Advance returns the commands to propose at now, in the order in which they became due. It assumes
// that the caller proposes them: from here on, heartbeats of sessions declared silent need an
// Alive, and those of expiring sessions no longer count.
func (t *Table) Advance(now Instant) []Decision {
	t.forgiveOwnStall(now)
	var decisions []Decision
	for len(t.due) > 0 && t.due[0].wake <= now {
		row := t.due[0]
		switch {
		case row.expiring:
			// The expiry is decided. The lease stays only to answer heartbeats.
		case row.deadline <= now:
			row.expiring = true
			decisions = append(decisions, Decision{Session: row.id, Expire: true})
		case now-row.counted >= row.step():
			if !t.mayRecord(now) {
				row.postponed = t.second + time.Second
				break
			}
			if row.silent && row.silences == 0 {
				testprobe.Reached(testprobe.LeaseSilenceOfTwoLeaderships)
			}
			decisions = append(decisions, Decision{Session: row.id, Observed: now - row.counted})
			row.counted, row.silent = now, true
			row.silences++
		}
		t.reschedule(row)
	}
	return decisions
}

// mayRecord counts another silence, or returns false if there are too many.
func (t *Table) mayRecord(now Instant) bool {
	if now-t.second >= time.Second {
		t.recorded, t.second = 0, now
	}
	if t.recorded == silencesPerSecond {
		return false
	}
	t.recorded++
	return true
}

// Late returns how far now is past the planned time of Advance.
func (t *Table) Late(now Instant) time.Duration {
	if !t.hasPlanned {
		return 0
	}
	return max(now-t.planned, 0)
}

// forgiveOwnStall extends all deadlines by the time for which this node was stalled, because it
// could not receive heartbeats meanwhile.
func (t *Table) forgiveOwnStall(now Instant) {
	late := t.Late(now)
	t.hasPlanned = false
	if late <= engine.MinTTL/stallParts || late <= t.smallestTTL()/stallParts {
		return
	}
	testprobe.Reached(testprobe.LeaseForgaveItsOwnStall)
	for _, row := range t.rows {
		row.deadline += late
		row.counted = min(row.counted+late, now)
	}
	for _, row := range t.due {
		row.wake = row.next()
	}
	heap.Init(&t.due)
}

func (t *Table) smallestTTL() time.Duration {
	smallest := engine.MaxTTL
	for _, row := range t.rows {
		smallest = min(smallest, row.ttl)
	}
	return smallest
}

// Plan returns when to call Advance next, or false if nothing is pending. It remembers the time to
// detect a late call.
func (t *Table) Plan() (Instant, bool) {
	if len(t.due) == 0 || t.due[0].wake == Never {
		t.hasPlanned = false
		return 0, false
	}
	t.planned, t.hasPlanned = t.due[0].wake, true
	return t.planned, true
}

// Next is like Plan, but has no side effect. It returns Never if nothing is pending.
func (t *Table) Next() Instant {
	if len(t.due) == 0 {
		return Never
	}
	return t.due[0].wake
}

// AsPlanned reports whether Plan would return the same again.
func (t *Table) AsPlanned() bool {
	return t.hasPlanned && t.Next() == t.planned || !t.hasPlanned && t.Next() == Never
}

// Sessions returns the number of sessions in the table.
func (t *Table) Sessions() int { return len(t.rows) }

// step returns how much silence is recorded at once.
func (row *lease) step() time.Duration { return max(row.ttl/silenceParts, MinSilenceStep) }

// Never is later than all other instants.
const Never = Instant(1<<63 - 1)

func (row *lease) next() Instant {
	if row.expiring {
		return Never
	}
	return min(row.deadline, max(row.counted+row.step(), row.postponed))
}
