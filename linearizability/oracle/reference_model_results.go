package oracle

import (
	"cmp"
	"slices"

	"lockstep/linearizability/history"
)

// The checks in this file catch client libraries that return results the server never sent.

func (mc *refModelChecker) checkHasLoggedResult(l history.Line, op *clientOperation, matches func(history.Result) bool) {
	if !mc.hasRecordedRequests || op.hasAmbiguousRequests {
		return
	}
	mc.countCheck()
	if !slices.ContainsFunc(mc.loggedResultsOf(op), matches) {
		mc.reportViolation([]uint64{op.callSeq, l.Seq}, "%s got %s for its %v of %s, but the log has no matching result",
			op.call.Worker, cmp.Or(op.result.Error, "ok"), op.call.Operation, op.call.Path)
	}
}

func (mc *refModelChecker) loggedResultsOf(op *clientOperation) (results []history.Result) {
	for _, req := range op.requests {
		for _, execution := range mc.executionsByLogKey[logKeyOf(&req.command)] {
			if req.matchesCommand(&execution.command) {
				results = append(results, execution.result)
			}
		}
	}
	return results
}

func matchRejection(reason history.Reason) func(history.Result) bool {
	return func(r history.Result) bool { return r.Kind == history.ResultRejected && r.Reason == reason }
}

func (mc *refModelChecker) checkSetRulesReturn(l history.Line, op *clientOperation) {
	switch {
	case op.succeeded():
		mc.checkHasLoggedResult(l, op, func(r history.Result) bool { return r.Kind != history.ResultRejected })
	case op.result.Error == "ErrNamespaceInUse":
		mc.checkHasLoggedResult(l, op, matchRejection(history.ReasonNamespaceInUse))
	}
}

// checkTimeoutLeftNoGrant checks a call that returned ErrTimeout. If the lock was granted anyway, the client
// must have released it, because letting it expire could trigger a lock delay. Conversions cannot be
// undone, so they must not have been granted.
func (mc *refModelChecker) checkTimeoutLeftNoGrant(l history.Line, op *clientOperation) {
	var grants []*grantHistory
	for _, req := range op.requests {
		grants = append(grants, mc.grantsForQueuedRequest(req)...)
	}
	for _, r := range mc.loggedResultsOf(op) {
		for _, granted := range r.Grants() {
			if g := mc.grantsByToken[granted.Token]; g != nil && r.Kind == history.ResultGranted {
				grants = append(grants, g)
			}
		}
	}
	mc.countCheck()
	for _, g := range grants {
		if g.loggedReleases == 0 || op.call.Operation == history.OpConvert && g.grantedSeq > op.callSeq {
			mc.reportViolation([]uint64{min(op.callSeq, g.grantedSeq), max(op.callSeq, g.grantedSeq), l.Seq},
				"%s got ErrTimeout for its %v of %s, which was granted and not released: %s",
				op.call.Worker, op.call.Operation, op.call.Path, g.grantChange)
			return
		}
	}
}

// checkErrNotHeld checks that ErrNotHeld is returned only for a grant that has ended. A grant whose hold limit
// has expired is considered ended, even if it has not been removed yet.
func (mc *refModelChecker) checkErrNotHeld(l history.Line, op *clientOperation) {
	if op.result.Error != "ErrNotHeld" || mc.hasDiverged {
		return
	}
	mc.countCheck()
	c := op.call
	g, isHeld := mc.model.ValidateGrant(c.Session, c.Owner, c.Path, c.Token)
	if hasExpired := g.ExpiresAt != 0 && g.ExpiresAt <= mc.model.Now(); isHeld && g.Token == c.Token && !hasExpired {
		mc.reportViolation([]uint64{op.callSeq, l.Seq}, "%s got ErrNotHeld for its %v of %s, but token %d is still held",
			c.Worker, c.Operation, c.Path, c.Token)
	}
}

// checkListLocksReturn checks the result of a linearizable ListLocks call. Every listed holder must have
// existed at some point during the call, and every holder that existed throughout must be listed. The
// client may assemble a page from several responses, including one fetched for the previous page.
func (mc *refModelChecker) checkListLocksReturn(l history.Line, op *clientOperation) {
	c, view := op.call, op.result.View
	if !op.succeeded() || c.MaxStaleness != 0 || mc.hasDiverged {
		return
	}
	mc.countCheck()
	startSeq := op.callSeq
	if c.AfterPath != "" {
		startSeq = cmp.Or(mc.lastListPageSeqs[c.Worker], startSeq)
	}
	mc.lastListPageSeqs[c.Worker] = op.callSeq
	listedTokens := map[uint64]bool{}
	for _, row := range view.Locks {
		for _, holder := range row.Holders {
			listedTokens[holder.Token] = true
			if g := mc.grantsByToken[holder.Token]; g == nil || g.tokenEndedSeq != 0 && g.tokenEndedSeq < startSeq {
				mc.reportViolation([]uint64{op.callSeq, l.Seq}, "%s saw token %d of %s, which was not held at any point during the listing",
					c.Worker, holder.Token, row.Path)
			}
		}
	}
	rows, _ := mc.model.ViewFor(mc.acls.principals[c.Client]).Locks(c.Path, c.AfterPath, effectivePageSize(c.Limit))
	for _, row := range rows {
		onLaterPage := view.More && (len(view.Locks) == 0 || row.Path > view.Locks[len(view.Locks)-1].Path)
		if onLaterPage || !mc.acls.wasAlwaysReadable(c.Client, row.Path, mc.acls.lastACLIndexBefore(startSeq), l.Seq) {
			continue
		}
		for _, holder := range row.Holders {
			if g := mc.grantsByToken[holder.Token]; g != nil && g.grantedSeq < startSeq && !listedTokens[holder.Token] {
				mc.reportViolation([]uint64{g.grantedSeq, op.callSeq, l.Seq}, "%s did not see token %d of %s, which was held throughout the listing",
					c.Worker, holder.Token, row.Path)
			}
		}
	}
}
