package metrics

import (
	"time"

	"lockstep/engine"
)

// recordRateLimitDecision counts a rate limit decision. It is attributed to the namespace of the
// first limit in the request.
func (l *leaderMetrics) recordRateLimitDecision(c *engine.TakePermits, d *engine.RateDecision) {
	if c.Withdraw || c.Peek {
		return
	}
	decision := "denied"
	if d.Allowed {
		decision = "allowed"
	} else if d.Queued {
		decision = "queued"
	}
	l.metricsForPath(c.Limits[0].Path).rateLimitDecisions.get(decision).Inc()
}

// recordJobRunEnd updates the metrics when a run-once job ends. It also records the time of the last
// failure for alerting. A counter would not be enough, because Prometheus misses an increase that
// happens before the series is first scraped.
func (l *leaderMetrics) recordJobRunEnd(run *engine.RunChange) {
	if run.Deleted || run.State == engine.RunRunning {
		return
	}
	n := l.metricsForPath(run.Path)
	n.jobRunsEnded.get(run.State).Inc()
	if run.State != engine.RunSucceeded {
		l.lastJobFailureTime.WithLabelValues(n.label).Set(float64(time.Now().Unix()))
	}
}
