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
func (req *request) runAsync(work func()) {
	if !req.acquireReadSlot() {
		req.OnFailure(propose.ErrQueueFull)
		return
	}
	account := req.conn.usageAccount
	err := account.CheckCapacity(fairshare.ResourceInFlightReads)
	if err == nil {
		err = account.Allocate(fairshare.ResourceRequestBytes, int64(req.frameBytes))
	}
	if err != nil {
		<-req.pendingReadSem
		req.fail(resourceExhaustedProblem(err))
		req.pendingThrottleDelay = rateLimitPause
		return
	}
	account.AdjustUsage(fairshare.ResourceInFlightReads, 1)
	go func() {
		defer func() {
			account.AdjustUsage(fairshare.ResourceRequestBytes, -int64(req.frameBytes))
			account.AdjustUsage(fairshare.ResourceInFlightReads, -1)
			<-req.pendingReadSem
		}()
		work()
	}()
}

// acquireReadSlot waits until the caller may start another read. It returns false if the request is canceled. It never waits on a
// relayed stream, because its unread data would block the connection between the nodes.
func (req *request) acquireReadSlot() bool {
	select {
	case req.pendingReadSem <- struct{}{}:
		return true
	default:
	}
	if req.conn.isRelayed {
		return false
	}
	select {
	case req.pendingReadSem <- struct{}{}:
		return true
	case <-req.ctx.Done():
		return false
	}
}

// awaitReadIndex blocks until a linearizable read is safe. It waits for a new quorum check, and then for
// the engine to apply all entries committed before it.
func (req *request) awaitReadIndex() error {
	done := make(chan error, 1)
	req.leadership.ConfirmLeadership(true, func(readIndex uint64, err error) {
		if err != nil {
			done <- err
			return
		}
		req.server.replica.AfterApplied(readIndex, func() { done <- nil })
	})
	select {
	case err := <-done:
		return err
	case <-req.ctx.Done():
		return context.Cause(req.ctx)
	}
}

// serveRead serves a read request. It first waits until the principal is within its CPU limit and the local
// state meets the requested consistency level.
func (req *request) serveRead() {
	class := req.effectiveCostClass()
	var prepaid time.Duration
	if class == costLargeRead || class == costAuditSearch {
		var ok bool
		prepaid, ok = req.reserveCPUTime()
		if !ok {
			return
		}
	}
	switch problem := req.awaitConsistency(); {
	case problem != nil:
		req.refundCPUTime(prepaid)
		req.fail(problem)
	case isSearch(req.frame):
		req.respondToSearch(prepaid)
	case req.spec.costClass == costSessionState:
		req.respondWithSessionState(class, prepaid)
	case class == costLargeRead:
		req.respondToLargeRead(prepaid)
	case class == costAuditSearch:
		if req.awaitCPUDebtPaid() {
			req.respondToRead()
		}
		req.conn.usageAccount.SettleCPUTime(req.auditSearchTime, prepaid, req.server.clocks.Mono.Now())
	default:
		req.respondToRead()
	}
}

// respondWithSessionState sends a session's state once the send buffer has space. A reconnecting client
// requests the state of all its sessions, which may not fit in the buffer together. The wait happens
// before acquiring Server.largeReplySem, so that it does not block other clients.
func (req *request) respondWithSessionState(class costClass, prepaid time.Duration) {
	req.responseSequencer.sessionStateMutex <- struct{}{}
	defer func() { <-req.responseSequencer.sessionStateMutex }()
	if req.gatewayInbox == nil {
		req.awaitSendBufferSpace(req.ctx, writeTimeout)
	}
	if class == costLargeRead {
		req.respondToLargeRead(prepaid)
	} else {
		req.respondToRead()
	}
}

func (req *request) effectiveCostClass() costClass {
	if req.spec.costClass == costSessionState && countGrantsAndWaiters(req.server.replica.View(), req.sessionID) > largeSessionThreshold {
		return costLargeRead
	}
	return req.spec.costClass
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

func (req *request) awaitConsistency() (problem *lockstepv1.Problem) {
	s := req.server
	switch {
	case req.maxStalenessNs != nil:
		req.actualStaleness, problem = s.enforceStalenessLimit(req.ctx, time.Duration(*req.maxStalenessNs))
		return problem
	case req.spec.execMode == execAfterQuorumProbe:
		s.probeQuorum()
		return nil
	case req.spec.execMode == execAfterStatusRefresh:
		s.refreshStatusIfStale()
		return nil
	case req.spec.execMode == execAfterACLLoad:
		return s.checkACLLoaded()
	case req.spec.execMode == execOnAnyNode:
		return nil
	}
	return req.awaitLinearizable()
}

// awaitLinearizable waits until a linearizable read is safe. It returns a problem if this node cannot
// confirm that it is still the leader.
func (req *request) awaitLinearizable() *lockstepv1.Problem {
	err := req.awaitReadIndex()
	if err == nil && !req.leadership.IsStillLeader() {
		err = errLeadershipLost // remaining TTLs can only be computed from the current leader's clock
	}
	if err != nil {
		return req.server.problemFromError(err)
	}
	return nil
}

func (req *request) respondToRead() {
	defer req.recoverPanic()
	if req.coalescedSearch != nil {
		req.server.searchCoalescer.stopAcceptingJoins(req.coalescedSearch)
	}
	if req.spec.execMode == execAllowStale {
		req.readView = req.newReadView()
	}
	if req.disconnectIfRevoked() { // the node may have applied a revocation while the read was waiting
		return
	}
	if rejected := req.checkReadAccess(); rejected != nil {
		req.reject(rejected)
		return
	}
	if rejected := req.checkReadPathServed(); rejected != nil {
		req.reject(rejected)
		return
	}
	if req.sharedResponse != nil {
		req.reply(&lockstepv1.NodeFrame{Body: req.sharedResponse.GetBody()})
		return
	}
	req.spec.handler(req)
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
func getSessionState(req *request) {
	var view *engine.View
	req.server.replica.WithLock(func(e *engine.Engine) {
		view = e.View()
		req.startBuffering()
	})
	defer req.flushBuffered(req.ctx)
	req.reply(req.sessionStateFrame(view))
}

func (req *request) sessionStateFrame(view *engine.View) *lockstepv1.NodeFrame {
	now, session := req.leadership.Now(), req.sessionID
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
		state.Responses = append(state.Responses, req.responseFrame(session, sequence, result))
	}
	return &lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_SessionState{SessionState: state}}
}

func validateGrant(req *request) {
	v, response := req.frame.GetValidate(), &lockstepv1.Validated{}
	req.server.replica.WithReadLock(func(e *engine.Engine) {
		now := req.leadership.Now()
		response.Position = protoconv.Position(positionAfterEntry(e.Index()))
		g, ok := e.FindGrant(req.readPath, req.sessionID, engine.OwnerID(v.GetOwner()))
		if !ok || !e.HadToken(&g, engine.Token(v.GetToken())) { // the client may not have seen a conversion yet
			return
		}
		response.Held, response.Grant = true, protoconv.Grant(&g)
		response.HoldRemainingNs = remainingTTLNs(g.ExpiresAt, now)
	})
	if !response.GetHeld() && !v.GetForHoldTime() {
		req.server.failedGrantValidations.Add(1)
	}
	req.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_Validated{Validated: response}})
}
