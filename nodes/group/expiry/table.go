package expiry

import (
	"container/heap"
	"time"

	"lockstep/engine"
	"lockstep/internal/testprobe"
)

// Instant is a monotonic clock reading, expressed as the time since an arbitrary origin.
type Instant = time.Duration

const (
	// If a session stops sending heartbeats, the leader records the elapsed time in the log every
	// TTL/silenceParts.
	silenceParts = 4
	// MinSilenceStep is the shortest period without heartbeats that is recorded in the log.
	MinSilenceStep = time.Second
	// The node is considered to have stalled if Advance is late by more than the shortest TTL divided by
	// stallParts.
	stallParts = 4
	// silencesPerSecond limits the rate of Unresponsive commands to keep them from flooding the log.
	// Delaying these commands is safe: at worst, a session lives longer after a leader change.
	silencesPerSecond = 5000
)

// State determines how a heartbeat is handled.
type State uint8

const (
	// Fine means that the heartbeat can be acknowledged once a quorum check started after its arrival succeeds.
	Fine State = 1
	// NeedsAlive means that the session was marked unresponsive. An Alive command must be applied before
	// the heartbeat can be acknowledged.
	NeedsAlive State = 2
	// Expiring means that the session is being expired and can no longer be renewed.
	Expiring State = 3
	// Unknown means that the table has no such session.
	Unknown State = 4
)

// Decision describes a command for the leader to propose.
type Decision struct {
	Session engine.SessionID
	// If Expire is set, the leader proposes ExpireSession. Otherwise it proposes an Unresponsive
	// command, which records that the session sent no heartbeat for the Observed duration.
	Expire   bool
	Observed time.Duration
}

// lease holds the expiry state for one session.
type lease struct {
	id  engine.SessionID
	ttl time.Duration
	// deadline is when the session expires unless another heartbeat is acknowledged.
	deadline Instant
	// counted is the time of the last acknowledged heartbeat or Unresponsive command. The next
	// Unresponsive command records the time elapsed since then.
	counted Instant
	// silent is set when Unresponsive is proposed and cleared when a later Alive is applied. silences
	// counts the Unresponsive proposals.
	silent   bool
	silences uint64
	// expiring is set before ExpireSession is proposed.
	expiring bool
	// postponed is the earliest time at which the rate limit allows an Unresponsive command for this session.
	postponed Instant
	// wake is when Advance checks the lease next. It may be too early, but never too late.
	wake Instant
	slot int
}

// Table holds the session deadlines for one leader term. It is not safe for concurrent use.
type Table struct {
	rows map[engine.SessionID]*lease
	due  wakeOrder
	// planned is the scheduled time of the next call to Advance. It is only valid if hasPlanned is set.
	planned    Instant
	hasPlanned bool
	// recorded counts the Unresponsive commands in the current one-second rate limit window. The second
	// field holds the start of the window.
	recorded int
	second   Instant
}

// Seed describes a session that already exists when a node becomes leader.
type Seed struct {
	Session engine.SessionID
	TTL     time.Duration
	// Silence is how long the session has gone without a heartbeat, as recorded in the log.
	Silence time.Duration
}

// New returns the expiry table for a node that has just become leader. Each session starts with its
// TTL minus the unresponsive time recorded in the log, so that dead sessions expire even if the leader
// keeps changing. Every heartbeat acknowledged by an earlier leader must have arrived before now.
func New(now Instant, seeds []Seed) *Table {
	t := &Table{rows: make(map[engine.SessionID]*lease, len(seeds))}
	for _, s := range seeds {
		left := max(s.TTL-s.Silence, 0)
		t.add(&lease{id: s.Session, ttl: s.TTL, deadline: now + left, counted: now, silent: s.Silence > 0})
	}
	return t
}

// Opened adds a newly opened session and sets its deadline to now+ttl.
func (t *Table) Opened(id engine.SessionID, ttl time.Duration, now Instant) {
	if old := t.rows[id]; old != nil {
		t.remove(old)
	}
	t.add(&lease{id: id, ttl: ttl, deadline: now + ttl, counted: now})
}

