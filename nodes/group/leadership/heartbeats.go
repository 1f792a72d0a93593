package leadership

import (
	"time"

	"lockstep/engine"
	"lockstep/internal/testprobe"
	"lockstep/nodes/group/expiry"
)

// HeartbeatDone receives the result of one heartbeat: the state Fine, Expiring or Unknown, NeedsAlive if the client has to
// repeat it, or an error if the outcome is unknown. It is called once.
type HeartbeatDone func(state expiry.State, err error)

// Heartbeat handles heartbeats that arrived together. It calls done[i] once, with the result for
// ids[i].
func (t *Leadership) Heartbeat(ids []engine.SessionID, done []HeartbeatDone) {
	receipt, states := t.instant(), t.arrived(ids)
	var rest []int
	for i, state := range states {
		if state == expiry.NeedsAlive {
			t.revive(ids[i], receipt, done[i])
			continue
		}
		rest = append(rest, i)
	}
	if len(rest) == 0 {
		return
	}
	// All share one place in the queue for quorum checks, because others need it, too. A negative state needs the check
	// as well: it proves that this node is still leader.
	t.Confirm(false, func(_ uint64, err error) {
		for _, i := range rest {
			switch {
			case err != nil:
				done[i](0, err)
			case states[i] == expiry.Fine:
				t.acknowledge(ids[i], receipt, done[i])
			default:
				done[i](states[i], nil)
			}
		}
	})
}

func (t *Leadership) arrived(ids []engine.SessionID) []expiry.State {
	t.mu.Lock()
	defer t.mu.Unlock()
	states := make([]expiry.State, len(ids))
	for i, id := range ids {
		states[i] = t.expiries.Arrived(id)
	}
	return states
}

// acknowledge acknowledges a heartbeat. It must follow a quorum check that began after receipt.
func (t *Leadership) acknowledge(id engine.SessionID, receipt expiry.Instant, done HeartbeatDone) {
	t.mu.Lock()
	state := t.expiries.Acknowledge(id, receipt)
	t.tookSince(receipt)
	t.mu.Unlock()
	if state == expiry.NeedsAlive {
		testprobe.Reached(testprobe.LeadershipSilentDuringARound)
		t.revive(id, receipt, done)
		return
	}
	done(state, nil)
}

// tookSince records how long a heartbeat that arrived at receipt has waited. The caller holds mu.
func (t *Leadership) tookSince(receipt expiry.Instant) {
	if o := t.tracker.deps.Observer; o != nil {
		o.Heartbeat(t.instant() - receipt)
	}
}

// revive handles a heartbeat of a session that the log records as silent, or soon will. It
// acknowledges the heartbeat only after the log records the session as alive.
func (t *Leadership) revive(id engine.SessionID, receipt expiry.Instant, done HeartbeatDone) {
	t.mu.Lock()
	if t.reviving[id] == maxRevivals {
		t.mu.Unlock()
		done(expiry.NeedsAlive, nil)
		return
	}
	again := &revival{leadership: t, id: id, silences: t.expiries.Silences(id), receipt: receipt, done: done}
	err := t.SubmitOwn(&engine.Alive{Term: t.term, Session: id}, again)
	if err == nil {
		t.reviving[id]++
	}
	t.mu.Unlock()
	if err != nil {
		done(0, err)
	}
}

// maxRevivals is how many Alives of one session may be on their way into the log, whose queue is not bounded for them.
const maxRevivals = 4

// revived counts an Alive that is decided. The caller holds mu.
func (t *Leadership) revived(id engine.SessionID) {
	t.reviving[id]--
	if t.reviving[id] == 0 {
		delete(t.reviving, id)
	}
}

// revival waits for an Alive to be applied.
type revival struct {
	leadership *Leadership
	id         engine.SessionID
	// silences is the number of the last Unresponsive of this leadership that the Alive undoes.
	silences uint64
	receipt  expiry.Instant
	done     HeartbeatDone
}

// Decided implements propose.Completion. It needs no quorum check: the entry was committed in this
// term, otherwise the command would have been rejected.
func (r *revival) Decided(result engine.Result) {
	state := expiry.Expiring
	r.leadership.mu.Lock()
	r.leadership.revived(r.id)
	if _, rejected := result.(*engine.Rejected); !rejected {
		state = r.leadership.expiries.Alive(r.id, r.silences, r.receipt)
		r.leadership.tookSince(r.receipt)
	}
	r.leadership.mu.Unlock()
	if !r.leadership.Valid() {
		r.done(0, ErrOver)
		return
	}
	r.done(state, nil)
}

// Failed implements propose.Completion.
func (r *revival) Failed(err error) {
	r.leadership.mu.Lock()
	r.leadership.revived(r.id)
	r.leadership.mu.Unlock()
	r.done(0, err)
}

// Heard returns how long ago the last acknowledged heartbeat of a session arrived, or 0 if that is unknown.
func (t *Leadership) Heard(id engine.SessionID) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.expiries.Heard(id, t.instant())
}
