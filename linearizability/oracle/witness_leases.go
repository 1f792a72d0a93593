package oracle

import (
	"cmp"
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// leaseCommands maps lease operations to log commands.
var leaseCommands = map[history.Operation]history.CommandKind{
	history.OpAcquireLease: history.CommandAcquireLease,
	history.OpExtendLease:  history.CommandExtendLease,
	history.OpReleaseLease: history.CommandReleaseLease,
}

// leaseRejections maps client errors to the rejection reasons that can cause them. A caller that times
// out releases its lease, so any response to that release also justifies ErrTimeout.
var leaseRejections = map[string][]history.Reason{
	"ErrHeld":         {history.ReasonHeld},
	"ErrAdopted":      {history.ReasonAdopted},
	"ErrRevoked":      {history.ReasonRevoked},
	"ErrValueChanged": {history.ReasonVersionMismatch},
	"ErrNotHeld":      {history.ReasonLeaseEnded, history.ReasonLeaseUnknown, history.ReasonNotHolder},
	"ErrTimeout":      {history.ReasonTimedOut, history.ReasonCancelled, history.ReasonMoving, history.ReasonMoved},
}

func ofLease(c *history.Command) bool {
	return c.Kind == history.CommandAcquireLease || c.Kind == history.CommandExtendLease || c.Kind == history.CommandReleaseLease
}

// hasGrants reports whether r grants a lease.
func hasGrants(r history.Result) bool { return r.Kind == history.ResultLeased && r.Waiter == 0 }

// leaseReturned checks that a result matches a command executed during the call. It does not need
// recorded responses, so it also works for HTTP clients.
func (w *witness) leaseReturned(l history.Line, op *operation) {
	n := requestName{secret: op.call.SecretHash}
	if !op.succeeded() {
		sent := slices.ContainsFunc(w.byRequest[n], func(a *sentRequest) bool { return a.first > op.seq })
		if !sent || op.result.Outcome != history.OutcomeRejected || leaseRejections[op.result.Error] == nil {
			return
		}
	}
	w.responses++
	w.checked()
	if !slices.ContainsFunc(w.executions[n], func(x execution) bool { return x.seq > op.seq && x.explains(op) }) {
		w.broke([]uint64{op.seq, l.Seq}, "%s got %s for its %v of %s, but the log has no matching result for its secret during the call",
			op.call.Worker, cmp.Or(op.result.Error, "ok"), op.call.Operation, op.call.Path)
	} else if op.result.ValidFor != 0 && !w.checkDurations(op, w.executions[n]) {
		w.broke([]uint64{op.seq, l.Seq}, "%s got a wait time of %v for %s and a validity of %v, which do not match the log",
			op.call.Worker, op.result.Waited, op.call.Path, op.result.ValidFor)
	}
}

// checkDurations verifies the wait time and validity in an HTTP lease response. The wait time must equal the log
// time between two executions of the request. The validity must equal the wait time plus the remaining TTL,
// minus the allowed client and server clock drift. Both are rounded down to milliseconds.
func (w *witness) checkDurations(op *operation, all []execution) bool {
	for i, last := range all {
		if !last.explains(op) {
			continue
		}
		for _, first := range all[:i+1] {
			waited := last.result.Time - first.result.Time
			rest := time.Duration(float64(waited+last.result.HoldRemaining)*(1-w.rate)/(1+w.rate)) - op.result.ValidFor
			rounded := rest > -time.Microsecond && rest < time.Millisecond+time.Microsecond
			if first.seq > op.seq && waited.Truncate(time.Millisecond) == op.result.Waited && rounded {
				return true
			}
		}
	}
	return false
}

// explains reports whether the logged command x could have produced the result of op.
func (x *execution) explains(op *operation) bool {
	switch {
	case x.command.Kind != leaseCommands[op.call.Operation]:
		return x.command.Kind == history.CommandReleaseLease && op.result.Error == "ErrTimeout"
	case !op.succeeded():
		return x.result.Kind == history.ResultRejected && slices.Contains(leaseRejections[op.result.Error], x.result.Reason)
	case op.call.Operation == history.OpReleaseLease:
		return x.result.Kind == history.ResultDone
	}
	parts, grants := op.call.Parts(), x.result.Grants()
	same := hasGrants(x.result) && x.result.Session == op.result.Session && len(parts) == len(grants)
	for i, g := range grants {
		told := op.result.Part(i)
		same = same && g.Path == parts[i].Path && g.Token == told.Token && g.Floor == told.Floor
	}
	return same
}
