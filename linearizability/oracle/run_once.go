package oracle

import (
	"cmp"
	"slices"

	"lockstep/linearizability/history"
	"lockstep/linearizability/model"
)

// RunOnce checks run-once jobs as applications observe them. It does not use the model's run records.
var RunOnce = Oracle{history.OracleRunOnce, "A run ID never runs twice unless requested, runs of the same job never overlap, " +
	"and only a job that has succeeded is reported as successful.", checkRunOnce}

// runCall is a call that starts or deletes a run. job is nil unless the call executed the job.
type runCall struct {
	*clientOperation
	job *clientOperation
}

func checkRunOnce(log *history.Log) Assessment {
	var result Assessment
	calls, losses := collectRunCalls(log), collectDataLosses(log)
	// Sort by token, because a paused process may record its job long after starting it.
	jobCalls := slices.DeleteFunc(slices.Clone(calls), func(c *runCall) bool { return c.job == nil })
	slices.SortStableFunc(jobCalls, func(a, b *runCall) int { return cmp.Compare(a.job.call.Token, b.job.call.Token) })
	for i, c := range jobCalls {
		result.countCheck()
		earlier := c.callsForSameRun(jobCalls[:i])
		if len(earlier) == 0 {
			continue
		}
		last := earlier[len(earlier)-1]
		if !c.mayRunAgain(last, c.callsForSameRun(calls), log) && countDataLossesBetween(losses, c.call.Path, last.callSeq, c.job.callSeq) == 0 {
			result.reportViolation([]uint64{min(last.job.callSeq, c.job.callSeq), max(last.job.callSeq, c.job.callSeq)},
				"run %s of %s runs twice: in %s and in %s", c.call.Data, c.call.Path, last.call.Worker, c.call.Worker)
		}
	}
	for _, c := range calls {
		if c.call.Operation != history.OpRunOnce || !c.succeeded() {
			continue
		}
		result.countCheck()
		explainsSuccess := func(other *runCall) bool {
			return (c.job == nil || other == c) && other.job.succeeded() && other.job.returnSeq < c.returnSeq
		}
		if !slices.ContainsFunc(c.callsForSameRun(jobCalls), explainsSuccess) {
			result.reportViolation([]uint64{c.callSeq, c.returnSeq}, "%s got success for run %s of %s, but the job did not succeed",
				c.call.Worker, c.call.Data, c.call.Path)
		}
	}
	checkRunOverlaps(log, jobCalls, &result)
	return result
}

func collectRunCalls(log *history.Log) (calls []*runCall) {
	callsByWorker := map[string]*runCall{}
	for _, op := range collectOperations(log) {
		switch c := callsByWorker[baseWorkerName(op.call.Worker)]; {
		case op.call.Operation == history.OpRunOnce, op.call.Operation == history.OpDeleteRun:
			callsByWorker[op.call.Worker] = &runCall{clientOperation: op}
			calls = append(calls, callsByWorker[op.call.Worker])
		case op.call.Operation != history.OpExecuteJob || c == nil:
		case c.job == nil:
			c.job = op
		default: // the same call ran the job twice
			calls = append(calls, &runCall{c.clientOperation, op})
		}
	}
	return calls
}

func (c *runCall) callsForSameRun(calls []*runCall) (same []*runCall) {
	for _, other := range calls {
		if other.call.Path == c.call.Path && other.call.Data == c.call.Data {
			same = append(same, other)
		}
	}
	return same
}

// mayRunAgain reports whether c was allowed to run a job that the call last had already run. calls lists
// every call with the same run ID.
func (c *runCall) mayRunAgain(last *runCall, calls []*runCall, log *history.Log) bool {
	if c.call.Rerun || c.call.Retry && !last.succeeded() {
		return c.clientOperation != last.clientOperation
	}
	elapsed := log.Lines[c.job.callSeq-1].At - log.Lines[last.callSeq-1].At
	expired := func(other *runCall) bool {
		return other.call.TTL != 0 && float64(elapsed)*(1+maxClockDrift(log.Header())) >= float64(other.call.TTL) &&
			model.ParseScheduledTime(c.call.Data).IsZero()
	}
	return expired(last) || slices.ContainsFunc(calls, func(other *runCall) bool {
		switch {
		case other.job != nil, other.callSeq > c.job.callSeq, other.returnSeq != 0 && other.returnSeq < last.callSeq:
			return false
		case other.call.Operation == history.OpDeleteRun:
			return other.result.Outcome != history.OutcomeRejected
		}
		// Another attempt replaced the record but never executed the job.
		return other.call.Rerun && c.call.Retry || (other.call.Rerun || other.call.Retry) && expired(other)
	})
}

// checkRunOverlaps finds jobs that still consider their grant valid after the next job has begun.
// jobCalls is sorted by token.
func checkRunOverlaps(log *history.Log, jobCalls []*runCall, result *Assessment) {
	lastValidSeqs, lastByPath := map[pathToken]uint64{}, map[string]*runCall{}
	for _, interval := range ValidityIntervals(log) {
		lastValidSeqs[pathToken{interval.Path, interval.Token}] = interval.LastSeq
	}
	for _, c := range jobCalls {
		if last := lastByPath[c.call.Path]; last != nil {
			result.countCheck()
			if lastValidSeq := lastValidSeqs[pathToken{c.call.Path, last.job.call.Token}]; lastValidSeq > c.job.callSeq {
				result.reportViolation([]uint64{c.job.callSeq, lastValidSeq}, "runs %s and %s of %s overlap", last.call.Data, c.call.Data, c.call.Path)
			}
		}
		lastByPath[c.call.Path] = c
	}
}
