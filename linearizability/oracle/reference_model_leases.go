package oracle

import (
	"cmp"
	"slices"
	"time"

	"lockstep/linearizability/history"
)

var leaseCommandsByOp = map[history.Operation]history.CommandKind{
	history.OpAcquireLease: history.CommandAcquireLease,
	history.OpExtendLease:  history.CommandExtendLease,
	history.OpReleaseLease: history.CommandReleaseLease,
}

// leaseReasonsByError maps client errors to the rejection reasons that can cause them. A caller that times
// out releases its lease, so any response to that release also justifies ErrTimeout.
var leaseReasonsByError = map[string][]history.Reason{
	"ErrHeld":         {history.ReasonHeld},
	"ErrAdopted":      {history.ReasonAdopted},
	"ErrRevoked":      {history.ReasonRevoked},
	"ErrValueChanged": {history.ReasonVersionMismatch},
	"ErrNotHeld":      {history.ReasonLeaseEnded, history.ReasonLeaseUnknown, history.ReasonNotHolder},
	"ErrTimeout":      {history.ReasonTimedOut, history.ReasonCancelled, history.ReasonMoving, history.ReasonMoved},
}

func isLeaseCommand(c *history.Command) bool {
	return c.Kind == history.CommandAcquireLease || c.Kind == history.CommandExtendLease || c.Kind == history.CommandReleaseLease
}

func isLeaseGranted(r history.Result) bool { return r.Kind == history.ResultLeased && r.Waiter == 0 }

// checkLeaseReturn checks that a result matches a command executed during the call. It does not need
// recorded responses, so it also works for HTTP clients.
func (mc *refModelChecker) checkLeaseReturn(l history.Line, op *clientOperation) {
	key := requestLogKey{hash: op.call.SecretHash}
	if !op.succeeded() {
		wasSent := slices.ContainsFunc(mc.requestsByLogKey[key], func(req *sentRequest) bool { return req.firstSentSeq > op.callSeq })
		if !wasSent || op.result.Outcome != history.OutcomeRejected || leaseReasonsByError[op.result.Error] == nil {
			return
		}
	}
	mc.checkedResponseCount++
	mc.countCheck()
	if !slices.ContainsFunc(mc.executionsByLogKey[key], func(execution loggedExecution) bool {
		return execution.seq > op.callSeq && execution.explainsLeaseResult(op)
	}) {
		mc.reportViolation([]uint64{op.callSeq, l.Seq},
			"%s got %s for its %v of %s, but the log has no matching result for its secret during the call",
			op.call.Worker, cmp.Or(op.result.Error, "ok"), op.call.Operation, op.call.Path)
	} else if op.result.ValidFor != 0 && !mc.leaseDurationsMatch(op, mc.executionsByLogKey[key]) {
		mc.reportViolation([]uint64{op.callSeq, l.Seq}, "%s got a wait time of %v for %s and a validity of %v, which do not match the log",
			op.call.Worker, op.result.Waited, op.call.Path, op.result.ValidFor)
	}
}

// leaseDurationsMatch verifies the wait time and validity in an HTTP lease response. The wait time
// must equal the log time between two executions of the request. The validity must equal the wait
// time plus the remaining TTL, minus the allowed client and server clock drift. Both are rounded
// down to milliseconds.
func (mc *refModelChecker) leaseDurationsMatch(op *clientOperation, executions []loggedExecution) bool {
	for i, last := range executions {
		if !last.explainsLeaseResult(op) {
			continue
		}
		for _, first := range executions[:i+1] {
			waited := last.result.Time - first.result.Time
			difference := time.Duration(float64(waited+last.result.HoldRemaining)*(1-mc.allowedClockDrift)/(1+
				mc.allowedClockDrift)) - op.result.ValidFor
			isWithinRounding := difference > -time.Microsecond && difference < time.Millisecond+time.Microsecond
			if first.seq > op.callSeq && waited.Truncate(time.Millisecond) == op.result.Waited && isWithinRounding {
				return true
			}
		}
	}
	return false
}

func (e *loggedExecution) explainsLeaseResult(op *clientOperation) bool {
	switch {
	case e.command.Kind != leaseCommandsByOp[op.call.Operation]:
		return e.command.Kind == history.CommandReleaseLease && op.result.Error == "ErrTimeout"
	case !op.succeeded():
		return e.result.Kind == history.ResultRejected && slices.Contains(leaseReasonsByError[op.result.Error], e.result.Reason)
	case op.call.Operation == history.OpReleaseLease:
		return e.result.Kind == history.ResultDone
	case op.call.Operation == history.OpExtendLease && e.command.Hold != op.call.Hold:
		return false
	}
	calls, grants := op.call.SplitByLock(), e.result.Grants()
	matches := isLeaseGranted(e.result) && e.result.Session == op.result.Session && len(calls) == len(grants)
	for i, g := range grants {
		got := op.result.ForLock(i)
		matches = matches && g.Path == calls[i].Path && g.Token == got.Token && g.Floor == got.Floor
	}
	return matches
}