// Gone removes a session that has expired or been closed.
func (t *Table) Gone(id engine.SessionID) {
	if row := t.rows[id]; row != nil {
		t.remove(row)
	}
}

// Arrived returns the session's state, which determines how to handle an incoming heartbeat.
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

// Acknowledge extends a session's deadline after its heartbeat has passed a quorum check. receipt is
// the heartbeat's arrival time. The caller may acknowledge the heartbeat only if the result is Fine,
// because the session may have been marked unresponsive or started to expire during the check.
func (t *Table) Acknowledge(id engine.SessionID, receipt Instant) State {
	state := t.Arrived(id)
	if state == Fine {
		t.rows[id].recordHeartbeat(receipt)
	}
	return state
}

// Silences returns the number of Unresponsive commands proposed for a session. Read it when proposing
// an Alive command, and pass it to Table.Alive.
func (t *Table) Silences(id engine.SessionID) uint64 {
	if row := t.rows[id]; row != nil {
		return row.silences
	}
	return 0
}

// Alive records that an Alive command was applied. receipt is the heartbeat's arrival time, and silences is the
// value of Silences when the command was proposed. The caller must only acknowledge the heartbeat if the result
// is Fine. Otherwise the log may contain a later Unresponsive, which the next leader would deduct from the TTL.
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
	row.recordHeartbeat(receipt)
	return Fine
}

// recordHeartbeat extends the deadline. It never moves a deadline back, because heartbeats may be confirmed
// out of order.
func (row *lease) recordHeartbeat(receipt Instant) {
	row.deadline = max(row.deadline, receipt+row.ttl)
	row.counted = max(row.counted, receipt)
}

// Heard returns the time since the session's last acknowledged heartbeat, or 0 if the session is unknown.
func (t *Table) Heard(id engine.SessionID, now Instant) time.Duration {
	row := t.rows[id]
	if row == nil {
		return 0
	}
	return max(now-(row.deadline-row.ttl), 1)
}

// Advance returns the commands that are due at now, oldest first. The caller must propose them. After the call,
// sessions marked silent need an Alive command to be renewed, and expiring sessions cannot be renewed.
func (t *Table) Advance(now Instant) []Decision {
	t.forgiveOwnStall(now)
	var decisions []Decision
	for len(t.due) > 0 && t.due[0].wake <= now {
		row := t.due[0]
		switch {
		case row.expiring:
			// The session is already expiring. It remains in the table so that its heartbeats can be rejected.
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

// mayRecord reports whether the rate limit allows another Unresponsive command, and counts the command if so.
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

// Late returns how far behind schedule the next call to Advance is.
func (t *Table) Late(now Instant) time.Duration {
	if !t.hasPlanned {
		return 0
	}
	return max(now-t.planned, 0)
}

// forgiveOwnStall extends all deadlines by the duration of a local stall, since the node could not
// receive heartbeats during that time.
func (t *Table) forgiveOwnStall(now Instant) {
	late := t.Late(now)
	t.hasPlanned = false
	if late <= engine.MinTTL/stallParts || late <= t.smallestTTL()/stallParts {
		return
	}
	testprobe.Reached(testprobe.LeaseForgaveItsOwnStall)
	for _, row := range t.rows {
		// A session that was opened or renewed after the stall began only lost the time since then.
		lost := min(late, max(now-row.counted, 0))
		row.deadline += lost
		row.counted += lost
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

// AsPlanned reports whether the last result of Plan is still current.
func (t *Table) AsPlanned() bool {
	return t.hasPlanned && t.Next() == t.planned || !t.hasPlanned && t.Next() == Never
}

// Sessions returns the number of sessions in the table.
func (t *Table) Sessions() int { return len(t.rows) }

// step returns the interval between Unresponsive commands for a session that sends no heartbeats.
func (row *lease) step() time.Duration { return max(row.ttl/silenceParts, MinSilenceStep) }

// Never is later than all other instants.
const Never = Instant(1<<63 - 1)

func (row *lease) next() Instant {
	if row.expiring {
		return Never
	}
	return min(row.deadline, max(row.counted+row.step(), row.postponed))
}
