package serve

import (
	"context"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/fairshare"
	"lockstep/nodes/group/propose"
	"lockstep/nodes/protoconv"
)

// runAsync runs work concurrently with the caller's later requests. Meanwhile, the principal is charged for the whole frame, which
// may be padded with unknown fields. The request fails if that exceeds the principal's share.
func (q *request) runAsync(work func()) {
	if !q.acquireReadSlot() {
		q.Failed(propose.ErrFull)
		return
	}
	account := q.conn.account
	err := account.Check(fairshare.Reads)
	if err == nil {
		err = account.Take(fairshare.Frames, int64(q.length))
	}
	if err != nil {
		<-q.reads
		q.fail(exhausted(err))
		q.pause = pauseAfterRejection
		return
	}
	account.Add(fairshare.Reads, 1)
	go func() {
		defer func() {
			account.Add(fairshare.Frames, -int64(q.length))
			account.Add(fairshare.Reads, -1)
			<-q.reads
		}()
		work()
	}()
}

// acquireReadSlot waits until the caller may start another read. It returns false if the request is canceled. It never waits on a
// relayed stream, because its unread data would block the connection between the nodes.
func (q *request) acquireReadSlot() bool {
	select {
	case q.reads <- struct{}{}:
		return true
	default:
	}
	if q.conn.relay {
		return false
	}
	select {
	case q.reads <- struct{}{}:
		return true
	case <-q.ctx.Done():
		return false
	}
}

// confirmed blocks until a linearizable read is safe. It waits for a new quorum check, and then for
// the engine to apply all entries committed before it.
func (q *request) confirmed() error {
	done := make(chan error, 1)
	q.leadership.Confirm(true, func(readIndex uint64, err error) {
		if err != nil {
			done <- err
			return
		}
		q.server.replica.WhenReached(readIndex, func() { done <- nil })
	})
	select {
	case err := <-done:
		return err
	case <-q.ctx.Done():
		return context.Cause(q.ctx)
	}
}

// read serves a read request. It first waits until the principal is within its CPU limit and the local
// state meets the requested consistency level.
func (q *request) read() {
	class := q.cost()
	var counted time.Duration
	if class == large || class == bySearchTime {
		var ok bool
		counted, ok = q.waitForShare()
		if !ok {
			return
		}
	}
	switch problem := q.awaitFresh(); {
	case problem != nil:
		q.refund(counted)
		q.fail(problem)
	case isSearch(q.frame):
		q.respondToSearch(counted)
	case q.row.cost == bySession:
		q.respondWithState(class, counted)
	case class == large:
		q.respondLarge(counted)
	case class == bySearchTime:
		if q.awaitNoDebt() {
			q.respondToRead()
		}
		q.conn.account.SettleWork(q.searched, counted, q.server.clocks.Mono.Now())
	default:
		q.respondToRead()
	}
}

// respondWithState sends a session's state once the send buffer has space. A reconnecting client
// requests the state of all its sessions, which may not fit in the buffer together. The wait happens
// before acquiring Server.largeSlots, so that it does not block other clients.
func (q *request) respondWithState(class cost, counted time.Duration) {
	q.order.stateLock <- struct{}{}
	defer func() { <-q.order.stateLock }()
	if q.inbox == nil {
		q.awaitSpace(q.ctx, writeTimeout)
	}
	if class == large {
		q.respondLarge(counted)
	} else {
		q.respondToRead()
	}
}

func (q *request) cost() cost {
	if q.row.cost == bySession && sessionSize(q.server.replica.View(), q.session) > largeSession {
		return large
	}
	return q.row.cost
}

// sessionSize counts a session's grants and waiters, plus the additional grants in its cached responses.
func sessionSize(view *engine.View, session engine.SessionID) int {
	info, _ := view.Session(session)
	rows := int(info.Grants + info.Waiters)
	for _, result := range view.SessionResponses(session) {
		switch r := result.(type) {
		case *engine.Granted:
			rows += len(r.AdditionalGrants)
		case *engine.Cancelled:
			rows += len(r.AdditionalGrants)
		}
	}
	return rows
}

