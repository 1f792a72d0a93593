package metrics

import (
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"lockstep/api/capacity"
	"lockstep/api/health"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes"
	"lockstep/nodes/serve"
	"lockstep/nodes/splitbrain"
)

type scrapeData struct {
	deps           Deps
	stats          nodes.Stats
	problems       health.Problems
	replicationLag serve.ReplicationLag
	capacityUsage  capacity.UsageReport
	// oldestWaitAges and oldestBlockingGrantAges are keyed by namespace.
	oldestWaitAges, oldestBlockingGrantAges map[string]time.Duration
	// failedLogins is keyed by protocol.
	failedLogins map[string]uint64
	// diskFreeBytes is nil if the free space is unknown. backupStatus is nil if scheduled backups are
	// disabled.
	diskFreeBytes *uint64
	backupStatus  *lockstepv1.ScheduledBackups
	certificates  []Certificate
}

type emitSampleFunc func(value float64, labels ...string)

type declareMetricFunc func(name string, kind Kind, help string, labels ...string) emitSampleFunc

// reportAll declares the scrape-time metrics and emits their values.
func (d *scrapeData) reportAll(metric declareMetricFunc) {
	gauge := func(name, help string, value float64) { metric(name, KindGauge, help)(value) }
	counter := func(name, help string, value float64) { metric(name, KindCounter, help)(value) }
	s := &d.stats
	gauge("lockstep_leader", "Whether this node is the leader (1) or not (0).", boolToFloat(s.IsServingAsLeader))
	gauge("lockstep_ready", "Whether this node can serve clients (1) or not (0). Matches `/readyz`.",
		boolToFloat(len(d.problems.NodeFailures(d.deps.NodeID)) == 0))
	problem := metric("lockstep_problem", KindGauge, "Whether this node is reporting the given health problem (1) or not (0).", "code",
		"severity")
	for _, code := range health.NodeLocalCodes() {
		problem(boolToFloat(d.problems.HasCode(code)), string(code), string(code.Severity()))
	}
	gauge("lockstep_raft_term", "Current Raft term. Increases with each election.", float64(s.Raft.Term))
	gauge("lockstep_raft_commit_index", "Index of the last log entry known to be committed.", float64(s.Raft.CommitIndex))
	gauge("lockstep_raft_applied_index", "Index of the last log entry applied by this node.", float64(s.AppliedIndex))
	gauge("lockstep_lag_entries", "Number of entries committed by the leader but not yet applied by this node.",
		float64(d.replicationLag.EntriesBehind))
	gauge("lockstep_lag_seconds", "Time since this node was last confirmed to be up to date. Keeps growing during a network partition.",
		d.replicationLag.SinceUpToDate.Seconds())
	gauge("lockstep_raft_snapshot_index", "Index of the last log entry in the latest snapshot.", float64(s.Raft.SnapshotIndex))
	gauge("lockstep_sessions", "Number of open sessions in the cluster.", float64(s.EngineCounts.Sessions))
	gauge("lockstep_leases", "Number of leases in the cluster that are holding or waiting for locks.", float64(s.EngineCounts.Leases))
	gauge("lockstep_locks", "Number of locks in the cluster with a holder, waiter, lock delay or value.", float64(s.EngineCounts.Locks))
	gauge("lockstep_grants", "Number of active grants in the cluster.", float64(s.EngineCounts.Grants))
	gauge("lockstep_waiters", "Number of requests in the cluster that are waiting for a lock.", float64(s.EngineCounts.Waiters))
	counter("lockstep_client_requests_total", "Total number of requests from clients connected to this node, excluding heartbeats.",
		float64(s.RequestCount))
	counter("lockstep_bugs_total",
		"Total number of requests that failed with an internal error. See the node's log for details.", float64(s.PanicCount))
	counter("lockstep_failed_validations_total", "Total number of validation requests for grants that no longer exist.",
		float64(s.FailedGrantValidations))
	counter("lockstep_audit_lost_total",
		"Total number of audit records dropped because of overload or write errors.", float64(s.AuditRecordsLost))
	counter("lockstep_watches_dropped_total", "Total number of watches closed because the client was too slow.",
		float64(s.Watches.SlowWatchesClosed))
	counter("lockstep_log_written_bytes_total", "Total bytes of entries written to the Raft log.", float64(s.Raft.LogBytesWritten))
	counter("lockstep_snapshots_received_total", "Total number of snapshots received from the leader to catch up.",
		float64(s.Raft.SnapshotsReceived))
	gauge("lockstep_disk_slow_write_seconds",
		"Duration of the disk write in progress, or of a slow write (250 ms or more) in the last minute.", s.Raft.SlowestRecentWrite.Seconds())
	free := metric("lockstep_disk_free_bytes", KindGauge, "Available space on the data volume, in bytes.")
	if d.diskFreeBytes != nil {
		free(float64(*d.diskFreeBytes))
	}

	build := metric("lockstep_build_info", KindGauge, "Build information. The value is always 1.", "version", "go_version")
	build(1, d.deps.Version, runtime.Version())
	node := metric("lockstep_node_info", KindGauge, "Node ID and cluster name. The value is always 1.", "node", "cluster")
	node(1, d.deps.NodeID, d.deps.ClusterName)
	connections := metric("lockstep_client_connections", KindGauge,
		"Number of client connections, either `direct` or `relayed` to the leader by other nodes.", "route")
	connections(float64(s.DirectClients), "direct")
	connections(float64(s.RelayedClients), "relayed")
	peers := metric("lockstep_peer_connected", KindGauge, "Whether this node is connected to the peer (1) or not (0).", "peer")
	for peer, connected := range s.Peers.ConnectedByNode {
		peers(boolToFloat(connected), peer)
	}
	split := metric("lockstep_split_brain", KindGauge,
		"Whether this node has detected a split brain (1) or not (0), by kind: `diverged_replica`, `copied_disk` or `rival_cluster`.", "kind")
	for _, kind := range splitbrain.AllKinds() {
		split(boolToFloat(slices.ContainsFunc(s.SplitBrainFindings, func(f splitbrain.Finding) bool { return f.Kind == kind })), string(kind))
	}
	rejected := metric("lockstep_streams_rejected_total", KindCounter,
		"Total number of client and peer streams rejected by this node.", "reason")
	for code, n := range s.Peers.RejectedStreams {
		rejected(float64(n), strings.ToLower(strings.TrimPrefix(code.String(), "CODE_")))
	}
	limited := metric("lockstep_client_limited_total", KindCounter, "Number of times a client exceeded its principal's fair share.", "kind")
	for kind, usage := range s.Peers.ResourceUsage {
		limited(float64(usage.RejectedCount), kind.MetricLabel())
	}
	d.reportCapacity(metric)
	d.reportBlockedRequests(metric)
	d.reportCredentials(metric)
	d.reportBackups(metric)
	d.reportRoutes(metric)
}

