package leadership

import (
	"time"

	"lockstep/engine"
	"lockstep/internal/testprobe"
	"lockstep/nodes/group/expiry"
)

// HeartbeatCallback is called exactly once with the result of a heartbeat. The state StateMarkedUnresponsive means that
// the client must retry. An error means that the outcome is unknown.
type HeartbeatCallback func(state expiry.SessionState, err error)

// HandleHeartbeats handles heartbeats that arrived together. It calls done[i] once, with the result for
// ids[i].
func (t *Leadership) HandleHeartbeats(ids []engine.SessionID, done []HeartbeatCallback) {
	receivedAt, states := t.timeAsLeader(), t.sessionStates(ids)
	var rest []int
	for i, state := range states {
		if state == expiry.StateMarkedUnresponsive {
			t.proposeAliveCommand(ids[i], receivedAt, done[i])
			continue
		}
		rest = append(rest, i)
	}
	if len(rest) == 0 {
		return
	}
	// Use a single quorum check for the batch to save queue space. Rejections need the check too,
	// because only the current leader may report that a session is gone.
	t.ConfirmWithQuorum(false, func(_ uint64, err error) {
		for _, i := range rest {
			switch {
			case err != nil:
				done[i](0, err)
			case states[i] == expiry.StateHealthy:
				t.acknowledgeHeartbeat(ids[i], receivedAt, done[i])
			default:
				done[i](states[i], nil)
			}
		}
	})
}

func (t *Leadership) sessionStates(ids []engine.SessionID) []expiry.SessionState {
	t.mu.Lock()
	defer t.mu.Unlock()
	states := make([]expiry.SessionState, len(ids))
	for i, id := range ids {
		states[i] = t.expiryTable.SessionState(id)
	}
	return states
}

// acknowledgeHeartbeat extends the session's deadline and completes the heartbeat. It must only be called after
// a successful quorum check that started after the heartbeat arrived.
func (t *Leadership) acknowledgeHeartbeat(id engine.SessionID, receivedAt expiry.Instant, done HeartbeatCallback) {
	t.mu.Lock()
	state := t.expiryTable.AcknowledgeHeartbeat(id, receivedAt)
	t.observeHeartbeatLatency(receivedAt)
	t.mu.Unlock()
	if state == expiry.StateMarkedUnresponsive {
		testprobe.Reached(testprobe.LeadershipUnresponsiveDuringQuorumCheck)
		t.proposeAliveCommand(id, receivedAt, done)
		return
	}
	done(state, nil)
}

// observeHeartbeatLatency reports a heartbeat's latency, given its arrival time. The caller must hold mu.
func (t *Leadership) observeHeartbeatLatency(receivedAt expiry.Instant) {
	if o := t.tracker.deps.Observer; o != nil {
		o.ObserveHeartbeat(t.timeAsLeader() - receivedAt)
	}
}

// proposeAliveCommand handles a heartbeat for a session that has been marked unresponsive. It proposes an Alive
// command and acknowledges the heartbeat once that is applied.
func (t *Leadership) proposeAliveCommand(id engine.SessionID, receivedAt expiry.Instant, done HeartbeatCallback) {
	t.mu.Lock()
	if t.pendingAliveCommands[id] == maxPendingAliveCommands {
		t.mu.Unlock()
		done(expiry.StateMarkedUnresponsive, nil)
		return
	}
	completion := &aliveCommandCompletion{leadership: t, sessionID: id, unresponsiveCommandCount: t.expiryTable.UnresponsiveCommandCount(id), receivedAt: receivedAt, onDone: done}
	err := t.SubmitInternal(&engine.Alive{Term: t.term, Session: id}, completion)
	if err == nil {
		t.pendingAliveCommands[id]++
	}
	t.mu.Unlock()
	if err != nil {
		done(0, err)
	}
}

// maxPendingAliveCommands limits the number of pending Alive commands per session, because the internal command
// queue is unbounded.
const maxPendingAliveCommands = 4

// finishAliveCommand must be called with mu held.
func (t *Leadership) finishAliveCommand(id engine.SessionID) {
	t.pendingAliveCommands[id]--
	if t.pendingAliveCommands[id] == 0 {
		delete(t.pendingAliveCommands, id)
	}
}

// aliveCommandCompletion completes a heartbeat once its Alive command has been applied.
type aliveCommandCompletion struct {
	leadership *Leadership
	sessionID  engine.SessionID
	// unresponsiveCommandCount is the number of Unresponsive commands proposed for the session before this Alive command.
	unresponsiveCommandCount uint64
	receivedAt               expiry.Instant
	onDone                   HeartbeatCallback
}

// OnResult implements propose.Completion. No quorum check is needed, because the command is only
// accepted if it was committed in this term.
func (r *aliveCommandCompletion) OnResult(result engine.Result) {
	state := expiry.StateExpiring
	r.leadership.mu.Lock()
	r.leadership.finishAliveCommand(r.sessionID)
	if _, rejected := result.(*engine.Rejected); !rejected {
		state = r.leadership.expiryTable.RecordAliveCommand(r.sessionID, r.unresponsiveCommandCount, r.receivedAt)
		r.leadership.observeHeartbeatLatency(r.receivedAt)
	}
	r.leadership.mu.Unlock()
	if !r.leadership.IsStillLeader() {
		r.onDone(0, ErrLeadershipLost)
		return
	}
	r.onDone(state, nil)
}

// OnFailure implements propose.Completion.
func (r *aliveCommandCompletion) OnFailure(err error) {
	r.leadership.mu.Lock()
	r.leadership.finishAliveCommand(r.sessionID)
	r.leadership.mu.Unlock()
	r.onDone(0, err)
}

// SinceLastHeartbeat returns the time since the session's last acknowledged heartbeat, or 0 if the session is unknown.
func (t *Leadership) SinceLastHeartbeat(id engine.SessionID) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.expiryTable.SinceLastHeartbeat(id, t.timeAsLeader())
}
