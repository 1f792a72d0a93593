package leadership

import (
	"time"

	"lockstep/engine"
	"lockstep/internal/testprobe"
	"lockstep/nodes/group/expiry"
)

// HeartbeatCallback is called exactly once with the result of a heartbeat. The state
// StateMarkedUnresponsive means that the client must retry. An error means that the outcome is
// unknown.
type HeartbeatCallback func(state expiry.SessionState, err error)

// HandleHeartbeats handles heartbeats that arrived together. It calls done[i] once, with the result for
// ids[i].
func (l *Leadership) HandleHeartbeats(ids []engine.SessionID, done []HeartbeatCallback) {
	receivedAt, states := l.timeAsLeader(), l.sessionStates(ids)
	var rest []int
	for i, state := range states {
		if state == expiry.StateMarkedUnresponsive {
			l.proposeAliveCommand(ids[i], receivedAt, done[i])
			continue
		}
		rest = append(rest, i)
	}
	if len(rest) == 0 {
		return
	}
	// Use a single quorum check for the batch to save queue space. Rejections need the check too,
	// because only the current leader may report that a session is gone.
	l.ConfirmLeadership(false, func(_ uint64, err error) {
		for _, i := range rest {
			switch {
			case err != nil:
				done[i](0, err)
			case states[i] == expiry.StateHealthy:
				l.acknowledgeHeartbeat(ids[i], receivedAt, done[i])
			default:
				done[i](states[i], nil)
			}
		}
	})
}

func (l *Leadership) sessionStates(ids []engine.SessionID) []expiry.SessionState {
	l.mu.Lock()
	defer l.mu.Unlock()
	states := make([]expiry.SessionState, len(ids))
	for i, id := range ids {
		states[i] = l.expiryTable.SessionState(id)
	}
	return states
}

// acknowledgeHeartbeat extends the session's deadline and completes the heartbeat. It must only be called after
// a successful quorum check that started after the heartbeat arrived.
func (l *Leadership) acknowledgeHeartbeat(id engine.SessionID, receivedAt expiry.Instant, done HeartbeatCallback) {
	l.mu.Lock()
	state := l.expiryTable.AcknowledgeHeartbeat(id, receivedAt)
	l.observeHeartbeatLatency(receivedAt)
	l.mu.Unlock()
	if state == expiry.StateMarkedUnresponsive {
		testprobe.Reached(testprobe.LeadershipUnresponsiveDuringQuorumCheck)
		l.proposeAliveCommand(id, receivedAt, done)
		return
	}
	done(state, nil)
}

// observeHeartbeatLatency reports a heartbeat's latency, given its arrival time. The caller must hold mu.
func (l *Leadership) observeHeartbeatLatency(receivedAt expiry.Instant) {
	if o := l.tracker.deps.Observer; o != nil {
		o.ObserveHeartbeat(l.timeAsLeader() - receivedAt)
	}
}

// proposeAliveCommand handles a heartbeat for a session that has been marked unresponsive. It proposes an Alive
// command and acknowledges the heartbeat once that is applied.
func (l *Leadership) proposeAliveCommand(id engine.SessionID, receivedAt expiry.Instant, done HeartbeatCallback) {
	l.mu.Lock()
	if l.pendingAliveCommands[id] == maxPendingAliveCommands {
		l.mu.Unlock()
		done(expiry.StateMarkedUnresponsive, nil)
		return
	}
	completion := &aliveCommandCompletion{
		leadership: l, sessionID: id, unresponsiveCommandCount: l.expiryTable.UnresponsiveCommandCount(id), receivedAt: receivedAt, onDone: done,
	}
	err := l.SubmitInternal(&engine.Alive{Term: l.term, Session: id}, completion)
	if err == nil {
		l.pendingAliveCommands[id]++
	}
	l.mu.Unlock()
	if err != nil {
		done(0, err)
	}
}

// maxPendingAliveCommands limits the number of pending Alive commands per session, because the internal command
// queue is unbounded.
const maxPendingAliveCommands = 4

// finishAliveCommand must be called with mu held.
func (l *Leadership) finishAliveCommand(id engine.SessionID) {
	l.pendingAliveCommands[id]--
	if l.pendingAliveCommands[id] == 0 {
		delete(l.pendingAliveCommands, id)
	}
}

type aliveCommandCompletion struct {
	leadership *Leadership
	sessionID  engine.SessionID
	// unresponsiveCommandCount is the number of Unresponsive commands proposed for the session
	// before this Alive command.
	unresponsiveCommandCount uint64
	receivedAt               expiry.Instant
	onDone                   HeartbeatCallback
}

// OnResult implements propose.Completion. No quorum check is needed, because the command is only
// accepted if it was committed in this term.
func (c *aliveCommandCompletion) OnResult(result engine.Result) {
	state := expiry.StateExpiring
	c.leadership.mu.Lock()
	c.leadership.finishAliveCommand(c.sessionID)
	if _, rejected := result.(*engine.Rejected); !rejected {
		state = c.leadership.expiryTable.RecordAliveCommand(c.sessionID, c.unresponsiveCommandCount, c.receivedAt)
		c.leadership.observeHeartbeatLatency(c.receivedAt)
	}
	c.leadership.mu.Unlock()
	if !c.leadership.IsStillLeader() {
		c.onDone(0, ErrLeadershipLost)
		return
	}
	c.onDone(state, nil)
}

// OnFailure implements propose.Completion.
func (c *aliveCommandCompletion) OnFailure(err error) {
	c.leadership.mu.Lock()
	c.leadership.finishAliveCommand(c.sessionID)
	c.leadership.mu.Unlock()
	c.onDone(0, err)
}

// SinceLastHeartbeat returns the time since the session's last acknowledged heartbeat, or 0 if the
// session is unknown.
func (l *Leadership) SinceLastHeartbeat(id engine.SessionID) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.expiryTable.SinceLastHeartbeat(id, l.timeAsLeader())
}