func (d *scrapeData) reportCapacity(metric declareMetricFunc) {
	used := metric("lockstep_capacity_used", KindGauge, "Current usage of a limited resource, as a count or in bytes.", "limit")
	limit := metric("lockstep_capacity_limit", KindGauge, "Value of `lockstep_capacity_used` at which requests are rejected.", "limit")
	for l, u := range d.capacityUsage {
		used(float64(u.Used), l.Name)
		limit(float64(u.Limit), l.Name)
	}
}

func (d *scrapeData) reportBlockedRequests(metric declareMetricFunc) {
	wait := metric("lockstep_oldest_wait_seconds", KindGauge,
		"Age of the oldest waiting or polling request, excluding paths in `alerts.ignore`. Always 0 on followers.", namespaceLabelName)
	for name, age := range d.oldestWaitAges {
		wait(age.Seconds(), name)
	}
	grant := metric("lockstep_oldest_blocking_grant_seconds", KindGauge,
		"Age of the oldest grant blocking another client, excluding paths in `alerts.ignore`. Always 0 on followers.", namespaceLabelName)
	for name, age := range d.oldestBlockingGrantAges {
		grant(age.Seconds(), name)
	}
}

func (d *scrapeData) reportCredentials(metric declareMetricFunc) {
	logins := metric("lockstep_failed_logins_total", KindCounter,
		"Total number of authentication failures, for passwords (`http`, `redis`) and certificates (`tls`).", "protocol")
	for protocol, n := range d.failedLogins {
		logins(float64(n), protocol)
	}
	passwords := metric("lockstep_password_expiry_timestamp_seconds", KindGauge,
		"Unix time at which a password expires. Reported for the next 20 passwords to expire, until one hour after expiry.", "password_id")
	for _, p := range nextPasswordsToExpire(d.stats.PasswordExpiries, time.Now()) {
		passwords(float64(p.ExpiresAt.Unix()), p.ID)
	}
	expiry := metric("lockstep_certificate_expiry_timestamp_seconds", KindGauge,
		"Unix time at which the certificate expires.", "certificate")
	for _, c := range d.certificates {
		expiry(float64(c.NotAfter.Unix()), c.Name)
	}
}

