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
func (re *request) runAsync(work func()) {
	if !re.acquireReadSlot() {
		re.OnFailure(propose.ErrQueueFull)
		return
	}
	account := re.conn.usageAccount
	err := account.CheckCapacity(fairshare.ResourceInFlightReads)
	if err == nil {
		err = account.Allocate(fairshare.ResourceRequestBytes, int64(re.frameBytes))
	}
	if err != nil {
		<-re.pendingReadSem
		re.fail(resourceExhaustedProblem(err))
		re.pendingThrottleDelay = rateLimitPause
		return
	}
	account.AdjustUsage(fairshare.ResourceInFlightReads, 1)
	go func() {
		defer func() {
			account.AdjustUsage(fairshare.ResourceRequestBytes, -int64(re.frameBytes))
			account.AdjustUsage(fairshare.ResourceInFlightReads, -1)
			<-re.pendingReadSem
		}()
		work()
	}()
}

// acquireReadSlot waits until the caller may start another read. It returns false if the request is canceled. It never waits on a
// relayed stream, because its unread data would block the connection between the nodes.
func (re *request) acquireReadSlot() bool {
	select {
	case re.pendingReadSem <- struct{}{}:
		return true
	default:
	}
	if re.conn.isRelayed {
		return false
	}
	select {
	case re.pendingReadSem <- struct{}{}:
		return true
	case <-re.ctx.Done():
		return false
	}
}

// awaitReadIndex blocks until a linearizable read is safe. It waits for a new quorum check, and then for
// the engine to apply all entries committed before it.
func (re *request) awaitReadIndex() error {
	done := make(chan error, 1)
	re.leadership.ConfirmLeadership(true, func(readIndex uint64, err error) {
		if err != nil {
			done <- err
			return
		}
		re.server.replica.AfterApplied(readIndex, func() { done <- nil })
	})
	select {
	case err := <-done:
		return err
	case <-re.ctx.Done():
		return context.Cause(re.ctx)
	}
}

// serveRead serves a read request. It first waits until the principal is within its CPU limit and the local
// state meets the requested consistency level.
func (re *request) serveRead() {
	class := re.effectiveCostClass()
	var prepaid time.Duration
	if class == costLargeRead || class == costAuditSearch {
		var ok bool
		prepaid, ok = re.reserveCPUTime()
		if !ok {
			return
		}
	}
	switch problem := re.awaitConsistency(); {
	case problem != nil:
		re.refundCPUTime(prepaid)
		re.fail(problem)
	case isSearch(re.frame):
		re.respondToSearch(prepaid)
	case re.spec.costClass == costSessionState:
		re.respondWithSessionState(class, prepaid)
	case class == costLargeRead:
		re.respondToLargeRead(prepaid)
	case class == costAuditSearch:
		if re.awaitCPUDebtPaid() {
			re.respondToRead()
		}
		re.conn.usageAccount.SettleCPUTime(re.auditSearchTime, prepaid, re.server.clocks.Mono.Now())
	default:
		re.respondToRead()
	}
}

// respondWithSessionState sends a session's state once the send buffer has space. A reconnecting client
// requests the state of all its sessions, which may not fit in the buffer together. The wait happens
// before acquiring Server.largeReplySem, so that it does not block other clients.
func (re *request) respondWithSessionState(class costClass, prepaid time.Duration) {
	re.responseSequencer.sessionStateMutex <- struct{}{}
	defer func() { <-re.responseSequencer.sessionStateMutex }()
	if re.gatewayInbox == nil {
		re.awaitSendBufferSpace(re.ctx, writeTimeout)
	}
	if class == costLargeRead {
		re.respondToLargeRead(prepaid)
	} else {
		re.respondToRead()
	}
}

func (re *request) effectiveCostClass() costClass {
	if re.spec.costClass == costSessionState && countGrantsAndWaiters(re.server.replica.View(), re.sessionID) > largeSessionThreshold {
		return costLargeRead
	}
	return re.spec.costClass
}

// countGrantsAndWaiters counts a session's grants and waiters, plus the additional grants in its cached responses.
func countGrantsAndWaiters(view *engine.View, session engine.SessionID) int {
	info, _ := view.Session(session)
	count := int(info.Grants + info.Waiters)
	for _, result := range view.SessionResponses(session) {
		switch r := result.(type) {
		case *engine.Granted:
			count += len(r.AdditionalGrants)
		case *engine.Cancelled:
			count += len(r.AdditionalGrants)
		}
	}
	return count
}

