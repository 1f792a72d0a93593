package oracle

import (
	"cmp"
	"slices"

	"lockstep/linearizability/history"
)

type clientOperation struct {
	call    history.Call
	callSeq uint64
	// requests lists the requests sent by an acquire. hasAmbiguousRequests is set if they cannot be attributed
	// reliably, because the owner is unknown or had another acquire pending on the same lock.
	requests             []*sentRequest
	hasAmbiguousRequests bool
	// returnSeq is the Return event number, or 0 if the call is pending.
	returnSeq uint64
	result    history.Return
}

func (op *clientOperation) isAcquire() bool {
	return op.call.Operation == history.OpAcquire || op.call.Operation == history.OpTryAcquire
}

func (op *clientOperation) succeeded() bool { return op.result.Outcome == history.OutcomeOK }

type ownerLockKey struct {
	client          string
	session, owner  uint64
	path            string
	additionalLocks history.List[history.LockRequest]
}

func ownerKeyOfCall(c *history.Call) ownerLockKey {
	return ownerLockKey{c.Client, c.Session, c.Owner, c.Path, c.AdditionalLocks}
}

func ownerKeyOfRequest(client string, c *history.Command) ownerLockKey {
	return ownerLockKey{client, c.Session, c.Owner, c.Path, c.AdditionalLocks}
}

// Owner IDs at or above minPlaceholderOwner are placeholders for calls whose real owner ID is unknown.
const minPlaceholderOwner = 1 << 62

type grantHistory struct {
	// grantChange is the change that issued the token.
	grantChange               history.Change
	grantedSeq, tokenEndedSeq uint64
	endReason                 history.EndReason
	*acquireReleaseCounts
}

// acquireReleaseCounts counts a grant's acquires and releases across conversions, both in the log and as
// reported to callers.
type acquireReleaseCounts struct {
	loggedAcquires, loggedReleases     int
	returnedAcquires, returnedReleases int
	// startedReleases is the number of release calls that have started. Once a release starts, the client
	// library rejects any further use of that acquisition.
	startedReleases int
	// isRevoked means that a revocation has begun, so the client may release the grant by itself.
	isRevoked bool
	// grantEndedSeq is the event at which the grant ended, or 0.
	grantEndedSeq uint64
}

func (g *grantHistory) applyChange(l history.Line, c history.Change) {
	switch c.Kind { //nolint:exhaustive // the other changes do not affect an existing grant
	case history.ChangeReentered:
		g.loggedAcquires++
	case history.ChangeReentryReleased:
		g.loggedReleases++
	case history.ChangeGrantEnded:
		g.tokenEndedSeq = l.Seq
		g.grantEndedSeq = l.Seq
		g.endReason = c.Reason
		if c.Reason == history.EndReleased {
			g.loggedReleases++
		}
	}
}

func (mc *refModelChecker) recordCall(l history.Line, e history.Call) {
	op := &clientOperation{call: e, callSeq: l.Seq, hasAmbiguousRequests: e.Owner >= minPlaceholderOwner}
	mc.operationsByID[e.Op] = op
	mc.recordKeyCall(op)
	if e.Operation == history.OpRedisProgram {
		mc.recordProgramCall(op)
	}
	if g := mc.grantsByToken[e.Token]; g != nil && e.Operation == history.OpRelease {
		g.startedReleases++
	}
	mc.recordSessionClose(e)
	pending := mc.pendingOpsOfKind(e.Operation)
	if pending == nil {
		return
	}
	key := ownerKeyOfCall(&e)
	for _, other := range pending[key] {
		other.hasAmbiguousRequests, op.hasAmbiguousRequests = true, true
	}
	pending[key] = append(pending[key], op)
}

func (mc *refModelChecker) recordSessionClose(e history.Call) {
	if e.Operation != history.OpEndSession && e.Operation != history.OpCloseClient {
		return
	}
	for id, s := range mc.sessionsByID {
		if s.client == e.Client && (id == e.Session || e.Operation == history.OpCloseClient) {
			s.isClosing = true
		}
	}
}

// pendingOpsOfKind returns the pending operations of this kind, or nil if they are not tracked.
func (mc *refModelChecker) pendingOpsOfKind(kind history.Operation) map[ownerLockKey][]*clientOperation {
	switch kind { //nolint:exhaustive // the other requests are not tracked
	case history.OpAcquire, history.OpTryAcquire:
		return mc.pendingAcquires
	case history.OpConvert, history.OpSetRules:
		return mc.pendingConvertAndRuleOps
	default:
		return nil
	}
}

