package nodeconfig

import (
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

// newOptionFlags defines a flag for every option, in the order in which they are printed. To get the
// configuration key, replace the first dash with a dot: --raft-leader-lease becomes raft.leader-lease.
func newOptionFlags(s *Settings) *pflag.FlagSet {
	f := pflag.NewFlagSet("", pflag.ContinueOnError)
	f.SortFlags = false
	f.StringVar(&s.NodeID, "node", s.NodeID, "unique node ID; must match the node certificate and must never be reused for another node")
	f.StringVar(&s.ClusterName, "cluster", s.ClusterName, "cluster name; peers and data directories from other clusters are rejected")
	f.StringVar(&s.Listen, "listen", s.Listen, "address to listen on for peer and client traffic (UDP and TCP)")
	f.StringVar(&s.Advertise, "advertise", s.Advertise, "address to advertise to peers and clients; defaults to the listen address")
	f.StringVar((*string)(&s.Transport), "transport", string(s.Transport),
		"transport for outgoing peer connections: quic, tcp, or auto (QUIC with TCP fallback)")
	f.StringVar(&s.DataDir, "data", s.DataDir, "data directory for the Raft log, snapshots and node identity")
	f.Var((*memberListFlag)(&s.Members), "members", "members of the cluster that \"lockstep init\" creates, identical on all nodes; "+
		"leave empty to join an existing cluster")
	f.Var((*nameListFlag)(&s.Operators), "operators",
		"principals allowed to administer the cluster until ACL rules are defined, such as ops-*")
	f.StringVar(&s.TLS.CAFile, "tls-ca", s.TLS.CAFile, "path to the trusted CA certificates (PEM)")
	f.StringVar(&s.TLS.CertFile, "tls-certificate", s.TLS.CertFile,
		"path to the node certificate, followed by any intermediate CAs (PEM)")
	f.StringVar(&s.TLS.KeyFile, "tls-key", s.TLS.KeyFile, "path to the node's private key (PEM)")
	f.Var((*certPatternsFlag)(&s.TLS.NodePatterns), "tls-nodes",
		"name patterns for node certificates (cn:NAME, dns:NAME or spiffe://ID), where * matches the node ID; required with an external CA")
	f.Var((*certPatternsFlag)(&s.TLS.ClientPatterns), "tls-clients",
		"name patterns for client certificates; the first matching name becomes the principal. Required with an external CA")
	f.StringVar(&s.TLS.ServerName, "tls-server-name", s.TLS.ServerName,
		"DNS name shared by all node certificates; must match the clients' server-name setting")
	f.Var((*nameListFlag)(&s.HTTP.AllowedOrigins), "http-origins",
		"origins allowed to call the HTTP API from a browser (CORS), such as https://tools.example.com")
	f.Var((*networkListFlag)(&s.Proxy.TrustedNetworks), "proxy-from",
		"addresses of trusted load balancers, which must send a PROXY protocol header on TCP connections to the main and Redis ports")
	f.StringVar(&s.Redis.ListenAddress, "redis-listen", s.Redis.ListenAddress,
		"address to listen on for Redis clients, using TLS with the node certificate; disabled if empty")
	f.StringVar(&s.Redis.AdvertiseAddress, "redis-advertise", s.Redis.AdvertiseAddress,
		"address to advertise to Sentinel clients; defaults to redis.listen, with 0.0.0.0 replaced by the advertised host")
	f.Var((*addressListFlag)(&s.Redis.SentinelAddresses), "redis-sentinels",
		"Redis addresses of all nodes, for Sentinel discovery; if empty, clients use their configured list")
	f.VarPF((*boolFlag)(&s.Redis.AllowTLS12), "redis-tls12", "", "also accept TLS 1.2 on the Redis port").NoOptDefVal = "true"
	f.VarPF((*boolFlag)(&s.Redis.AllowPlaintext), "redis-plain", "",
		"also accept unencrypted connections on the Redis port").NoOptDefVal = "true"
	f.StringVar(&s.Redis.AnonymousPrincipal, "redis-anonymous", s.Redis.AnonymousPrincipal,
		"principal assigned to unauthenticated Redis clients; requires a loopback address or redis.from. If empty, clients must authenticate")
	f.Var((*networkListFlag)(&s.Redis.AllowedNetworks), "redis-from",
		"networks allowed to connect to the Redis port, such as 10.0.0.0/8; unrestricted if empty")
	f.Var((*uint64Flag)(&s.Redis.DatabaseCount), "redis-databases", "number of databases that Redis clients can SELECT")
	f.StringVar(&s.Admin.ListenAddress, "admin-listen", s.Admin.ListenAddress,
		"admin HTTP server address for health checks and metrics; uses TLS except on loopback. Disabled if empty")
	f.StringVar(&s.Admin.CertFile, "admin-certificate", s.Admin.CertFile,
		"path to the admin HTTP server certificate (PEM); defaults to the node certificate")
	f.StringVar(&s.Admin.KeyFile, "admin-key", s.Admin.KeyFile, "path to the private key for admin.certificate (PEM)")
	f.StringVar(&s.Admin.TokenFile, "admin-token", s.Admin.TokenFile,
		"path to a file containing the bearer token for the admin HTTP server (at least 16 characters)")
	f.Var((*nameListFlag)(&s.Admin.AllowedPrincipals), "admin-principals",
		"principals allowed to access the admin HTTP server with a client certificate, such as prometheus or mon-*")
	f.Var((*nameListFlag)(&s.Admin.AllowedHosts), "admin-hosts",
		"host names other than localhost that the admin server accepts over plain HTTP, for example behind a proxy")
	f.VarPF((*boolFlag)(&s.Admin.EnablePprof), "admin-pprof", "",
		"serve profiles under /debug/pprof/ on the admin HTTP server").NoOptDefVal = "true"
	f.Var((*pathListFlag)(&s.Alerts.IgnoredPaths), "alerts-ignore",
		"path prefixes to exclude from alerts on long waits and expired leases; a trailing * matches any suffix")
	f.Var((*logLevelFlag)(&s.Log.Level), "log-level", "log level: debug, info, warn or error")
	f.Var(&enumFlag{&s.Log.Format, []string{LogFormatText, LogFormatJSON}}, "log-format", "log format: text or json")
	f.StringVar(&s.Audit.Directory, "audit-directory", s.Audit.Directory,
		"audit log directory; defaults to audit/ in the data directory")
	f.Var(&s.Audit.MaxSize, "audit-size",
		"maximum audit log size, or 0B to disable it; when full, the oldest records from the most active writer are dropped")
	f.Var((*durationFlag)(&s.Audit.Retention), "audit-keep",
		"audit log retention period; records are dropped sooner if the log reaches audit.size")
	f.Var((*durationFlag)(&s.Raft.HeartbeatTimeout), "raft-heartbeat-timeout",
		"how long a follower waits to hear from the leader before starting an election")
	f.Var((*durationFlag)(&s.Raft.ElectionTimeout), "raft-election-timeout",
		"how long a candidate waits for votes; must be at least the heartbeat timeout")
	f.Var((*durationFlag)(&s.Raft.LeaderLease), "raft-leader-lease",
		"how long a leader can go without a quorum before stepping down; must not exceed the heartbeat timeout")
	f.Var((*durationFlag)(&s.Raft.CommitTimeout), "raft-commit-timeout", "approximate maximum delay before followers are notified of a commit")
	f.Var((*uint64Flag)(&s.Raft.SnapshotThreshold), "raft-snapshot-threshold",
		"number of new log entries that triggers a snapshot")
	f.Var((*durationFlag)(&s.Raft.SnapshotInterval), "raft-snapshot-interval", "how often to check the snapshot threshold")
	f.Var((*uint64Flag)(&s.Raft.TrailingLogs), "raft-trailing-logs",
		"number of log entries to retain after a snapshot so that slow followers can catch up")
	f.Var((*durationFlag)(&s.Raft.DiskWriteTimeout), "raft-write-deadline",
		"disk write timeout; the node halts if a write takes longer")
	f.Var(&s.Disk.MinFreeSpace, "disk-min-free", "free disk space required to start the node")
	f.Var(&s.Disk.SegmentSize, "disk-segment-size", "size of each Raft log segment file")
	f.StringVar(&s.Backup.Directory, "backup-directory", s.Backup.Directory,
		"existing directory for scheduled backups, preferably on remote storage; disabled if empty")
	f.Var((*durationFlag)(&s.Backup.Interval), "backup-every", "interval between scheduled backups")
	f.Var((*uint64Flag)(&s.Backup.MaxBackups), "backup-keep", "number of scheduled backups to retain for this node")
	f.BoolVar(&s.Backup.SuppressMissingWarning, "backup-optional", s.Backup.SuppressMissingWarning,
		"do not warn if no node has a backup directory")
	f.Var((*uint64Flag)(&s.Bootstrap.FirstToken), "form-first-token",
		"first fencing token for a new cluster; if 0, it is derived from the clock so that it exceeds earlier clusters' tokens")
	f.Var((*durationFlag)(&s.Shutdown.Timeout), "stop-timeout", "timeout for graceful shutdown, including leadership transfer")
	f.StringVar(&s.FederationName, "federation", s.FederationName,
		"federation name, when sharding across clusters; set it after \"lockstep routes init\" (see docs/operate/sharding.md)")
	return f
}

func keyForFlag(f *pflag.Flag) string { return strings.Replace(f.Name, "-", ".", 1) }

// flagForKey returns the flag for a key, or nil if there is no such option.
func (cfg *Config) flagForKey(key string) *pflag.Flag {
	if f := cfg.Flags.Lookup(strings.Replace(key, ".", "-", 1)); f != nil && keyForFlag(f) == key {
		return f
	}
	return nil
}

// keysInGroup lists the options and groups in the group with the given prefix, such as "raft.".
func (cfg *Config) keysInGroup(prefix string) []string {
	var names []string
	cfg.Flags.VisitAll(func(f *pflag.Flag) {
		if rest, ok := strings.CutPrefix(keyForFlag(f), prefix); ok {
			name, _, _ := strings.Cut(rest, ".")
			names = append(names, name)
		}
	})
	return slices.Compact(names)
}
