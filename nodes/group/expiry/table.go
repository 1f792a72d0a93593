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
	// TTL/unresponsiveReportsPerTTL.
	unresponsiveReportsPerTTL = 4
	// MinUnresponsiveReportInterval is the shortest period without heartbeats that is recorded in the log.
	MinUnresponsiveReportInterval = time.Second
	// The node is considered to have stalled if TakeDueCommands is late by more than the shortest TTL divided by
	// stallThresholdTTLDivisor.
	stallThresholdTTLDivisor = 4
	// maxUnresponsiveCommandRate limits the rate of Unresponsive commands to keep them from flooding the log.
	// Delaying these commands is safe: at worst, a session lives longer after a leader change.
	maxUnresponsiveCommandRate = 5000
)

// SessionState determines how a heartbeat is handled.
type SessionState uint8

const (
	// StateHealthy means that the heartbeat can be acknowledged once a quorum check started after
	// its arrival succeeds.
	StateHealthy SessionState = 1
	// StateMarkedUnresponsive means that the session was marked unresponsive. An Alive command must
	// be applied before the heartbeat can be acknowledged.
	StateMarkedUnresponsive SessionState = 2
	// StateExpiring means that the session is being expired and can no longer be renewed.
	StateExpiring SessionState = 3
	// StateUnknown means that the table has no such session.
	StateUnknown SessionState = 4
)

// DueCommand describes a command for the leader to propose.
type DueCommand struct {
	Session engine.SessionID
	// If ShouldExpire is set, the leader proposes ExpireSession. Otherwise it proposes an Unresponsive
	// command, which records that the session sent no heartbeat for UnresponsiveFor.
	ShouldExpire    bool
	UnresponsiveFor time.Duration
}

type sessionTimer struct {
	id  engine.SessionID
	ttl time.Duration
	// deadline is when the session expires unless another heartbeat is acknowledged.
	deadline Instant
	// lastHeartbeatOrReportAt is the time of the last acknowledged heartbeat or Unresponsive command. The next
	// Unresponsive command records the time elapsed since then.
	lastHeartbeatOrReportAt Instant
	// isUnresponsive is set when Unresponsive is proposed and cleared when a later Alive is applied.
	// unresponsiveCommandCount counts the Unresponsive proposals.
	isUnresponsive           bool
	unresponsiveCommandCount uint64
	// isExpiring is set before ExpireSession is proposed.
	isExpiring bool
	// rateLimitedUntil is the earliest time at which the rate limit allows an Unresponsive command
	// for this session.
	rateLimitedUntil Instant
	// wakeAt is when TakeDueCommands checks the session next. It may be too early, but never too late.
	wakeAt    Instant
	heapIndex int
}

// DeadlineTable holds the session deadlines for one leader term. It is not safe for concurrent use.
type DeadlineTable struct {
	timersBySession map[engine.SessionID]*sessionTimer
	wakeQueue       wakeHeap
	// scheduledWakeAt is the scheduled time of the next call to TakeDueCommands. It is only valid if
	// isWakeScheduled is set.
	scheduledWakeAt Instant
	isWakeScheduled bool
	// rateWindowCount counts the Unresponsive commands in the current one-second rate limit window.
	rateWindowCount int
	rateWindowStart Instant
}

// ExistingSession describes a session that already exists when a node becomes leader.
type ExistingSession struct {
	ID  engine.SessionID
	TTL time.Duration
	// UnresponsiveFor is how long the session has gone without a heartbeat, as recorded in the log.
	UnresponsiveFor time.Duration
}

// New returns the expiry table for a node that has just become leader. Each session starts with its
// TTL minus the unresponsive time recorded in the log, so that dead sessions expire even if the leader
// keeps changing. Every heartbeat acknowledged by an earlier leader must have arrived before now.
func New(now Instant, sessions []ExistingSession) *DeadlineTable {
	t := &DeadlineTable{timersBySession: make(map[engine.SessionID]*sessionTimer, len(sessions))}
	for _, s := range sessions {
		left := max(s.TTL-s.UnresponsiveFor, 0)
		t.addTimer(&sessionTimer{id: s.ID, ttl: s.TTL, deadline: now + left, lastHeartbeatOrReportAt: now, isUnresponsive: s.UnresponsiveFor > 0})
	}
	return t
}

