package nodeconfig

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"lockstep/cmd/internal/validate"
	"lockstep/nodes/disk"
	"lockstep/nodes/group/recovery"
)

// Limits on option values.
const (
	// MaxInitialMembers is the maximum initial cluster size. More voters would only slow the cluster down.
	MaxInitialMembers = 9
	// MinRaftTimeout is the shortest sensible timeout, given the latency of disk syncs and scheduling.
	MinRaftTimeout = 50 * time.Millisecond
	// MaxRaftTimeout caps timeouts so that a failover cannot take many minutes.
	MaxRaftTimeout = time.Minute
	// MinBackupInterval is the minimum interval between scheduled backups.
	MinBackupInterval = time.Second
	// MaxShutdownTimeout is the longest graceful shutdown timeout.
	MaxShutdownTimeout = 5 * time.Minute
	// MinAuditLogSize is the smallest useful size of the audit log.
	MinAuditLogSize ByteSize = 1 << 20
)

var httpOriginPattern = regexp.MustCompile(`^https?://([a-z0-9.-]+|\[[0-9a-f:]+\])(:[0-9]+)?$`)

// Validate returns an error that lists every problem with the settings.
func (cfg *Config) Validate() error {
	c := configValidator{config: cfg}
	c.checkNames()
	c.checkAddresses()
	c.checkRequiredPaths()
	c.checkCertNamePatterns()
	c.checkRaftOptions()
	c.checkRedisOptions()
	for _, text := range cfg.HTTP.AllowedOrigins {
		c.require("http.origins", httpOriginPattern.MatchString(text),
			"%q is not an origin: use https://HOST or https://HOST:PORT, in lowercase", text)
	}
	c.require("disk.segment-size", cfg.Disk.SegmentSize >= 64<<10 && cfg.Disk.SegmentSize <= 1<<30,
		"%v is outside the range 64KiB to 1GiB", &cfg.Disk.SegmentSize)
	c.require("audit.size", cfg.Audit.MaxSize == 0 || cfg.Audit.MaxSize >= MinAuditLogSize,
		"%v is too small: must be at least %v, or 0B to disable the audit log", &cfg.Audit.MaxSize, new(MinAuditLogSize))
	c.require("audit.keep", cfg.Audit.Retention >= time.Hour, "%v is shorter than 1h; to disable the audit log, set audit.size to 0B",
		cfg.Audit.Retention)
	c.require("backup.every", cfg.Backup.Interval >= MinBackupInterval, "%v is below %v", cfg.Backup.Interval, MinBackupInterval)
	c.require("backup.keep", cfg.Backup.MaxBackups >= 1, "%d is below 1", cfg.Backup.MaxBackups)
	c.requireNoError("form.first-token", recovery.CheckFirstToken(cfg.Bootstrap.FirstToken))
	c.require("stop.timeout", cfg.Shutdown.Timeout > 0 && cfg.Shutdown.Timeout <= MaxShutdownTimeout,
		"%v is outside the range 0 to %v", cfg.Shutdown.Timeout, MaxShutdownTimeout)
	return errors.Join(c.errs...)
}

type configValidator struct {
	config *Config
	errs   []error
}

func (c *configValidator) require(key string, ok bool, format string, args ...any) {
	if ok {
		return
	}
	where := c.config.OptionSource(key)
	if where == "default" {
		where = key
	} else if !c.config.flagForKey(key).Changed {
		where += ": " + key
	}
	c.errs = append(c.errs, optionError(where+": "+fmt.Sprintf(format, args...)))
}

func (c *configValidator) requireNoError(key string, err error) {
	c.require(key, err == nil, "%v", err)
}

func (c *configValidator) checkNames() {
	l := c.config
	c.require("node", l.NodeID != "", "is missing: give this node an ID such as n1")
	if l.NodeID != "" {
		c.requireNoError("node", validate.NodeID(l.NodeID))
	}
	c.requireNoError("cluster", validate.ClusterName(l.ClusterName))
	if l.FederationName != "" {
		c.requireNoError("federation", validate.FederationName(l.FederationName))
		c.require("form.first-token", l.Bootstrap.FirstToken == 0,
			"cannot be set in a federation, which uses clock-based tokens to detect wiped clusters: remove this option")
	}
}

func addressesConflict(a, b string) bool {
	hostA, portA, _ := net.SplitHostPort(a)
	hostB, portB, _ := net.SplitHostPort(b)
	return portA != "" && portA == portB && (hostA == hostB || IsWildcardHost(hostA) || IsWildcardHost(hostB))
}