func (mc *refModelChecker) linkToOperation(req *sentRequest, e history.Request) {
	cmd := &e.Command
	var pending map[ownerLockKey][]*clientOperation
	switch cmd.Kind { //nolint:exhaustive // the other requests are not tracked
	case history.CommandAcquire:
		pending = mc.pendingAcquires
	case history.CommandConvert, history.CommandSetRules:
		pending = mc.pendingConvertAndRuleOps
	}
	if ops := pending[ownerKeyOfRequest(e.Client, cmd)]; len(ops) > 0 {
		op := ops[len(ops)-1]
		op.requests = append(op.requests, req)
		req.clientOp = op
	}
}

func (mc *refModelChecker) checkReturn(l history.Line, e history.Return) {
	op := mc.operationsByID[e.Op]
	if op == nil {
		mc.reportViolation([]uint64{l.Seq}, "operation %d returned but was never called", e.Op)
		return
	}
	op.returnSeq, op.result = l.Seq, e
	key := ownerKeyOfCall(&op.call)
	if pending := mc.pendingOpsOfKind(op.call.Operation); pending != nil {
		pending[key] = slices.DeleteFunc(pending[key], func(other *clientOperation) bool { return other == op })
	}
	switch op.call.Operation { //nolint:exhaustive // the responses to the others are checked
	case history.OpAcquire, history.OpTryAcquire, history.OpConvert:
		mc.checkAcquireReturn(l, op)
	case history.OpRelease:
		mc.checkReleaseReturn(l, op)
	case history.OpValidate:
		mc.checkValidateReturn(l, op)
	case history.OpListLocks:
		mc.checkListLocksReturn(l, op)
	case history.OpSetRules:
		mc.checkSetRulesReturn(l, op)
	case history.OpAcquireLease, history.OpExtendLease, history.OpReleaseLease:
		mc.checkLeaseReturn(l, op)
	case history.OpAcquireKeys, history.OpReadKeyToken, history.OpSetKeyTTL, history.OpDeleteKeys:
		mc.checkKeyReturn(mc.keyOps.byID[e.Op])
	case history.OpRedisProgram:
		delete(mc.redisPrograms.pendingByWorker, op.call.Worker)
	case history.OpFollowSession:
		mc.checkFollowReturn(l, op)
	case history.OpUseReleasedGrant:
		mc.countCheck()
		if op.succeeded() {
			mc.reportViolation([]uint64{op.callSeq, l.Seq},
				"%s has released token %d, and %s still succeeds", op.call.Worker, op.call.Token, op.call.Data)
		}
	case history.OpStealSession:
		mc.countCheck()
		if e.Outcome == history.OutcomeOK {
			mc.reportViolation([]uint64{op.callSeq, l.Seq}, "%s used session %d without its secret: %s", op.call.Worker, op.call.Session, e.Detail)
		}
	}
}

func (mc *refModelChecker) checkAcquireReturn(l history.Line, op *clientOperation) {
	if op.result.Outcome == history.OutcomeOK {
		mc.checkGrantsMatchLog(l, op)
		return
	}
	if op.result.Outcome != history.OutcomeRejected || op.hasAmbiguousRequests {
		return
	}
	switch op.result.Error {
	case "ErrHeld":
		mc.checkHasLoggedResult(l, op, matchRejection(history.ReasonHeld))
	case "ErrTimeout":
		mc.checkTimeoutLeftNoGrant(l, op)
	}
	if op.result.Error == "ErrTimeout" || op.result.Error == "ErrDeadlock" || op.result.Error == "ErrNotPermitted" && mc.wasDequeuedByACL(op) {
		mc.checkNoLeakedGrant(l, op) // the request was queued, but must have no lasting effect
		return
	}
	for _, req := range op.requests {
		mc.countCheck()
		for _, execution := range mc.executionsByLogKey[logKeyOf(&req.command)] {
			wasMoved := execution.result.Kind == history.ResultQueued && mc.movedWaiters[execution.result.Waiter]
			if req.matchesCommand(&execution.command) && isGrantedOrQueued(execution.result) && !wasMoved {
				mc.reportSpuriousFailure(op, execution.seq, execution.result)
			}
		}
	}
}

