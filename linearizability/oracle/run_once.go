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

// runOnceCall is a call that starts or deletes a run. job is nil unless the call executed the job.
type runOnceCall struct {
	*clientOperation
	jobExecution *clientOperation
}

func checkRunOnce(log *history.Log) Assessment {
	var result Assessment
	calls, losses := collectRunOnceCalls(log), collectDataLosses(log)
	// Sort by token, because a paused process may record its job long after starting it.
	jobCalls := slices.DeleteFunc(slices.Clone(calls), func(c *runOnceCall) bool { return c.jobExecution == nil })
	slices.SortStableFunc(jobCalls, func(a, b *runOnceCall) int { return cmp.Compare(a.jobExecution.call.Token, b.jobExecution.call.Token) })
	for i, c := range jobCalls {
		result.countCheck()
		earlier := c.callsForSameRun(jobCalls[:i])
		if len(earlier) == 0 {
			continue
		}
		last := earlier[len(earlier)-1]
		if !c.mayRunAgain(last, c.callsForSameRun(calls), log) && !c.mayRunAgainAfterLoss(last, losses, log) {
			result.reportViolation([]uint64{
				min(last.jobExecution.callSeq, c.jobExecution.callSeq), max(last.jobExecution.callSeq, c.jobExecution.callSeq),
			},
				"run %s of %s runs twice: in %s and in %s", c.call.Data, c.call.Path, last.call.Worker, c.call.Worker)
		}
	}
	for _, c := range calls {
		if c.call.Operation != history.OpRunOnce || !c.succeeded() {
			continue
		}
		result.countCheck()
		explainsSuccess := func(other *runOnceCall) bool {
			return (c.jobExecution == nil || other == c) && other.jobExecution.succeeded() && other.jobExecution.returnSeq < c.returnSeq
		}
		if !slices.ContainsFunc(c.callsForSameRun(jobCalls), explainsSuccess) {
			result.reportViolation([]uint64{c.callSeq, c.returnSeq}, "%s got success for run %s of %s, but the job did not succeed",
				c.call.Worker, c.call.Data, c.call.Path)
		}
	}
	checkJobRunOverlaps(log, jobCalls, &result)
	return result
}

func collectRunOnceCalls(log *history.Log) (calls []*runOnceCall) {
	callsByWorker := map[string]*runOnceCall{}
	for _, op := range collectOperations(log) {
		switch c := callsByWorker[baseWorkerName(op.call.Worker)]; {
		case op.call.Operation == history.OpRunOnce, op.call.Operation == history.OpDeleteRun:
			callsByWorker[op.call.Worker] = &runOnceCall{clientOperation: op}
			calls = append(calls, callsByWorker[op.call.Worker])
		case op.call.Operation != history.OpExecuteJob || c == nil:
		case c.jobExecution == nil:
			c.jobExecution = op
		default: // the same call ran the job twice
			calls = append(calls, &runOnceCall{c.clientOperation, op})
		}
	}
	return calls
}

func (c *runOnceCall) callsForSameRun(calls []*runOnceCall) (same []*runOnceCall) {
	for _, other := range calls {
		if other.call.Path == c.call.Path && other.call.Data == c.call.Data {
			same = append(same, other)
		}
	}
	return same
}

// mayRunAgain reports whether c was allowed to run a job that the call last had already run. calls lists
// every call with the same run ID.
func (c *runOnceCall) mayRunAgain(last *runOnceCall, calls []*runOnceCall, log *history.Log) bool {
	if c.call.Rerun || c.call.Retry && !last.succeeded() {
		return c.clientOperation != last.clientOperation
	}
	elapsed := log.Lines[c.jobExecution.callSeq-1].At - log.Lines[last.callSeq-1].At
	expired := func(other *runOnceCall) bool {
		return other.call.TTL != 0 && float64(elapsed)*(1+maxClockDrift(log.Header())) >= float64(other.call.TTL) &&
			model.ParseScheduledTime(c.call.Data).IsZero()
	}
	return expired(last) || slices.ContainsFunc(calls, func(other *runOnceCall) bool {
		switch {
		case other.jobExecution != nil, other.callSeq > c.jobExecution.callSeq, other.returnSeq != 0 && other.returnSeq < last.callSeq:
			return false
		case other.call.Operation == history.OpDeleteRun:
			return other.result.Outcome != history.OutcomeRejected
		}
		// Another attempt replaced the record but never executed the job.
		return other.call.Rerun && c.call.Retry || (other.call.Rerun || other.call.Retry) && expired(other)
	})
}

// mayRunAgainAfterLoss reports whether a data loss since the call last allows c to run the job again. A restore that
// loses the record leaves a scheduled run unfinished, unless its clock was behind. Wiping a cluster does not.
func (c *runOnceCall) mayRunAgainAfterLoss(last *runOnceCall, losses []clusterDataLoss, log *history.Log) bool {
	if countDataLossesBetween(losses, c.call.Path, last.callSeq, c.jobExecution.callSeq) == 0 {
		return false
	}
	if c.call.Retry || c.call.Rerun {
		return true
	}
	unrestoredClusters := map[string]bool{}
	for _, l := range log.Lines[last.callSeq:c.jobExecution.callSeq] {
		switch e := l.Event.(type) {
		case history.DataLoss:
			if unrestoredClusters[l.Cluster] {
				return true
			}
			unrestoredClusters[l.Cluster] = true
		case history.Epoch:
			if !model.MayPrecedeRestore(c.call.Data, e.RestoredAtMs) {
				return true
			}
			delete(unrestoredClusters, l.Cluster)
		}
	}
	return len(unrestoredClusters) > 0
}

// checkJobRunOverlaps finds jobs that still consider their grant valid after the next job has begun.
// jobCalls is sorted by token.
func checkJobRunOverlaps(log *history.Log, jobCalls []*runOnceCall, result *Assessment) {
	lastValidSeqs, lastByPath := map[pathToken]uint64{}, map[string]*runOnceCall{}
	for _, interval := range ValidityIntervals(log) {
		lastValidSeqs[pathToken{interval.Path, interval.Token}] = interval.LastSeq
	}
	for _, c := range jobCalls {
		if last := lastByPath[c.call.Path]; last != nil {
			result.countCheck()
			if lastValidSeq := lastValidSeqs[pathToken{c.call.Path, last.jobExecution.call.Token}]; lastValidSeq > c.jobExecution.callSeq {
				result.reportViolation([]uint64{c.jobExecution.callSeq, lastValidSeq}, "runs %s and %s of %s overlap",
					last.call.Data, c.call.Data, c.call.Path)
			}
		}
		lastByPath[c.call.Path] = c
	}
}
