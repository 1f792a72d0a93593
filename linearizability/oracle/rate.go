package oracle

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// Rate checks rate limits from the application's point of view, using true time. It does not use the model.
var Rate = Oracle{history.OracleRateLimit, "In any interval, a limiter allows at most its burst plus the refilled permits. " +
	"A call keeps its request ID across retries.", checkRate}

// limiterCall pairs a client call with one of the rate limits that it used.
type limiterCall struct {
	*operation
	history.RateLimit
}

func checkRate(log *history.Log) Assessment {
	var v Assessment
	byLimiter := map[string][]limiterCall{}
	for _, op := range operationsOf(log) {
		for _, l := range op.call.Limits.Items() {
			name := fmt.Sprintf("%q %q %v", l.Path, l.Key, (l.Period + time.Millisecond - 1).Truncate(time.Millisecond))
			byLimiter[name] = append(byLimiter[name], limiterCall{op, l})
		}
	}
	losses := lossesOf(log)
	for _, name := range slices.Sorted(maps.Keys(byLimiter)) {
		checkLimiter(log, byLimiter[name], losses, &v)
	}
	checkRequestIDs(log, &v)
	return v
}

// checkLimiter checks that a limiter did not allow too many permits between the start of any allowed
// call and the end of another. If the calls use different settings, the largest rate and burst apply.
// Each reset or data loss permits one additional burst.
func checkLimiter(log *history.Log, calls []limiterCall, losses []loss, v *Assessment) {
	var allowed, resets []limiterCall
	var rate, burst float64
	for _, c := range calls {
		rate, burst = max(rate, float64(c.Rate)/c.Period.Seconds()), max(burst, float64(c.Burst))
		switch {
		case c.call.Operation == history.OpResetLimiter && c.result.Outcome != history.OutcomeRejected:
			resets = append(resets, c)
		case c.succeeded():
			allowed = append(allowed, c)
		}
	}
	rate *= 1 + drift(log.Header())
	slices.SortFunc(allowed, func(a, b limiterCall) int { return cmp.Compare(a.ended, b.ended) })
	for _, from := range allowed {
		var permits uint64
		for _, to := range allowed {
			if to.seq < from.seq {
				continue
			}
			permits += to.Cost
			bursts := 1 + lossesBetween(losses, from.Path, from.seq, to.ended)
			for _, reset := range resets {
				if reset.seq < to.ended && (reset.ended > from.seq || !reset.succeeded()) {
					bursts++
				}
			}
			v.checked()
			elapsed := log.Lines[to.ended-1].At - log.Lines[from.seq-1].At
			if limit := float64(bursts)*burst + rate*elapsed.Seconds(); float64(permits) > limit {
				v.broke([]uint64{from.seq, to.ended}, "%s, key %q, allows %d permits within %v; the limit is %.2f",
					from.Path, from.Key, permits, elapsed, limit)
				return
			}
		}
	}
}

// checkRequestIDs checks that no client uses more than one request ID per call.
func checkRequestIDs(log *history.Log, v *Assessment) {
	unused, seen := map[string]int{}, map[string]bool{}
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.Call:
			if e.Limits != "" {
				unused[e.Client]++
			}
		case history.Request:
			if id := e.Command.RequestID; id != "" && !seen[id] {
				seen[id] = true
				unused[e.Client]--
				if unused[e.Client] < 0 {
					v.broke([]uint64{l.Seq}, "%s retries %s with a new request ID", e.Client, e.Command)
				}
			}
		}
	}
}