// AddSession adds a newly opened session and sets its deadline to now+ttl.
func (t *DeadlineTable) AddSession(id engine.SessionID, ttl time.Duration, now Instant) {
	if old := t.timersBySession[id]; old != nil {
		t.removeTimer(old)
	}
	t.addTimer(&sessionTimer{id: id, ttl: ttl, deadline: now + ttl, lastHeartbeatOrReportAt: now})
}

// RemoveSession removes a session that has expired or been closed.
func (t *DeadlineTable) RemoveSession(id engine.SessionID) {
	if row := t.timersBySession[id]; row != nil {
		t.removeTimer(row)
	}
}

// SessionState returns the session's state, which determines how to handle an incoming heartbeat.
func (t *DeadlineTable) SessionState(id engine.SessionID) SessionState {
	row := t.timersBySession[id]
	switch {
	case row == nil:
		return StateUnknown
	case row.isExpiring:
		testprobe.Reached(testprobe.ExpiryHeartbeatForExpiringSession)
		return StateExpiring
	case row.isUnresponsive:
		return StateMarkedUnresponsive
	default:
		return StateHealthy
	}
}

// AcknowledgeHeartbeat extends a session's deadline after its heartbeat has passed a quorum check. receivedAt is
// the heartbeat's arrival time. The caller may acknowledge the heartbeat only if the result is StateHealthy,
// because the session may have been marked unresponsive or started to expire during the check.
func (t *DeadlineTable) AcknowledgeHeartbeat(id engine.SessionID, receivedAt Instant) SessionState {
	state := t.SessionState(id)
	if state == StateHealthy {
		t.timersBySession[id].recordHeartbeat(receivedAt)
	}
	return state
}

// UnresponsiveCommandCount returns the number of Unresponsive commands proposed for a session. Read
// it when proposing an Alive command, and pass it to DeadlineTable.RecordAliveCommand.
func (t *DeadlineTable) UnresponsiveCommandCount(id engine.SessionID) uint64 {
	if row := t.timersBySession[id]; row != nil {
		return row.unresponsiveCommandCount
	}
	return 0
}

// RecordAliveCommand records that an Alive command was applied. unresponsiveCommandCount is the value of
// UnresponsiveCommandCount when the command was proposed. The caller must only acknowledge the heartbeat if
// the result is StateHealthy. Otherwise the log may contain a later Unresponsive, which the next leader
// would deduct from the TTL.
func (t *DeadlineTable) RecordAliveCommand(id engine.SessionID, unresponsiveCount uint64, receivedAt Instant) SessionState {
	row := t.timersBySession[id]
	switch {
	case row == nil:
		return StateUnknown
	case row.isExpiring:
		return StateExpiring
	case row.unresponsiveCommandCount != unresponsiveCount:
		testprobe.Reached(testprobe.ExpiryUnresponsiveAgainBeforeAlive)
		return StateMarkedUnresponsive
	}
	row.isUnresponsive = false
	row.recordHeartbeat(receivedAt)
	return StateHealthy
}

// recordHeartbeat extends the deadline. It never moves a deadline back, because heartbeats may be confirmed
// out of order.
func (t *sessionTimer) recordHeartbeat(receivedAt Instant) {
	t.deadline = max(t.deadline, receivedAt+t.ttl)
	t.lastHeartbeatOrReportAt = max(t.lastHeartbeatOrReportAt, receivedAt)
}

// SinceLastHeartbeat returns the time since the session's last acknowledged heartbeat, or 0 if the
// session is unknown.
func (t *DeadlineTable) SinceLastHeartbeat(id engine.SessionID, now Instant) time.Duration {
	row := t.timersBySession[id]
	if row == nil {
		return 0
	}
	return max(now-(row.deadline-row.ttl), 1)
}

// TakeDueCommands returns the commands that are due at now, oldest first. The caller must propose them. After the call,
// unresponsive sessions need an Alive command to be renewed, and expiring sessions cannot be renewed.
func (t *DeadlineTable) TakeDueCommands(now Instant) []DueCommand {
	t.compensateForLocalStall(now)
	var decisions []DueCommand
	for len(t.wakeQueue) > 0 && t.wakeQueue[0].wakeAt <= now {
		row := t.wakeQueue[0]
		switch {
		case row.isExpiring:
			// The session is already expiring. It remains in the table so that its heartbeats can be rejected.
		case row.deadline <= now:
			row.isExpiring = true
			decisions = append(decisions, DueCommand{Session: row.id, ShouldExpire: true})
		case now-row.lastHeartbeatOrReportAt >= row.unresponsiveReportInterval():
			if !t.allowUnresponsiveCommand(now) {
				row.rateLimitedUntil = t.rateWindowStart + time.Second
				break
			}
			if row.isUnresponsive && row.unresponsiveCommandCount == 0 {
				testprobe.Reached(testprobe.ExpiryUnresponsiveAcrossLeaders)
			}
			decisions = append(decisions, DueCommand{Session: row.id, UnresponsiveFor: now - row.lastHeartbeatOrReportAt})
			row.lastHeartbeatOrReportAt, row.isUnresponsive = now, true
			row.unresponsiveCommandCount++
		}
		t.rescheduleTimer(row)
	}
	return decisions
}