// awaitFresh waits until this node's state meets the read's consistency level.
func (q *request) awaitFresh() (problem *lockstepv1.Problem) {
	s := q.server
	switch {
	case q.stale != nil:
		q.age, problem = s.ageWithin(q.ctx, time.Duration(*q.stale))
		return problem
	case q.row.consistency == quorumProbed:
		s.probeQuorum()
		return nil
	case q.row.consistency == statusCollected:
		s.collectStatus()
		return nil
	case q.row.consistency == permissionsKnown:
		return s.checkACLKnown()
	case q.row.consistency == byAnyNode:
		return nil
	}
	return q.linearizable()
}

// linearizable waits until a linearizable read is safe. It returns a problem if this node cannot
// confirm that it is still the leader.
func (q *request) linearizable() *lockstepv1.Problem {
	err := q.confirmed()
	if err == nil && !q.leadership.Valid() {
		err = errLeadershipOver // remaining TTLs can only be computed from the current leader's clock
	}
	if err != nil {
		return q.server.problem(err)
	}
	return nil
}

// respondToRead authorizes a read and serves it from the current state.
func (q *request) respondToRead() {
	defer q.recoverPanic()
	if q.group != nil {
		q.server.searchGroups.seal(q.group)
	}
	if q.row.consistency == asRequested {
		q.view = q.newView()
	}
	if q.endIfRevoked() { // the node may have applied a revocation while the read was waiting
		return
	}
	if rejected := q.checkReadAccess(); rejected != nil {
		q.reject(rejected)
		return
	}
	if rejected := q.checkReadRoutes(); rejected != nil {
		q.reject(rejected)
		return
	}
	if q.shared != nil {
		q.reply(&lockstepv1.NodeFrame{Body: q.shared.GetBody()})
		return
	}
	q.row.response(q)
}

// remaining returns a grant's remaining TTL in nanoseconds of log time. It returns 0 if there is no
// TTL, and 1 if the grant has expired but has not been removed yet.
func remaining(until, now engine.LogTime) int64 {
	if until == 0 {
		return 0
	}
	return max(int64(until-now), 1)
}

// sessionState replies with a session's state. A session can hold 100,000 locks, so the response is
// built from a view without blocking the apply loop. Later events are buffered until it has been sent.
func sessionState(q *request) {
	var view *engine.View
	q.server.replica.Locked(func(e *engine.Engine) {
		view = e.View()
		q.startBuffering()
	})
	defer q.flushBuffered(q.ctx)
	q.reply(q.stateIn(view))
}

// stateIn builds a response containing the session's state in view, or a rejection.
func (q *request) stateIn(view *engine.View) *lockstepv1.NodeFrame {
	now, session := q.leadership.Now(), q.session
	info, found := view.Session(session)
	if !found {
		return protoconv.Response(&engine.Rejected{
			Reason: engine.ReasonSessionUnknown, Detail: "the session has expired or been closed; open a new one",
		})
	}
	state := &lockstepv1.SessionState{Session: protoconv.Session(&info), Position: protoconv.Position(after(view.Index()))}
	for _, g := range view.SessionGrants(session) {
		state.Grants = append(state.Grants, &lockstepv1.HeldGrant{Grant: protoconv.Grant(&g), HoldRemainingNs: remaining(g.ExpiresAt, now)})
	}
	for _, w := range view.SessionWaiters(session) {
		state.Waiters = append(state.Waiters, protoconv.Waiter(&w))
	}
	for _, w := range view.SessionWaitOutcomes(session) {
		state.WaitOutcomes = append(state.WaitOutcomes, protoconv.WaitOutcome(&w))
	}
	for sequence, result := range view.SessionResponses(session) {
		state.Responses = append(state.Responses, q.responseFrame(session, sequence, result))
	}
	return &lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_SessionState{SessionState: state}}
}

func validate(q *request) {
	v, response := q.frame.GetValidate(), &lockstepv1.Validated{}
	q.server.replica.Read(func(e *engine.Engine) {
		now := q.leadership.Now()
		response.Position = protoconv.Position(after(e.Index()))
		g, ok := e.FindGrant(q.path, q.session, engine.OwnerID(v.GetOwner()))
		if !ok || !e.HadToken(&g, engine.Token(v.GetToken())) { // the client may not have seen a conversion yet
			return
		}
		response.Held, response.Grant = true, protoconv.Grant(&g)
		response.HoldRemainingNs = remaining(g.ExpiresAt, now)
	})
	if !response.GetHeld() && !v.GetForHoldTime() {
		q.server.failedValidations.Add(1)
	}
	q.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_Validated{Validated: response}})
}
