package oracle

import (
	"cmp"
	"maps"
	"slices"

	"lockstep/linearizability/history"
	"lockstep/linearizability/model"
)

// This file compares clients' requests and responses with the committed log. A client sends a request
// in one or more attempts, and each time that its command appears in the log is an execution. A log
// key links the two: the session and sequence number or, for sessionless commands (leases, rate limits
// and runs), a hash. Different requests can share a key, and open-session requests have an empty one.
//
// A client operation, such as one call to Acquire, can send several requests. Reads are never logged,
// and their command kinds start at FirstReadCommandKind. A run is a record of a scheduled job.
//
// Names that end in Seq are line numbers in the history, which give the order of events. Each
// violation lists the lines that show it.

// recordRequest records one attempt of a request. The first attempt also indexes the request, so that
// its responses and executions can be matched to it.
func (mc *refModelChecker) recordRequest(line history.Line, sent history.Request) {
	mc.hasRecordedRequests = true
	id := clientRequestID{sent.Client, sent.Call} // Call identifies the request and is the same for every attempt
	req := mc.requestsByClientID[id]
	if req == nil {
		if isRateOrRunCommand(&sent.Command) { // the node adds the principal and hashes the request ID
			sent.Command = expectedLogCommand(sent.Command, mc.acls.principals[sent.Client])
		}
		req = &sentRequest{command: sent.Command, firstSentSeq: line.Seq, principal: mc.acls.principals[sent.Client]}
		mc.requestsByClientID[id] = req
		if sent.Command.Kind == history.CommandAcquireLease && sent.Command.SecretHash == "" {
			mc.gatewaySecrets.unloggedByLabel[sent.Command.Label] = req // the gateway generates the secret, so there is no key yet
		} else if sent.Command.Kind < history.FirstReadCommandKind { // only writes are logged
			key := logKeyOf(&sent.Command)
			mc.requestsByLogKey[key] = append(mc.requestsByLogKey[key], req)
		}
		mc.linkToOperation(req, sent)
	}
	if int(sent.Attempt) > len(req.attempts) {
		req.attempts = append(req.attempts, requestAttempt{line: line})
	}
}

// findAttempt returns the attempt with the given 1-based number, or nil if it was never sent.
func (r *sentRequest) findAttempt(number uint32) *requestAttempt {
	if number == 0 || int(number) > len(r.attempts) {
		return nil
	}
	return &r.attempts[number-1]
}

// allAttemptsNotExecuted reports whether the client was told, for every attempt so far, that it was
// definitely not executed.
func (r *sentRequest) allAttemptsNotExecuted() bool {
	return len(r.attempts) == r.notExecutedCount && !r.hasFinalResponse
}

// matchesCommand reports whether a logged command is this request, ignoring fields that the server
// sets.
func (r *sentRequest) matchesCommand(logged *history.Command) bool {
	switch logged.Kind { //nolint:exhaustive // the other commands are logged unchanged
	case history.CommandInitRoutes:
		sent := r.command
		sent.Cluster = logged.Cluster // this field is set by the node
		return sent == *logged
	case history.CommandActivateCluster:
		sent := r.command
		sent.Token = logged.Token // this field is set by the leader
		return sent == *logged
	case history.CommandStartRun:
		sent := r.command
		sent.StartTime = logged.StartTime // this field is set by the leader
		return sent == *logged
	case history.CommandOpenSession:
		return r.command.Kind == logged.Kind && r.command.TTL == logged.TTL && r.command.Grace == logged.Grace &&
			r.command.Label == logged.Label && r.command.EnclosingOwners == logged.EnclosingOwners
	case history.CommandAcquireLease, history.CommandExtendLease, history.CommandReleaseLease:
		sent := r.command
		sent.Principal = cmp.Or(r.principal, logged.Principal)
		return sent == *logged
	}
	return r.command == *logged
}

// recordExecution records a command and its result from the log entry at logIndex. It checks that a
// client had already sent the command.
func (mc *refModelChecker) recordExecution(line history.Line, logIndex uint64, cmd *history.Command, result history.Result) {
	if cmd.Kind == history.CommandChangeKeys { // the Redis gateway generates these on behalf of its clients
		mc.checkKeyExecution(&loggedExecution{seq: line.Seq, index: logIndex, command: *cmd, result: result})
		return
	}
	if cmd.Sequence == 0 && cmd.Kind != history.CommandOpenSession && !isSessionless(cmd) {
		return // the leader generated this command, so it has no request
	}
	key := logKeyOf(cmd)
	mc.executionsByLogKey[key] = append(mc.executionsByLogKey[key],
		loggedExecution{seq: line.Seq, index: logIndex, command: *cmd, result: result})
	if !mc.hasRecordedRequests {
		return // without recorded requests, there is nothing to compare with
	}
	mc.countCheck()
	mc.recordGeneratedSecret(cmd) // indexes a lease request that had no log key when it was sent
	// If two requests match, use the later one. A client reuses a sequence number only when the earlier
	// request can never be executed.
	for _, req := range slices.Backward(mc.requestsByLogKey[key]) {
		if req.matchesCommand(cmd) {
			mc.checkNoEffectAfterFailure(line, req, result)
			return
		}
	}
	if !mc.gatewaySecrets.matchGatewayWithdrawal(cmd) { // the gateway may release a lease request that never reached the log
		mc.reportViolation([]uint64{line.Seq}, "entry %d contains %s, which no client has sent", logIndex, cmd)
	}
}