// allowUnresponsiveCommand reports whether the rate limit allows another Unresponsive command, and
// counts the command if so.
func (t *DeadlineTable) allowUnresponsiveCommand(now Instant) bool {
	if now-t.rateWindowStart >= time.Second {
		t.rateWindowCount, t.rateWindowStart = 0, now
	}
	if t.rateWindowCount == maxUnresponsiveCommandRate {
		return false
	}
	t.rateWindowCount++
	return true
}

// WakeDelay returns how far behind schedule the next call to TakeDueCommands is.
func (t *DeadlineTable) WakeDelay(now Instant) time.Duration {
	if !t.isWakeScheduled {
		return 0
	}
	return max(now-t.scheduledWakeAt, 0)
}

// compensateForLocalStall extends all deadlines by the duration of a local stall, since the node could not
// receive heartbeats during that time.
func (t *DeadlineTable) compensateForLocalStall(now Instant) {
	late := t.WakeDelay(now)
	t.isWakeScheduled = false
	if late <= engine.MinTTL/stallThresholdTTLDivisor || late <= t.smallestTTL()/stallThresholdTTLDivisor {
		return
	}
	testprobe.Reached(testprobe.ExpiryExtendedAfterLeaderStall)
	for _, row := range t.timersBySession {
		// A session that was opened or renewed after the stall began only lost the time since then.
		lost := min(late, max(now-row.lastHeartbeatOrReportAt, 0))
		row.deadline += lost
		row.lastHeartbeatOrReportAt += lost
	}
	for _, row := range t.wakeQueue {
		row.wakeAt = row.nextWakeTime()
	}
	heap.Init(&t.wakeQueue)
}

func (t *DeadlineTable) smallestTTL() time.Duration {
	smallest := engine.MaxTTL
	for _, row := range t.timersBySession {
		smallest = min(smallest, row.ttl)
	}
	return smallest
}

// ScheduleNextWake returns when to call TakeDueCommands next, or false if nothing is pending. It remembers the time to
// detect a late call.
func (t *DeadlineTable) ScheduleNextWake() (Instant, bool) {
	if len(t.wakeQueue) == 0 || t.wakeQueue[0].wakeAt == Never {
		t.isWakeScheduled = false
		return 0, false
	}
	t.scheduledWakeAt, t.isWakeScheduled = t.wakeQueue[0].wakeAt, true
	return t.scheduledWakeAt, true
}

// NextWakeTime is like ScheduleNextWake, but has no side effect. It returns Never if nothing is pending.
func (t *DeadlineTable) NextWakeTime() Instant {
	if len(t.wakeQueue) == 0 {
		return Never
	}
	return t.wakeQueue[0].wakeAt
}

// IsWakeTimeCurrent reports whether the last result of ScheduleNextWake is still current.
func (t *DeadlineTable) IsWakeTimeCurrent() bool {
	return t.isWakeScheduled && t.NextWakeTime() == t.scheduledWakeAt || !t.isWakeScheduled && t.NextWakeTime() == Never
}

// SessionCount returns the number of sessions in the table.
func (t *DeadlineTable) SessionCount() int { return len(t.timersBySession) }

// unresponsiveReportInterval returns the interval between Unresponsive commands for a session that sends no heartbeats.
func (t *sessionTimer) unresponsiveReportInterval() time.Duration {
	return max(t.ttl/unresponsiveReportsPerTTL, MinUnresponsiveReportInterval)
}

// Never is later than all other instants.
const Never = Instant(1<<63 - 1)

func (t *sessionTimer) nextWakeTime() Instant {
	if t.isExpiring {
		return Never
	}
	return min(t.deadline, max(t.lastHeartbeatOrReportAt+t.unresponsiveReportInterval(), t.rateLimitedUntil))
}
