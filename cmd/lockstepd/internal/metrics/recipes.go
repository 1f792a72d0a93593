package metrics

import (
	"time"

	"lockstep/engine"
)

// rateDecided counts a rate limit decision. It is attributed to the namespace of the first limit in the request.
func (l *leaderMetrics) rateDecided(c *engine.TakePermits, d *engine.RateDecision) {
	if c.Withdraw || c.Peek {
		return
	}
	decision := "denied"
	if d.Allowed {
		decision = "allowed"
	} else if d.Queued {
		decision = "queued"
	}
	l.namespace(c.Limits[0].Path).rateDecisions.of(decision).Inc()
}

// runChanged updates the metrics when a run-once job ends. It also records the time of the last
// failure for alerting. A counter would not be enough, because Prometheus misses an increase that
// happens before the series is first scraped.
func (l *leaderMetrics) runChanged(run *engine.RunChange) {
	if run.Deleted || run.State == engine.RunRunning {
		return
	}
	n := l.namespace(run.Path)
	n.runsEnded.of(run.State).Inc()
	if run.State != engine.RunSucceeded {
		l.lastFailedRun.WithLabelValues(n.label).Set(float64(time.Now().Unix()))
	}
}