func (re *request) awaitConsistency() (problem *lockstepv1.Problem) {
	s := re.server
	switch {
	case re.maxStalenessNs != nil:
		re.actualStaleness, problem = s.enforceStalenessLimit(re.ctx, time.Duration(*re.maxStalenessNs))
		return problem
	case re.spec.execMode == execAfterQuorumProbe:
		s.probeQuorum()
		return nil
	case re.spec.execMode == execAfterStatusRefresh:
		s.refreshStatusIfStale()
		return nil
	case re.spec.execMode == execAfterACLLoad:
		return s.checkACLLoaded()
	case re.spec.execMode == execOnAnyNode:
		return nil
	}
	return re.awaitLinearizable()
}

// awaitLinearizable waits until a linearizable read is safe. It returns a problem if this node cannot
// confirm that it is still the leader.
func (re *request) awaitLinearizable() *lockstepv1.Problem {
	err := re.awaitReadIndex()
	if err == nil && !re.leadership.IsStillLeader() {
		err = errLeadershipLost // remaining TTLs can only be computed from the current leader's clock
	}
	if err != nil {
		return re.server.problemFromError(err)
	}
	return nil
}

func (re *request) respondToRead() {
	defer re.recoverPanic()
	if re.coalescedSearch != nil {
		re.server.searchCoalescer.stopAcceptingJoins(re.coalescedSearch)
	}
	if re.spec.execMode == execAllowStale {
		re.readView = re.newReadView()
	}
	if re.disconnectIfRevoked() { // the node may have applied a revocation while the read was waiting
		return
	}
	if rejected := re.checkReadAccess(); rejected != nil {
		re.reject(rejected)
		return
	}
	if rejected := re.checkReadPathServed(); rejected != nil {
		re.reject(rejected)
		return
	}
	if re.sharedResponse != nil {
		re.reply(&lockstepv1.NodeFrame{Body: re.sharedResponse.GetBody()})
		return
	}
	re.spec.handler(re)
}

// remainingTTLNs returns a grant's remaining TTL in nanoseconds of log time. It returns 0 if there is no
// TTL, and 1 if the grant has expired but has not been removed yet.
func remainingTTLNs(until, now engine.LogTime) int64 {
	if until == 0 {
		return 0
	}
	return max(int64(until-now), 1)
}

// getSessionState replies with a session's state. A session can hold 100,000 locks, so the response is
// built from a view without blocking the apply loop. Later events are buffered until it has been sent.
func getSessionState(q *request) {
	var view *engine.View
	q.server.replica.WithLock(func(e *engine.Engine) {
		view = e.View()
		q.startBuffering()
	})
	defer q.flushBuffered(q.ctx)
	q.reply(q.sessionStateFrame(view))
}

func (re *request) sessionStateFrame(view *engine.View) *lockstepv1.NodeFrame {
	now, session := re.leadership.Now(), re.sessionID
	info, found := view.Session(session)
	if !found {
		return protoconv.Response(&engine.Rejected{
			Reason: engine.ReasonSessionUnknown, Detail: "the session has expired or been closed; open a new one",
		})
	}
	state := &lockstepv1.SessionState{Session: protoconv.Session(&info), Position: protoconv.Position(positionAfterEntry(view.Index()))}
	for _, g := range view.SessionGrants(session) {
		state.Grants = append(state.Grants, &lockstepv1.HeldGrant{Grant: protoconv.Grant(&g), HoldRemainingNs: remainingTTLNs(g.ExpiresAt, now)})
	}
	for _, w := range view.SessionWaiters(session) {
		state.Waiters = append(state.Waiters, protoconv.Waiter(&w))
	}
	for _, w := range view.SessionWaitOutcomes(session) {
		state.WaitOutcomes = append(state.WaitOutcomes, protoconv.WaitOutcome(&w))
	}
	for sequence, result := range view.SessionResponses(session) {
		state.Responses = append(state.Responses, re.responseFrame(session, sequence, result))
	}
	return &lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_SessionState{SessionState: state}}
}

func validateGrant(q *request) {
	v, response := q.frame.GetValidate(), &lockstepv1.Validated{}
	q.server.replica.WithReadLock(func(e *engine.Engine) {
		now := q.leadership.Now()
		response.Position = protoconv.Position(positionAfterEntry(e.Index()))
		g, ok := e.FindGrant(q.readPath, q.sessionID, engine.OwnerID(v.GetOwner()))
		if !ok || !e.HadToken(&g, engine.Token(v.GetToken())) { // the client may not have seen a conversion yet
			return
		}
		response.Held, response.Grant = true, protoconv.Grant(&g)
		response.HoldRemainingNs = remainingTTLNs(g.ExpiresAt, now)
	})
	if !response.GetHeld() && !v.GetForHoldTime() {
		q.server.failedGrantValidations.Add(1)
	}
	q.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_Validated{Validated: response}})
}