// checkResponse checks that a response belongs to an attempt that was sent, and that it is consistent
// with the log.
func (mc *refModelChecker) checkResponse(line history.Line, resp history.Response) {
	req := mc.requestsByClientID[clientRequestID{resp.Client, resp.Call}]
	if req == nil {
		mc.reportViolation([]uint64{line.Seq}, "%s received %s for a request that it never sent", resp.Client, resp.Result)
		return
	}
	attempt := req.findAttempt(resp.Attempt)
	switch {
	case attempt == nil:
		mc.reportViolation([]uint64{req.firstSentSeq, line.Seq},
			"%s received a response to attempt %d of a request that was sent %d times",
			resp.Client, resp.Attempt, len(req.attempts))
	case resp.Result.Kind == history.ResultProblem:
		if resp.Result.Code != history.CodeUnknownOutcome && !attempt.reportedNotExecuted {
			attempt.reportedNotExecuted = true
			req.notExecutedCount++
		}
		// Any error code except an unknown outcome promises that the attempt was not executed. Check
		// CodeNoLeader now, because once the client retries, the retry could explain an execution in the
		// log. checkFailedRequestsNotLogged covers the other codes.
		if resp.Result.Code == history.CodeNoLeader {
			mc.checkNotLoggedIfFailed(req)
		}
	case req.command.Kind >= history.FirstReadCommandKind:
		if resp.Result.Kind == history.ResultRejected {
			mc.checkUnloggedRejection(line, resp.Client, req, resp.Result)
		}
		// Reads are not logged. Successful ones are checked when the replay reaches their log position.
	case req.command.Kind == history.CommandOpenSession && resp.Result.Reason == history.ReasonForbidden:
		// The node rejects this using its local ACL, without a log entry.
		req.hasFinalResponse = true
		mc.checkUnloggedRejection(line, resp.Client, req, resp.Result)
	case isSessionless(&req.command) && resp.Result.Reason == history.ReasonForbidden &&
		resp.Result.Permission == "" && resp.Result.Limit == "": // not logged, because the principal has no permissions at all
		req.hasFinalResponse = true
		mc.countCheck()
		if mc.acls.couldAlwaysReadAnyBelow(resp.Client, "", mc.acls.lastACLIndexBefore(req.firstSentSeq), line.Seq) {
			mc.reportViolation([]uint64{req.firstSentSeq, line.Seq},
				"%s was rejected for having no permissions, which contradicts the log", req.command)
		}
	default:
		req.hasFinalResponse = true
		mc.checkResponseMatchesLog(line, resp.Client, req, resp.Result)
	}
}

func (mc *refModelChecker) checkResponseMatchesLog(line history.Line, client string, req *sentRequest, got history.Result) {
	mc.checkedResponseCount++
	mc.countCheck()
	key := logKeyOf(&req.command)
	var lastMatch *loggedExecution
	for i := range mc.executionsByLogKey[key] {
		execution := &mc.executionsByLogKey[key][i]
		if !req.matchesCommand(&execution.command) || isSessionless(&execution.command) && execution.seq < req.firstSentSeq {
			// A sessionless request gets its own result, so an execution from before it was sent does not count.
			continue
		}
		lastMatch = execution
		if matchesLoggedResult(got, mc.redactHolder(client, got, execution.result, line.Seq)) {
			return
		}
	}
	if lastMatch == nil {
		mc.reportViolation([]uint64{req.firstSentSeq, line.Seq}, "%s returned %s, but the request is not in the log", req.command, got)
		return
	}
	mc.reportViolation([]uint64{req.firstSentSeq, lastMatch.seq, line.Seq}, "%s returned %s, but the result in entry %d is %s",
		req.command, got, lastMatch.index, lastMatch.result)
}

