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

// reading is what one scrape has read from the node.
type reading struct {
	deps     Deps
	stats    nodes.Stats
	problems health.Problems
	lag      serve.Lag
	capacity capacity.Report
	// waits and grants have the oldest ones by namespace.
	waits, grants map[string]time.Duration
	// failedLogins has a count for each value of the label.
	failedLogins map[string]uint64
	// free is nil if the free space is unknown, and backups if the node writes none by itself.
	free         *uint64
	backups      *lockstepv1.ScheduledBackups
	certificates []Certificate
}

// series reports the value of a metric with these values of its labels.
type series func(value float64, labels ...string)

// declare declares a metric.
type declare func(name string, kind Kind, help string, labels ...string) series

// report declares each metric that is read at a scrape, and reports its values.
func (r *reading) report(metric declare) {
	gauge := func(name, help string, value float64) { metric(name, Gauge, help)(value) }
	counter := func(name, help string, value float64) { metric(name, Counter, help)(value) }
	s := &r.stats
	gauge("lockstep_leader", "1 while this node serves as leader, else 0", number(s.Serving))
	gauge("lockstep_ready", "1 while this node can serve clients, else 0; like `/readyz`", number(len(r.problems.Failures(r.deps.Node)) == 0))
	problem := metric("lockstep_problem", Gauge, "1 while this node reports the [problem](run.md#health), else 0", "code", "severity")
	for _, code := range health.NodeCodes() {
		problem(number(r.problems.Has(code)), string(code), string(code.Severity()))
	}
	gauge("lockstep_raft_term", "current Raft term; it rises with each election", float64(s.Raft.Term))
	gauge("lockstep_raft_commit_index", "index of the last log entry that this node knows to be committed", float64(s.Raft.CommitIndex))
	gauge("lockstep_raft_applied_index", "index of the last log entry that this node has applied", float64(s.Index))
	gauge("lockstep_lag_entries", "committed log entries that this node has not applied, as the leader has told it", float64(r.lag.Entries))
	gauge("lockstep_lag_seconds", "time since this node last proved that it was up to date; also grows while it is cut off",
		r.lag.Time.Seconds())
	gauge("lockstep_raft_snapshot_index", "index of the last log entry in the newest snapshot", float64(s.Raft.SnapshotIndex))
	gauge("lockstep_sessions", "open sessions; the same on all nodes", float64(s.Counts.Sessions))
	gauge("lockstep_leases", "leases that hold or wait; the same on all nodes", float64(s.Counts.Leases))
	gauge("lockstep_locks", "locks with a holder, waiter, lock delay or value; the same on all nodes", float64(s.Counts.Locks))
	gauge("lockstep_grants", "current grants; the same on all nodes", float64(s.Counts.Grants))
	gauge("lockstep_waiters", "requests that wait for a lock; the same on all nodes", float64(s.Counts.Waiters))
	counter("lockstep_client_requests_total", "requests from clients that are connected to this node, without heartbeats", float64(s.Requests))
	counter("lockstep_bugs_total", "requests that this node could not answer because of a bug; its log has the details", float64(s.Bugs))
	counter("lockstep_failed_validations_total", "times that a client asked the leader whether its grant still exists, and it did not",
		float64(s.FailedValidations))
	counter("lockstep_audit_lost_total",
		"audit records that this node dropped, because they arrived too fast or could not be written", float64(s.AuditLost))
	counter("lockstep_watches_dropped_total", "watches that this node ended because their clients read too slowly", float64(s.Watches.TooSlow))
	counter("lockstep_log_written_bytes_total", "bytes of entries written to the log on disk", float64(s.Raft.LogBytes))
	counter("lockstep_snapshots_received_total", "snapshots that this node received because it was far behind", float64(s.Raft.Installs))
	gauge("lockstep_disk_slow_write_seconds",
		"how long the disk takes for its current write, or took for one of 250 ms or more in the last minute", s.Raft.SlowWrite.Seconds())
	free := metric("lockstep_disk_free_bytes", Gauge, "bytes that can still be written to the file system of the data directory")
	if r.free != nil {
		free(float64(*r.free))
	}

	build := metric("lockstep_build_info", Gauge, "always 1; the version of this program", "version", "go_version")
	build(1, r.deps.Version, runtime.Version())
	node := metric("lockstep_node_info", Gauge, "always 1; the ID of this node and the name of its cluster", "node", "cluster")
	node(1, r.deps.Node, r.deps.Cluster)
	connections := metric("lockstep_client_connections", Gauge,
		"client connections: `direct` ones to this node, and those that other nodes have `relayed` to it as leader", "route")
	connections(float64(s.Clients), "direct")
	connections(float64(s.Relayed), "relayed")
	peers := metric("lockstep_peer_connected", Gauge, "1 while this node is connected to the other node, else 0", "peer")
	for peer, connected := range s.Peers.Connected {
		peers(number(connected), peer)
	}
	split := metric("lockstep_split_brain", Gauge,
		"1 while this node sees a `diverged_replica`, `copied_disk` or `rival_cluster`, else 0", "kind")
	for _, kind := range splitbrain.Kinds() {
		split(number(slices.ContainsFunc(s.SplitBrain, func(f splitbrain.Finding) bool { return f.Kind == kind })), string(kind))
	}
	rejected := metric("lockstep_streams_rejected_total", Counter, "streams of clients and nodes that this node rejected", "reason")
	for code, n := range s.Peers.Rejected {
		rejected(float64(n), strings.ToLower(strings.TrimPrefix(code.String(), "CODE_")))
	}
	limited := metric("lockstep_client_limited_total", Counter, "times that a client exceeded its principal's share", "kind")
	for kind, usage := range s.Peers.Used {
		limited(float64(usage.Rejected), kind.Label())
	}
	r.reportCapacity(metric)
	r.reportBlocked(metric)
	r.reportCredentials(metric)
	r.reportBackups(metric)
	r.reportRoutes(metric)
}

