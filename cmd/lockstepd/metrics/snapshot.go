package metrics

import (
	"runtime"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"lockstep/nodes"
)

// snapshot reads the node's counters once for each scrape.
type snapshot struct {
	metrics *Metrics
	plain   []plain
	// The following metrics have labels.
	build, node, connections, peers, refused, used, limited, certificates *prometheus.Desc
	// The following metrics exist only on nodes that write backups by themselves.
	lastBackup, backupInterval, backupFailures *prometheus.Desc
}

// plain is a metric without labels that is read from the node's counters.
type plain struct {
	desc *prometheus.Desc
	kind prometheus.ValueType
	read func(s *nodes.Stats) float64
}

func newSnapshot(m *Metrics) *snapshot {
	s := &snapshot{metrics: m}
	for _, p := range []struct {
		name string
		kind Kind
		help string
		read func(s *nodes.Stats) float64
	}{
		{"lockstep_leader", Gauge, "1 while this node serves as leader, else 0", func(s *nodes.Stats) float64 { return number(s.Serving) }},
		{"lockstep_ready", Gauge, "1 while this node can serve clients, else 0; like `/readyz`", func(*nodes.Stats) float64 {
			return number(m.deps.Ready() == nil)
		}},
		{"lockstep_raft_term", Gauge, "current Raft term; it rises with each election", func(s *nodes.Stats) float64 {
			return float64(s.Raft.Term)
		}},
		{"lockstep_raft_commit_index", Gauge, "index of the last log entry that this node knows to be committed", func(s *nodes.Stats) float64 {
			return float64(s.Raft.CommitIndex)
		}},
		{"lockstep_raft_applied_index", Gauge, "index of the last log entry that this node has applied", func(s *nodes.Stats) float64 {
			return float64(s.Index)
		}},
		{"lockstep_raft_snapshot_index", Gauge, "index of the last log entry in the newest snapshot", func(s *nodes.Stats) float64 {
			return float64(s.Raft.SnapshotIndex)
		}},
		{"lockstep_sessions", Gauge, "open sessions; the same on all nodes", func(s *nodes.Stats) float64 { return float64(s.Counts.Sessions) }},
		{"lockstep_locks", Gauge, "locks with a holder, waiter, lock delay or value; the same on all nodes", func(s *nodes.Stats) float64 {
			return float64(s.Counts.Locks)
		}},
		{"lockstep_grants", Gauge, "current grants; the same on all nodes", func(s *nodes.Stats) float64 { return float64(s.Counts.Grants) }},
		{"lockstep_waiters", Gauge, "requests that wait for a lock; the same on all nodes", func(s *nodes.Stats) float64 {
			return float64(s.Counts.Waiters)
		}},
		{
			"lockstep_client_requests_total", Counter, "requests from clients that are connected to this node, without heartbeats",
			func(s *nodes.Stats) float64 { return float64(s.Requests) },
		},
		{
			"lockstep_bugs_total", Counter, "requests that this node could not answer because of a bug; its log has the details",
			func(s *nodes.Stats) float64 { return float64(s.Bugs) },
		},
		{
			"lockstep_failed_validations_total", Counter, "times that a client asked the leader whether its grant still exists, and it did not",
			func(s *nodes.Stats) float64 { return float64(s.FailedValidations) },
		},
		{
			"lockstep_audit_lost_total", Counter,
			"records that the audit log of this node lacks, because they came too fast or the disk did not take them",
			func(s *nodes.Stats) float64 { return float64(s.AuditLost) },
		},
		{"lockstep_watches", Gauge, "open watches on this node", func(s *nodes.Stats) float64 { return float64(s.Watches.Watches) }},
		{
			"lockstep_watches_dropped_total", Counter, "watches that this node ended because their clients read too slowly",
			func(s *nodes.Stats) float64 { return float64(s.Watches.TooSlow) },
		},
		{"lockstep_log_written_bytes_total", Counter, "bytes of entries written to the log on disk", func(s *nodes.Stats) float64 {
			return float64(s.Raft.LogBytes)
		}},
		{
			"lockstep_snapshots_received_total", Counter, "snapshots that this node received because it was far behind",
			func(s *nodes.Stats) float64 { return float64(s.Raft.Installs) },
		},
	} {
		kind := prometheus.GaugeValue
		if p.kind == Counter {
			kind = prometheus.CounterValue
		}
		s.plain = append(s.plain, plain{s.desc(p.name, p.kind, p.help), kind, p.read})
	}
	s.plain = append(s.plain, plain{
		s.desc("lockstep_disk_free_bytes", Gauge, "bytes that can still be written to the file system of the data directory"),
		prometheus.GaugeValue, nil,
	})
	s.build = s.desc("lockstep_build_info", Gauge, "always 1; the version of this program", "version", "go_version")
	s.node = s.desc("lockstep_node_info", Gauge, "always 1; the ID of this node and the name of its cluster", "node", "cluster")
	s.connections = s.desc("lockstep_client_connections", Gauge,
		"client connections: `direct` ones to this node, and those that other nodes have `relayed` to it as leader", "route")
	s.peers = s.desc("lockstep_peer_connected", Gauge, "1 while this node is connected to the other node, else 0", "peer")
	s.refused = s.desc("lockstep_streams_refused_total", Counter, "streams of clients and nodes that this node refused", "reason")
	s.used = s.desc("lockstep_client_usage", Gauge, "what clients use at this node, as a number or in bytes; see [limits](#limits)", "kind")
	s.limited = s.desc("lockstep_client_limited_total", Counter, "times that a client wanted more than its principal's share", "kind")
	s.certificates = s.desc("lockstep_certificate_expiry_timestamp_seconds", Gauge,
		"when the certificate expires, in seconds since 1970", "certificate")
	s.lastBackup = s.desc("lockstep_last_backup_timestamp_seconds", Gauge,
		"when this node wrote its last scheduled backup, in seconds since 1970; 0 if there is none")
	s.backupInterval = s.desc("lockstep_backup_interval_seconds", Gauge, "time between two scheduled backups (`backup.every`)")
	s.backupFailures = s.desc("lockstep_backup_failures_total", Counter, "scheduled backups that failed")
	return s
}

