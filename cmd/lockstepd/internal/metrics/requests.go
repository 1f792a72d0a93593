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
	ended        [serve.NumProtocols][serve.NumOutcomes]prometheus.Counter
	durations    [serve.NumProtocols]prometheus.Observer
	failedLogins [serve.NumProtocols]atomic.Uint64
	redisErrors  *prometheus.CounterVec
}

func newRequests(m *Metrics) *requestMetrics {
	ended := m.counter("lockstep_requests_total",
		"Total number of completed requests from clients connected to this node.", "protocol", "outcome")
	durations := m.histogram("lockstep_request_duration_seconds",
		"Request latency on this node, excluding streams and waits in a lock queue.", fast, "protocol")
	r := &requestMetrics{
		redisErrors: m.counter("lockstep_redis_errors_total",
			"Total number of Redis commands that returned an error. Client libraries may hide these errors.", "reason"),
	}
	for protocol := range serve.NumProtocols {
		r.durations[protocol] = durations.WithLabelValues(protocol.String())
		for outcome := range serve.NumOutcomes {
			r.ended[protocol][outcome] = ended.WithLabelValues(protocol.String(), outcome.String())
		}
	}
	for _, reason := range redis.ErrorReasons() {
		r.redisErrors.WithLabelValues(reason)
	}
	return r
}

// RecordRequest implements serve.RequestMeter.
func (m *Metrics) RecordRequest(protocol serve.Protocol, outcome serve.Outcome, took time.Duration) {
	m.requests.ended[protocol][outcome].Inc()
	if took != serve.NoLatency {
		m.requests.durations[protocol].Observe(took.Seconds())
	}
}

// RecordLoginFailure implements serve.RequestMeter.
func (m *Metrics) RecordLoginFailure(protocol serve.Protocol) {
	m.requests.failedLogins[protocol].Add(1)
}

// RecordRedisError implements serve.RequestMeter.
func (m *Metrics) RecordRedisError(reason string) {
	m.requests.redisErrors.WithLabelValues(reason).Inc()
}
