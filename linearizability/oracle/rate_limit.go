package oracle

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// RateLimit checks rate limits from the application's point of view, using true time. It does not use the model.
var RateLimit = Oracle{history.OracleRateLimit, "In any interval, a limiter allows at most its burst plus the refilled permits. " +
	"A call keeps its request ID across retries.", checkRateLimit}

// limiterCall pairs a client call with one of the rate limits that it used.
type limiterCall struct {
	*clientOperation
	history.RateLimit
}

func checkRateLimit(log *history.Log) Assessment {
	var result Assessment
	callsByLimiter := map[string][]limiterCall{}
	for _, op := range collectOperations(log) {
		for _, limit := range op.call.Limits.Items() {
			name := fmt.Sprintf("%q %q %v", limit.Path, limit.Key, (limit.Period + time.Millisecond - 1).Truncate(time.Millisecond))
			callsByLimiter[name] = append(callsByLimiter[name], limiterCall{op, limit})
		}
	}
	losses := collectDataLosses(log)
	for _, name := range slices.Sorted(maps.Keys(callsByLimiter)) {
		checkLimiter(log, callsByLimiter[name], losses, &result)
	}
	checkRequestIDs(log, &result)
	return result
}

// checkLimiter checks that a limiter did not allow too many permits between the start of any allowed
// call and the end of another. If the calls use different settings, the largest rate and burst apply.
// Each reset or data loss permits one additional burst.
func checkLimiter(log *history.Log, calls []limiterCall, losses []clusterDataLoss, result *Assessment) {
	var allowed, resets []limiterCall
	var rate, burst float64
	for _, c := range calls {
		rate, burst = max(rate, float64(c.Rate)/c.Period.Seconds()), max(burst, float64(c.Burst))
		switch {
		case c.call.Operation == history.OpResetLimiter && c.result.Outcome != history.OutcomeRejected:
			resets = append(resets, c)
		case c.call.Operation == history.OpTakePermits && c.succeeded():
			allowed = append(allowed, c)
		}
	}
	rate *= 1 + maxClockDrift(log.Header())
	slices.SortFunc(allowed, func(a, b limiterCall) int { return cmp.Compare(a.returnSeq, b.returnSeq) })
	for _, first := range allowed {
		var permits uint64
		for _, last := range allowed {
			if last.callSeq < first.callSeq {
				continue
			}
			permits += last.Cost
			bursts := 1 + countDataLossesBetween(losses, first.Path, first.callSeq, last.returnSeq)
			for _, reset := range resets {
				if reset.callSeq < last.returnSeq && (reset.returnSeq > first.callSeq || !reset.succeeded()) {
					bursts++
				}
			}
			result.countCheck()
			elapsed := log.Lines[last.returnSeq-1].At - log.Lines[first.callSeq-1].At
			if limit := float64(bursts)*burst + rate*elapsed.Seconds(); float64(permits) > limit {
				result.reportViolation([]uint64{first.callSeq, last.returnSeq}, "%s, key %q, allows %d permits within %v; the limit is %.2f",
					first.Path, first.Key, permits, elapsed, limit)
				return
			}
		}
	}
}

// checkRequestIDs checks that no client uses more than one request ID per call.
func checkRequestIDs(log *history.Log, result *Assessment) {
	unusedIDCounts, seen := map[string]int{}, map[string]bool{}
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.Call:
			if e.Limits != "" {
				unusedIDCounts[e.Client]++
			}
		case history.Request:
			if id := e.Command.RequestID; id != "" && !seen[id] {
				seen[id] = true
				unusedIDCounts[e.Client]--
				if unusedIDCounts[e.Client] < 0 {
					result.reportViolation([]uint64{l.Seq}, "%s retries %s with a new request ID", e.Client, e.Command)
				}
			}
		}
	}
}