func (r *reading) reportCapacity(metric declare) {
	used := metric("lockstep_capacity_used", Gauge, "usage of a limit, as a count or in bytes; see [capacity](#capacity)", "limit")
	limit := metric("lockstep_capacity_limit", Gauge, "value of `lockstep_capacity_used` at which rejections begin", "limit")
	for l, u := range r.capacity {
		used(float64(u.Used), l.Name)
		limit(float64(u.Limit), l.Name)
	}
}

func (r *reading) reportBlocked(metric declare) {
	wait := metric("lockstep_oldest_wait_seconds", Gauge,
		"for how long the oldest request has waited or kept trying, except in `alerts.ignore`; 0 on followers", namespaceLabel)
	for name, age := range r.waits {
		wait(age.Seconds(), name)
	}
	grant := metric("lockstep_oldest_blocking_grant_seconds", Gauge,
		"age of the oldest grant for which somebody waits or keeps trying, except in `alerts.ignore`; 0 on followers", namespaceLabel)
	for name, age := range r.grants {
		grant(age.Seconds(), name)
	}
}

func (r *reading) reportCredentials(metric declare) {
	logins := metric("lockstep_failed_logins_total", Counter,
		"credentials that this node rejected: passwords over `http` and `redis`, and certificates in `tls`", "protocol")
	for protocol, n := range r.failedLogins {
		logins(float64(n), protocol)
	}
	passwords := metric("lockstep_password_expiry_timestamp_seconds", Gauge,
		"when the password with this ID expires, in seconds since 1970; only the next 20, until an hour after their expiry", "password_id")
	for _, p := range nextToExpire(r.stats.Passwords, time.Now()) {
		passwords(float64(p.At.Unix()), p.ID)
	}
	expiry := metric("lockstep_certificate_expiry_timestamp_seconds", Gauge,
		"when the certificate expires, in seconds since 1970", "certificate")
	for _, c := range r.certificates {
		expiry(float64(c.NotAfter.Unix()), c.Name)
	}
}

func (r *reading) reportBackups(metric declare) {
	last := metric("lockstep_last_backup_timestamp_seconds", Gauge,
		"when this node wrote its last scheduled backup, in seconds since 1970; 0 if there is none")
	interval := metric("lockstep_backup_interval_seconds", Gauge, "time between two scheduled backups (`backup.every`)")
	failures := metric("lockstep_backup_failures_total", Counter, "scheduled backups that failed")
	if b := r.backups; b != nil {
		last(time.Duration(b.GetLastUnixNs()).Seconds())
		interval(time.Duration(b.GetEveryNs()).Seconds())
		failures(float64(b.GetFailures()))
	}
}

// snapshot reads the node's counters once for each scrape.
type snapshot struct {
	metrics *Metrics
	descs   map[string]*prometheus.Desc
}

var _ prometheus.Collector = (*snapshot)(nil)

func newSnapshot(m *Metrics) *snapshot {
	s := &snapshot{metrics: m, descs: map[string]*prometheus.Desc{}}
	new(reading).report(func(name string, kind Kind, help string, labels ...string) series {
		m.describe(name, kind, help, labels)
		s.descs[name] = prometheus.NewDesc(name, help, labels, nil)
		return func(float64, ...string) {}
	})
	return s
}

// Describe implements prometheus.Collector.
func (s *snapshot) Describe(to chan<- *prometheus.Desc) {
	for _, d := range s.descs {
		to <- d
	}
}

// Collect implements prometheus.Collector.
func (s *snapshot) Collect(to chan<- prometheus.Metric) {
	deps := s.metrics.deps
	r := reading{deps: deps, lag: deps.Lag(), stats: deps.Stats(), problems: deps.Problems(), capacity: deps.Capacity()}
	blocked, labels := deps.Blocked(), s.metrics.led.labels
	r.waits, r.grants = labels.oldest(blocked.Waits, s.metrics.ignore), labels.oldest(blocked.Grants, s.metrics.ignore)
	r.failedLogins = map[string]uint64{"tls": deps.RejectedCertificates()}
	for _, protocol := range []serve.Protocol{serve.ProtocolHTTP, serve.ProtocolRedis} {
		r.failedLogins[protocol.String()] = s.metrics.requests.failedLogins[protocol].Load()
	}
	r.backups, r.certificates = s.metrics.backups.Load(), deps.Certificates()
	if free, err := deps.DiskFree(); err == nil {
		r.free = &free
	}
	r.report(func(name string, kind Kind, _ string, _ ...string) series {
		of := prometheus.GaugeValue
		if kind == Counter {
			of = prometheus.CounterValue
		}
		return func(value float64, labels ...string) {
			to <- prometheus.MustNewConstMetric(s.descs[name], of, value, labels...)
		}
	})
}

func number(yes bool) float64 {
	if yes {
		return 1
	}
	return 0
}