// redactHolder returns the logged result as the client should see it. A rejection may omit the lock's
// holder if the client lacked read permission at any point between the commit and the response.
func (mc *refModelChecker) redactHolder(client string, got, logged history.Result, responseSeq uint64) history.Result {
	if logged.Kind == history.ResultRejected && got.Grant == (history.Grant{}) &&
		!mc.acls.wasAlwaysReadable(client, logged.Grant.Path, logged.Position.Index, responseSeq) {
		logged.Grant = history.Grant{}
	}
	return logged
}

// matchesLoggedResult reports whether the result that a client got is consistent with the logged one.
// An open-session response may have a later position, because it reports where the session's event
// stream starts.
func matchesLoggedResult(got, logged history.Result) bool {
	if logged.Kind == history.ResultOpened {
		if got.Position.Compare(logged.Position) < 0 {
			return false
		}
		got.Position = logged.Position
	}
	if got.RetryAfter == 0 && model.NeedsAction(logged) { // nodes since 0.3.0 omit the logged delay
		logged.RetryAfter = 0
	}
	logged.Links = "" // the deadlock cycle appears only in the log
	return equalResults(got, logged)
}

// equalResults compares results, ignoring the detail text and all of a deadlock cycle except its
// victim. The engine tests verify the cycles.
func equalResults(a, b history.Result) bool {
	a.Detail, b.Detail = "", ""
	a.Links, b.Links = history.DeadlockVictim(a.Links), history.DeadlockVictim(b.Links)
	return a == b
}

// checkUnloggedRejection checks a rejection that a node made from its local state, without a log entry.
//
// A session may be reported as unknown or expired only if it has ended, predates the last restore, or
// belongs to another principal and is hidden by the ACL. A request may be forbidden only if some ACL
// that the node could have used denies it. For a linearizable read, that excludes ACLs that were
// replaced before the read was sent.
func (mc *refModelChecker) checkUnloggedRejection(line history.Line, client string, req *sentRequest, rejection history.Result) {
	session := getOrCreate(mc.sessionsByID, req.command.Session)
	mc.countCheck()
	isJustified := true
	oldestACLIndex := uint64(0) // stale reads and open-session requests may use any earlier ACL
	if req.command.MaxStaleness == 0 && req.command.Kind != history.CommandOpenSession {
		oldestACLIndex = mc.acls.lastACLIndexBefore(req.firstSentSeq)
	}
	switch rejection.Reason { //nolint:exhaustive // the other reasons are not checked here
	case history.ReasonSessionUnknown, history.ReasonSessionExpired:
		isJustified = session.endedSeq != 0 || session.openedSeq < mc.lastRestoreSeq ||
			session.principal != mc.acls.principals[client] && !mc.acls.wasAlwaysReadable(client, "/", oldestACLIndex, line.Seq)
	case history.ReasonForbidden:
		alwaysAllowed := mc.acls.couldAlwaysReadAnyBelow
		if req.command.Kind == history.CommandGetLock || req.command.Kind == history.CommandGetRun {
			alwaysAllowed = mc.acls.wasAlwaysReadable // permission on a descendant is enough for list requests only
		}
		isJustified = !alwaysAllowed(client, req.command.Path, oldestACLIndex, line.Seq)
	}
	if !isJustified {
		mc.reportViolation([]uint64{req.firstSentSeq, line.Seq},
			"%s was rejected with %v, which contradicts the log", req.command, rejection.Reason)
	}
}

// checkFailedRequestsNotLogged runs after the replay, and checks the requests in the order in which they were sent.
func (mc *refModelChecker) checkFailedRequestsNotLogged() {
	bySendOrder := func(a, b *sentRequest) int { return cmp.Compare(a.firstSentSeq, b.firstSentSeq) }
	for _, req := range slices.SortedFunc(maps.Values(mc.requestsByClientID), bySendOrder) {
		mc.checkNotLoggedIfFailed(req)
	}
}

// checkNotLoggedIfFailed checks that the log has no execution of req if all of its attempts were
// reported as definitely not executed.
func (mc *refModelChecker) checkNotLoggedIfFailed(req *sentRequest) {
	key := logKeyOf(&req.command)
	if !req.allAttemptsNotExecuted() || key.sequence == 0 && key.hash == "" {
		return
	}
	if slices.ContainsFunc(mc.requestsByLogKey[key], func(other *sentRequest) bool { return other != req && other.command == req.command }) {
		return // the log may contain the identical request, such as one that reused the sequence number
	}
	mc.countCheck()
	for _, execution := range mc.executionsByLogKey[key] {
		if req.matchesCommand(&execution.command) {
			mc.reportViolation([]uint64{req.firstSentSeq, execution.seq}, "%s was reported %d times as not executed, but appears in entry %d",
				req.command, req.notExecutedCount, execution.index)
			return
		}
	}
}
