package metrics

import (
	"net/http"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"lockstep/api/capacity"
	"lockstep/api/health"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes"
	"lockstep/nodes/serve"
)

const (
	// maxConcurrentScrapes limits the number of in-flight scrapes. Additional scrapes receive a 503.
	maxConcurrentScrapes = 8
	scrapeTimeout        = 10 * time.Second
)

// Certificate is a certificate whose expiry is reported.
type Certificate struct {
	// Name identifies the certificate, such as "node".
	Name     string
	NotAfter time.Time
}

// Deps holds the data sources read at scrape time. All fields are required.
type Deps struct {
	NodeID, ClusterName, Version string
	// Stats returns the node's counters, and Problems its health.
	Stats    func() nodes.Stats
	Problems func() health.Problems
	// CapacityUsage returns the usage of all limits.
	CapacityUsage func() capacity.UsageReport
	// BlockedRequests returns the waiting requests and the grants blocking them.
	BlockedRequests func() serve.BlockingAges
	// ReplicationLag queries the leader for this node's replication lag.
	ReplicationLag func() serve.ReplicationLag
	// RejectedCertCount returns the number of connections rejected because of a bad certificate.
	RejectedCertCount func() uint64
	// DiskFreeBytes returns the available space on the data volume, in bytes.
	DiskFreeBytes func() (uint64, error)
	// Certificates returns the certificates in use.
	Certificates func() []Certificate
}

// Metrics holds a node's Prometheus metrics.
type Metrics struct {
	deps              Deps
	registry          *prometheus.Registry
	descriptions      []Description
	alertIgnoredPaths engine.IgnoredPaths

	leaderMetrics     leaderMetrics
	requestMetrics    *requestMetrics
	heartbeatDuration prometheus.Observer
	sessionExpiryLag  prometheus.Observer
	logWriteDuration  prometheus.Observer
	logEntriesWritten prometheus.Counter
	// backupStatus is nil if scheduled backups are disabled.
	backupStatus atomic.Pointer[lockstepv1.ScheduledBackups]
}

// New creates a node's metrics. Pass the result to the node as its Observer, and wrap the log store
// with InstrumentLogStore. ignore is the value of alerts.ignore.
func New(ignore ...string) *Metrics {
	m := &Metrics{registry: prometheus.NewRegistry(), alertIgnoredPaths: ignore}
	m.leaderMetrics, m.requestMetrics = newLeaderMetrics(m), newRequestMetrics(m)
	m.heartbeatDuration = m.registerHistogram("lockstep_heartbeat_duration_seconds",
		"Time taken by the leader to acknowledge a heartbeat.", latencyBuckets).WithLabelValues()
	m.sessionExpiryLag = m.registerHistogram("lockstep_expiry_lag_seconds",
		"Time taken by the leader to detect that a session's deadline has passed.", latencyBuckets).WithLabelValues()
	m.logWriteDuration = m.registerHistogram("lockstep_log_write_duration_seconds",
		"Latency of Raft log writes, including fsync.", latencyBuckets).WithLabelValues()
	m.logEntriesWritten = m.registerCounter("lockstep_log_written_entries_total",
		"Total number of entries written to the Raft log.").WithLabelValues()
	m.registry.MustRegister(newScrapeCollector(m), collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return m
}

// SetDataSources sets the data sources. It must be called before the first scrape or call to Samples.
func (m *Metrics) SetDataSources(deps Deps) { m.deps = deps }

// Handler serves the metrics in the Prometheus exposition formats.
func (m *Metrics) Handler() http.Handler {
	return promhttp.HandlerFor(m.registry, promhttp.HandlerOpts{
		ErrorHandling: promhttp.ContinueOnError, MaxRequestsInFlight: maxConcurrentScrapes, Timeout: scrapeTimeout,
	})
}

// ObserveHeartbeat implements nodes.MetricsObserver.
func (m *Metrics) ObserveHeartbeat(took time.Duration) { m.heartbeatDuration.Observe(took.Seconds()) }

// ObserveExpiry implements nodes.MetricsObserver.
func (m *Metrics) ObserveExpiry(late time.Duration) { m.sessionExpiryLag.Observe(late.Seconds()) }

// SetBackupStatus updates the scheduled backup metrics. The caller must not modify state afterward.
func (m *Metrics) SetBackupStatus(state *lockstepv1.ScheduledBackups) { m.backupStatus.Store(state) }

func (m *Metrics) addDescription(name string, kind Kind, help string, labels []string) {
	m.descriptions = append(m.descriptions, Description{Name: name, Kind: kind, Help: help, Labels: labels})
}

func (m *Metrics) registerCounter(name, help string, labels ...string) *prometheus.CounterVec {
	m.addDescription(name, KindCounter, help, labels)
	v := prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
	m.registry.MustRegister(v)
	return v
}

func (m *Metrics) registerGauge(name, help string, labels ...string) *prometheus.GaugeVec {
	m.addDescription(name, KindGauge, help, labels)
	v := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: name, Help: help}, labels)
	m.registry.MustRegister(v)
	return v
}

func (m *Metrics) registerHistogram(name, help string, buckets []float64, labels ...string) *prometheus.HistogramVec {
	m.addDescription(name, KindHistogram, help, labels)
	v := prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: name, Help: help, Buckets: buckets}, labels)
	m.registry.MustRegister(v)
	return v
}