func (c *configValidator) checkAddresses() {
	l := c.config
	c.checkAddress("listen", l.Listen)
	c.requireNoError("transport", l.Transport.Validate())
	if l.Advertise != "" {
		c.checkAddress("advertise", l.Advertise)
	}
	host, _, err := net.SplitHostPort(l.AdvertiseAddress())
	c.require("advertise", err != nil || !IsWildcardHost(host),
		"%q is not reachable from other machines: set the address at which others reach this node", l.AdvertiseAddress())
	if l.Admin.ListenAddress != "" {
		c.checkAddress("admin.listen", l.Admin.ListenAddress)
		c.require("admin.listen", !addressesConflict(l.Listen, l.Admin.ListenAddress), "uses the same TCP port as listen: choose another one")
		c.require("admin.certificate", l.Admin.CertFile != "" || l.Admin.KeyFile == "", "is missing, but admin.key is set")
		c.require("admin.key", l.Admin.KeyFile != "" || l.Admin.CertFile == "", "is missing, but admin.certificate is set")
		c.require("admin.principals", len(l.Admin.AllowedPrincipals) == 0 || l.Admin.UsesTLS(),
			"client certificates require TLS, which is off by default on loopback: set admin.certificate, or use admin.token")
	}
	// Skip the member list if the data directory is initialized, because addresses may have changed
	// since bootstrap. The node validates the list itself if the cluster has not formed yet.
	if _, err := disk.ReadIdentity(l.DataDir); err != nil {
		c.checkMembers()
	}
}

func (c *configValidator) checkMembers() {
	l := c.config
	c.require("members", len(l.Members) <= MaxInitialMembers, "%d members exceed the maximum of %d", len(l.Members), MaxInitialMembers)
	nodesByAddress := map[string]string{}
	for _, node := range slices.Sorted(maps.Keys(l.Members)) {
		address := l.Members[node]
		c.requireNoError("members", validate.NodeID(node))
		c.checkAddress("members", address)
		if other, isDuplicate := nodesByAddress[address]; isDuplicate {
			c.require("members", false, "%s and %s have the same address %s", min(node, other), max(node, other), address)
		}
		nodesByAddress[address] = node
	}
	if ownAddress, listed := l.Members[l.NodeID]; len(l.Members) > 0 && l.NodeID != "" {
		c.require("members", listed, "this node, %s, is missing from the list", l.NodeID)
		c.require("members", !listed || ownAddress == l.AdvertiseAddress(),
			"this node is listed as %s, but its address is %s: check node, advertise and members", ownAddress, l.AdvertiseAddress())
	}
}

func (c *configValidator) checkAddress(key, address string) {
	c.requireNoError(key, validate.Address(address))
}

func (c *configValidator) checkRequiredPaths() {
	l := c.config
	c.require("data", l.DataDir != "", "is missing: set the directory for this node's data")
	const missing = "is missing: set the path to %s (create it with `lockstepd certs`)"
	c.require("tls.ca", l.TLS.CAFile != "", missing, "the CA certificate")
	c.require("tls.certificate", l.TLS.CertFile != "", missing, "this node's certificate")
	c.require("tls.key", l.TLS.KeyFile != "", missing, "this node's private key")
}

func (c *configValidator) checkRaftOptions() {
	r := c.config.Raft
	timeout := func(key string, d time.Duration) {
		c.require(key, d >= MinRaftTimeout && d <= MaxRaftTimeout, "%v is outside the range %v to %v", d, MinRaftTimeout, MaxRaftTimeout)
	}
	timeout("raft.heartbeat-timeout", r.HeartbeatTimeout)
	timeout("raft.election-timeout", r.ElectionTimeout)
	timeout("raft.leader-lease", r.LeaderLease)
	c.require("raft.election-timeout", r.ElectionTimeout >= r.HeartbeatTimeout,
		"%v is shorter than raft.heartbeat-timeout, %v", r.ElectionTimeout, r.HeartbeatTimeout)
	c.require("raft.leader-lease", r.LeaderLease <= r.HeartbeatTimeout,
		"%v is longer than raft.heartbeat-timeout, %v", r.LeaderLease, r.HeartbeatTimeout)
	c.require("raft.commit-timeout", r.CommitTimeout >= time.Millisecond && r.CommitTimeout <= r.HeartbeatTimeout,
		"%v is outside the range 1ms to raft.heartbeat-timeout", r.CommitTimeout)
	c.require("raft.snapshot-threshold", r.SnapshotThreshold >= 1, "must be at least 1")
	c.require("raft.snapshot-interval", r.SnapshotInterval >= time.Second, "%v is shorter than 1s", r.SnapshotInterval)
	c.require("raft.trailing-logs", r.TrailingLogs >= 1, "must be at least 1")
	c.require("raft.write-deadline", r.DiskWriteTimeout >= time.Second && r.DiskWriteTimeout <= 10*time.Minute,
		"%v is outside the range 1s to 10m", r.DiskWriteTimeout)
}

// FormatEffectiveConfig returns the effective configuration, one option per line, with the origin of each value.
func (cfg *Config) FormatEffectiveConfig() string {
	var b strings.Builder
	cfg.Flags.VisitAll(func(f *pflag.Flag) {
		fmt.Fprintf(&b, "%-24s %-32s # %s; %s\n", keyForFlag(f)+":", cmp.Or(f.Value.String(), "-"), cfg.OptionSource(keyForFlag(f)), f.Usage)
	})
	return b.String()
}
