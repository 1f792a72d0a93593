package metrics

import (
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"lockstep/gateway/redis"
	"lockstep/nodes/serve"
)

// requestMetrics measures requests from directly connected clients. All series are initialized up
// front, because Prometheus misses the first increase of a new series.
type requestMetrics struct {
	completedRequests   [serve.NumProtocols][serve.NumOutcomes]prometheus.Counter
	durationsByProtocol [serve.NumProtocols]prometheus.Observer
	failedLogins        [serve.NumProtocols]atomic.Uint64
	redisErrors         *prometheus.CounterVec
}

func newRequestMetrics(m *Metrics) *requestMetrics {
	completed := m.registerCounter("lockstep_requests_total",
		"Total number of completed requests from clients connected to this node.", "protocol", "outcome")
	durations := m.registerHistogram("lockstep_request_duration_seconds",
		"Request latency on this node, excluding streams and waits in a lock queue.", latencyBuckets, "protocol")
	r := &requestMetrics{
		redisErrors: m.registerCounter("lockstep_redis_errors_total",
			"Total number of Redis commands that returned an error. Client libraries may hide these errors.", "reason"),
	}
	for protocol := range serve.NumProtocols {
		r.durationsByProtocol[protocol] = durations.WithLabelValues(protocol.String())
		for outcome := range serve.NumOutcomes {
			r.completedRequests[protocol][outcome] = completed.WithLabelValues(protocol.String(), outcome.String())
		}
	}
	for _, reason := range redis.ErrorReasons() {
		r.redisErrors.WithLabelValues(reason)
	}
	return r
}

// RecordRequest implements serve.RequestMeter.
func (m *Metrics) RecordRequest(protocol serve.Protocol, outcome serve.Outcome, took time.Duration) {
	m.requestMetrics.completedRequests[protocol][outcome].Inc()
	if took != serve.LatencyNotMeasured {
		m.requestMetrics.durationsByProtocol[protocol].Observe(took.Seconds())
	}
}

// RecordLoginFailure implements serve.RequestMeter.
func (m *Metrics) RecordLoginFailure(protocol serve.Protocol) {
	m.requestMetrics.failedLogins[protocol].Add(1)
}

// RecordRedisError implements serve.RequestMeter.
func (m *Metrics) RecordRedisError(reason string) {
	m.requestMetrics.redisErrors.WithLabelValues(reason).Inc()
}