func (mc *refModelChecker) wasDequeuedByACL(op *clientOperation) bool {
	return slices.ContainsFunc(op.requests, func(req *sentRequest) bool { return mc.dequeuedByACL[logKeyOf(&req.command)] })
}

func (mc *refModelChecker) checkNoLeakedGrant(l history.Line, op *clientOperation) {
	for _, req := range op.requests {
		mc.countCheck()
		for _, g := range mc.grantsForQueuedRequest(req) {
			if g.tokenEndedSeq == 0 {
				mc.reportViolation([]uint64{op.callSeq, g.grantedSeq, l.Seq}, "%s got %s for its %v of %s, but holds the lock according to the log: %s",
					op.call.Worker, op.result.Error, op.call.Operation, op.call.Path, g.grantChange)
			}
		}
	}
}

func (mc *refModelChecker) grantsForQueuedRequest(req *sentRequest) []*grantHistory {
	return slices.DeleteFunc(slices.Clone(mc.grantsByQueuedRequest[logKeyOf(&req.command)]), func(g *grantHistory) bool {
		return !commandRequestsPath(&req.command, g.grantChange.Path) || g.grantChange.Owner != req.command.Owner
	})
}

func commandRequestsPath(c *history.Command, path string) bool {
	return c.Path == path || slices.ContainsFunc(c.AdditionalLocks.Items(), func(lock history.LockRequest) bool { return lock.Path == path })
}

// checkGrantsMatchLog checks that each returned grant matches a distinct acquisition in the log and was
// held at some point during the call. Multi-lock requests must be granted atomically.
func (mc *refModelChecker) checkGrantsMatchLog(l history.Line, op *clientOperation) {
	for i, c := range op.call.SplitByLock() {
		result := op.result.ForLock(i)
		mc.checkReturnedGrant(l, op.callSeq, c, result)
		if g := mc.grantsByToken[result.Token]; i > 0 && g != nil {
			mc.countCheck()
			if first := mc.grantsByToken[op.result.Token]; first != nil && g.grantedSeq != first.grantedSeq {
				mc.reportViolation([]uint64{op.callSeq, first.grantedSeq, g.grantedSeq, l.Seq},
					"%s acquired %s and %s in one call, but the log granted them separately",
					c.Worker, op.call.Path, c.Path)
			}
		}
	}
}

func (mc *refModelChecker) checkReturnedGrant(l history.Line, callSeq uint64, c history.Call, e history.Return) {
	mc.countCheck()
	g := mc.grantsByToken[e.Token]
	if g == nil {
		mc.reportViolation([]uint64{callSeq, l.Seq}, "%s acquired %s with token %d, which the log has not granted", c.Worker, c.Path, e.Token)
		return
	}
	if c.Operation != history.OpConvert {
		g.returnedAcquires++
	}
	getOrCreate(mc.sessionsByID, g.grantChange.Session).client = c.Client
	switch {
	case g.grantChange.Path != c.Path || g.grantChange.Session != cmp.Or(c.Session, e.Session) ||
		g.grantChange.Mode != c.Mode || g.grantChange.Floor != e.Floor ||
		c.Owner < minPlaceholderOwner && g.grantChange.Owner != c.Owner:
		mc.reportViolation([]uint64{callSeq, g.grantedSeq, l.Seq}, "%s acquired %s %v with token %d and floor %d; the log granted %s",
			c.Worker, c.Path, c.Mode, e.Token, e.Floor, g.grantChange)
	case g.tokenEndedSeq != 0 && g.tokenEndedSeq < callSeq:
		mc.reportViolation([]uint64{g.tokenEndedSeq, callSeq, l.Seq}, "%s acquired %s with token %d, which had ended (%v) before the call",
			c.Worker, c.Path, e.Token, g.endReason)
	case c.Owner >= minPlaceholderOwner && g.returnedAcquires > g.startedReleases+1:
		mc.reportViolation([]uint64{g.grantedSeq, callSeq, l.Seq},
			"%s gets token %d of %s, which another user of its handle holds", c.Worker, e.Token, c.Path)
	case g.returnedAcquires > g.loggedAcquires:
		mc.reportViolation([]uint64{g.grantedSeq, callSeq, l.Seq},
			"%s completed %d acquires of %s with token %d, but the log has %d",
			c.Worker, g.returnedAcquires, c.Path, e.Token, g.loggedAcquires)
	}
}