func (s *snapshot) desc(name string, kind Kind, help string, labels ...string) *prometheus.Desc {
	s.metrics.describe(name, kind, help, labels)
	return prometheus.NewDesc(name, help, labels, nil)
}

var _ prometheus.Collector = (*snapshot)(nil)

// Describe implements prometheus.Collector.
func (s *snapshot) Describe(to chan<- *prometheus.Desc) {
	for _, p := range s.plain {
		to <- p.desc
	}
	for _, d := range []*prometheus.Desc{
		s.build, s.node, s.connections, s.peers, s.refused, s.used, s.limited, s.certificates, s.lastBackup, s.backupInterval, s.backupFailures,
	} {
		to <- d
	}
}

// Collect implements prometheus.Collector.
func (s *snapshot) Collect(to chan<- prometheus.Metric) {
	deps := &s.metrics.deps
	send := func(d *prometheus.Desc, kind prometheus.ValueType, value float64, labels ...string) {
		to <- prometheus.MustNewConstMetric(d, kind, value, labels...)
	}
	stats := deps.Stats()
	for _, p := range s.plain {
		if p.read != nil {
			send(p.desc, p.kind, p.read(&stats))
		} else if free, err := deps.DiskFree(); err == nil {
			send(p.desc, p.kind, float64(free))
		}
	}
	send(s.build, prometheus.GaugeValue, 1, deps.Version, runtime.Version())
	send(s.node, prometheus.GaugeValue, 1, deps.Node, deps.Cluster)
	send(s.connections, prometheus.GaugeValue, float64(stats.Clients), "direct")
	send(s.connections, prometheus.GaugeValue, float64(stats.Relayed), "relayed")
	for peer, connected := range stats.Peers.Connected {
		send(s.peers, prometheus.GaugeValue, number(connected), peer)
	}
	for code, n := range stats.Peers.Refused {
		reason := strings.ToLower(strings.TrimPrefix(code.String(), "CODE_"))
		send(s.refused, prometheus.CounterValue, float64(n), reason)
	}
	for kind, usage := range stats.Peers.Used {
		send(s.used, prometheus.GaugeValue, float64(usage.Used), kind.Label())
		send(s.limited, prometheus.CounterValue, float64(usage.Refused), kind.Label())
	}
	for _, c := range deps.Certificates() {
		send(s.certificates, prometheus.GaugeValue, float64(c.NotAfter.Unix()), c.Name)
	}
	if b := s.metrics.backups.Load(); b != nil {
		send(s.lastBackup, prometheus.GaugeValue, time.Duration(b.GetLastUnixNs()).Seconds())
		send(s.backupInterval, prometheus.GaugeValue, time.Duration(b.GetEveryNs()).Seconds())
		send(s.backupFailures, prometheus.CounterValue, float64(b.GetFailures()))
	}
}

func number(yes bool) float64 {
	if yes {
		return 1
	}
	return 0
}