func (d *scrapeData) reportBackups(metric declareMetricFunc) {
	last := metric("lockstep_last_backup_timestamp_seconds", KindGauge,
		"Unix time of this node's last scheduled backup, or 0 if there is none.")
	interval := metric("lockstep_backup_interval_seconds", KindGauge, "Configured backup interval (`backup.every`).")
	failures := metric("lockstep_backup_failures_total", KindCounter, "Total number of failed scheduled backups.")
	if b := d.backupStatus; b != nil {
		last(time.Duration(b.GetLastUnixNs()).Seconds())
		interval(time.Duration(b.GetIntervalNs()).Seconds())
		failures(float64(b.GetFailures()))
	}
}

// scrapeCollector is a Prometheus collector that reads the node's counters once per scrape.
type scrapeCollector struct {
	metrics     *Metrics
	descsByName map[string]*prometheus.Desc
}

var _ prometheus.Collector = (*scrapeCollector)(nil)

func newScrapeCollector(m *Metrics) *scrapeCollector {
	s := &scrapeCollector{metrics: m, descsByName: map[string]*prometheus.Desc{}}
	new(scrapeData).reportAll(func(name string, kind Kind, help string, labels ...string) emitSampleFunc {
		m.addDescription(name, kind, help, labels)
		s.descsByName[name] = prometheus.NewDesc(name, help, labels, nil)
		return func(float64, ...string) {}
	})
	return s
}

// Describe implements prometheus.Collector.
func (s *scrapeCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range s.descsByName {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (s *scrapeCollector) Collect(ch chan<- prometheus.Metric) {
	deps := s.metrics.deps
	r := scrapeData{
		deps: deps, replicationLag: deps.ReplicationLag(), stats: deps.Stats(), problems: deps.Problems(), capacityUsage: deps.CapacityUsage(),
	}
	blocked, labels := deps.BlockedRequests(), s.metrics.leaderMetrics.namespaceLabels
	r.oldestWaitAges = labels.oldestAgeByNamespace(blocked.WaitAges, s.metrics.alertIgnoredPaths)
	r.oldestBlockingGrantAges = labels.oldestAgeByNamespace(blocked.GrantAges, s.metrics.alertIgnoredPaths)
	r.failedLogins = map[string]uint64{"tls": deps.RejectedCertCount()}
	for _, protocol := range []serve.Protocol{serve.ProtocolHTTP, serve.ProtocolRedis} {
		r.failedLogins[protocol.String()] = s.metrics.requestMetrics.failedLogins[protocol].Load()
	}
	r.backupStatus, r.certificates = s.metrics.backupStatus.Load(), deps.Certificates()
	if free, err := deps.DiskFreeBytes(); err == nil {
		r.diskFreeBytes = &free
	}
	r.reportAll(func(name string, kind Kind, _ string, _ ...string) emitSampleFunc {
		valueType := prometheus.GaugeValue
		if kind == KindCounter {
			valueType = prometheus.CounterValue
		}
		return func(value float64, labels ...string) {
			ch <- prometheus.MustNewConstMetric(s.descsByName[name], valueType, value, labels...)
		}
	})
}

func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