// checkNoEarlyRelease checks that a client releases a lock only after every reentrant acquisition
// has been released. Closing a session gives up all of its grants, and the client may release them one by one
// if it cannot end the session yet. The retention oracle checks that open blocks keep theirs.
func (mc *refModelChecker) checkNoEarlyRelease(l history.Line, g *grantHistory) {
	if g.endReason != history.EndReleased || g.isRevoked || getOrCreate(mc.sessionsByID, g.grantChange.Session).isClosing {
		return
	}
	mc.countCheck()
	if g.startedReleases < g.returnedAcquires {
		mc.reportViolation([]uint64{g.grantedSeq, l.Seq},
			"token %d of %s is released, although callers have released only %d of their %d acquisitions",
			g.grantChange.Token, g.grantChange.Path, g.startedReleases, g.returnedAcquires)
	}
}

func (mc *refModelChecker) checkReleaseReturn(l history.Line, op *clientOperation) {
	mc.checkErrNotHeld(l, op)
	g := mc.grantsByToken[op.call.Token]
	if g == nil || op.result.Outcome != history.OutcomeOK {
		return
	}
	mc.countCheck()
	g.returnedReleases++
	if g.returnedReleases > g.loggedReleases {
		mc.reportViolation([]uint64{g.grantedSeq, op.callSeq, l.Seq}, "%s completed %d releases of token %d on %s, but the log has %d",
			op.call.Worker, g.returnedReleases, op.call.Token, op.call.Path, g.loggedReleases)
	}
}

// checkValidateReturn checks that a validated grant existed at some point during the call, possibly under
// a converted token.
func (mc *refModelChecker) checkValidateReturn(l history.Line, op *clientOperation) {
	g := mc.grantsByToken[op.call.Token]
	if g != nil && g.startedReleases == 0 {
		mc.checkErrNotHeld(l, op)
	}
	if op.result.Outcome != history.OutcomeOK {
		return
	}
	mc.countCheck()
	if g == nil || g.grantEndedSeq != 0 && g.grantEndedSeq < op.callSeq {
		mc.reportViolation([]uint64{op.callSeq, l.Seq}, "%s validated token %d of %s, but it was not held at any point during the call",
			op.call.Worker, op.call.Token, op.call.Path)
	}
}

func isGrantedOrQueued(r history.Result) bool {
	return r.Kind == history.ResultGranted || r.Kind == history.ResultQueued
}

func (mc *refModelChecker) checkNoEffectAfterFailure(l history.Line, req *sentRequest, result history.Result) {
	op := req.clientOp
	if op == nil || op.returnSeq == 0 || op.hasAmbiguousRequests || op.result.Outcome != history.OutcomeRejected ||
		!isGrantedOrQueued(result) {
		return
	}
	mc.countCheck()
	if result.Position.Index == mc.replayedEntries[len(mc.replayedEntries)-1].index { // otherwise this is a cached response
		mc.reportSpuriousFailure(op, l.Seq, result)
	}
}

func (mc *refModelChecker) checkNoGrantAfterFailure(l history.Line, c history.Change) {
	if c.Waiter == 0 {
		return
	}
	for _, req := range slices.Backward(mc.requestsByLogKey[requestLogKey{session: c.Session, sequence: c.Sequence}]) {
		if !commandRequestsPath(&req.command, c.Path) || req.command.Owner != c.Owner {
			continue // it was never sent, and its sequence number was reused
		}
		op := req.clientOp
		if req.command.Kind != history.CommandAcquire && req.command.Kind != history.CommandConvert ||
			op == nil || op.returnSeq == 0 || op.hasAmbiguousRequests || op.result.Outcome != history.OutcomeRejected {
			return
		}
		mc.countCheck()
		mc.reportSpuriousFailure(op, l.Seq, history.Result{
			Kind: history.ResultGranted, Position: c.Position, Grant: history.Grant{Token: c.Token, Floor: c.Floor, Path: c.Path, Mode: c.Mode},
		})
		return
	}
}

func (mc *refModelChecker) reportSpuriousFailure(op *clientOperation, seq uint64, logged history.Result) {
	mc.reportViolation([]uint64{op.callSeq, seq, op.returnSeq}, "%s got %s for its %v of %s, but the logged result is %s",
		op.call.Worker, op.result.Error, op.call.Operation, op.call.Path, logged)
}
