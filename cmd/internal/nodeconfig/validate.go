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
	// MaxMembers is the maximum initial cluster size. More voters would only slow the cluster down.
	MaxMembers = 9
	// MinTimeout is the shortest sensible timeout, given the latency of disk syncs and scheduling.
	MinTimeout = 50 * time.Millisecond
	// MaxTimeout caps timeouts so that a failover cannot take many minutes.
	MaxTimeout = time.Minute
	// MinBackupEvery is the minimum interval between scheduled backups.
	MinBackupEvery = time.Second
	// MaxStopTimeout is the longest graceful shutdown timeout.
	MaxStopTimeout = 5 * time.Minute
	// MinAudit is the smallest useful size of the audit log.
	MinAudit Bytes = 1 << 20
)

var origin = regexp.MustCompile(`^https?://([a-z0-9.-]+|\[[0-9a-f:]+\])(:[0-9]+)?$`)

// Validate returns an error that lists every problem with the settings.
func (l *Loaded) Validate() error {
	c := checker{loaded: l}
	c.names()
	c.addresses()
	c.files()
	c.naming()
	c.raft()
	c.redis()
	for _, text := range l.HTTP.Origins {
		c.check("http.origins", origin.MatchString(text), "%q is not an origin: use https://HOST or https://HOST:PORT, in lowercase", text)
	}
	c.check("disk.segment-size", l.Disk.SegmentSize >= 64<<10 && l.Disk.SegmentSize <= 1<<30,
		"%v is outside the range 64KiB to 1GiB", &l.Disk.SegmentSize)
	c.check("audit.size", l.Audit.Size == 0 || l.Audit.Size >= MinAudit,
		"%v is too small: must be at least %v, or 0B to disable the audit log", &l.Audit.Size, new(MinAudit))
	c.check("audit.keep", l.Audit.Keep >= time.Hour, "%v is shorter than 1h; to disable the audit log, set audit.size to 0B", l.Audit.Keep)
	c.check("backup.every", l.Backup.Every >= MinBackupEvery, "%v is below %v", l.Backup.Every, MinBackupEvery)
	c.check("backup.keep", l.Backup.Keep >= 1, "%d is below 1", l.Backup.Keep)
	c.verdict("form.first-token", recovery.CheckFirstToken(l.Form.FirstToken))
	c.check("stop.timeout", l.Stop.Timeout > 0 && l.Stop.Timeout <= MaxStopTimeout,
		"%v is outside the range 0 to %v", l.Stop.Timeout, MaxStopTimeout)
	return errors.Join(c.problems...)
}

type checker struct {
	loaded   *Loaded
	problems []error
}

// check records a validation error for key unless fine is true.
func (c *checker) check(key string, fine bool, format string, args ...any) {
	if fine {
		return
	}
	where := c.loaded.Origin(key)
	if where == "default" {
		where = key
	} else if !c.loaded.option(key).Changed {
		where += ": " + key
	}
	c.problems = append(c.problems, problem(where+": "+fmt.Sprintf(format, args...)))
}

// verdict records err as a validation error for key unless err is nil.
func (c *checker) verdict(key string, err error) { c.check(key, err == nil, "%v", err) }

func (c *checker) names() {
	l := c.loaded
	c.check("node", l.Node != "", "is missing: give this node an ID such as n1")
	if l.Node != "" {
		c.verdict("node", validate.NodeID(l.Node))
	}
	c.verdict("cluster", validate.ClusterName(l.Cluster))
	if l.Federation != "" {
		c.verdict("federation", validate.FederationName(l.Federation))
		c.check("form.first-token", l.Form.FirstToken == 0,
			"cannot be set in a federation, which uses clock-based tokens to detect wiped clusters: remove this option")
	}
}

// samePort reports whether two listen addresses conflict.
func samePort(a, b string) bool {
	hostA, portA, _ := net.SplitHostPort(a)
	hostB, portB, _ := net.SplitHostPort(b)
	return portA != "" && portA == portB && (hostA == hostB || Anywhere(hostA) || Anywhere(hostB))
}

func (c *checker) addresses() {
	l := c.loaded
	c.address("listen", l.Listen)
	c.verdict("transport", l.Transport.Validate())
	if l.Advertise != "" {
		c.address("advertise", l.Advertise)
	}
	host, _, err := net.SplitHostPort(l.AdvertiseAddress())
	c.check("advertise", err != nil || !Anywhere(host),
		"%q is not reachable from other machines: set the address at which others reach this node", l.AdvertiseAddress())
	if l.Admin.Listen != "" {
		c.address("admin.listen", l.Admin.Listen)
		c.check("admin.listen", !samePort(l.Listen, l.Admin.Listen), "uses the same TCP port as listen: choose another one")
		c.check("admin.certificate", l.Admin.Certificate != "" || l.Admin.Key == "", "is missing, but admin.key is set")
		c.check("admin.key", l.Admin.Key != "" || l.Admin.Certificate == "", "is missing, but admin.certificate is set")
		c.check("admin.principals", len(l.Admin.Principals) == 0 || l.Admin.TLS(),
			"client certificates require TLS, which is off by default on loopback: set admin.certificate, or use admin.token")
	}
	// Skip the member list if the data directory is initialized, because addresses may have changed
	// since bootstrap. The node validates the list itself if the cluster has not formed yet.
	if _, err := disk.ReadIdentity(l.Data); err != nil {
		c.members()
	}
}

func (c *checker) members() {
	l := c.loaded
	c.check("members", len(l.Members) <= MaxMembers, "%d members exceed the maximum of %d", len(l.Members), MaxMembers)
	at := map[string]string{}
	for _, node := range slices.Sorted(maps.Keys(l.Members)) {
		address := l.Members[node]
		c.verdict("members", validate.NodeID(node))
		c.address("members", address)
		if other, twice := at[address]; twice {
			c.check("members", false, "%s and %s have the same address %s", min(node, other), max(node, other), address)
		}
		at[address] = node
	}
	if own, listed := l.Members[l.Node]; len(l.Members) > 0 && l.Node != "" {
		c.check("members", listed, "this node, %s, is missing from the list", l.Node)
		c.check("members", !listed || own == l.AdvertiseAddress(),
			"this node is listed as %s, but its address is %s: check node, advertise and members", own, l.AdvertiseAddress())
	}
}

func (c *checker) address(key, address string) { c.verdict(key, validate.Address(address)) }

func (c *checker) files() {
	l := c.loaded
	c.check("data", l.Data != "", "is missing: set the directory for this node's data")
	const missing = "is missing: set the path to %s (create it with `lockstepd certs`)"
	c.check("tls.ca", l.TLS.CA != "", missing, "the CA certificate")
	c.check("tls.certificate", l.TLS.Certificate != "", missing, "this node's certificate")
	c.check("tls.key", l.TLS.Key != "", missing, "this node's private key")
}

func (c *checker) raft() {
	r := c.loaded.Raft
	timeout := func(key string, d time.Duration) {
		c.check(key, d >= MinTimeout && d <= MaxTimeout, "%v is outside the range %v to %v", d, MinTimeout, MaxTimeout)
	}
	timeout("raft.heartbeat-timeout", r.HeartbeatTimeout)
	timeout("raft.election-timeout", r.ElectionTimeout)
	timeout("raft.leader-lease", r.LeaderLease)
	c.check("raft.election-timeout", r.ElectionTimeout >= r.HeartbeatTimeout,
		"%v is shorter than raft.heartbeat-timeout, %v", r.ElectionTimeout, r.HeartbeatTimeout)
	c.check("raft.leader-lease", r.LeaderLease <= r.HeartbeatTimeout,
		"%v is longer than raft.heartbeat-timeout, %v", r.LeaderLease, r.HeartbeatTimeout)
	c.check("raft.commit-timeout", r.CommitTimeout >= time.Millisecond && r.CommitTimeout <= r.HeartbeatTimeout,
		"%v is outside the range 1ms to raft.heartbeat-timeout", r.CommitTimeout)
	c.check("raft.snapshot-threshold", r.SnapshotThreshold >= 1, "must be at least 1")
	c.check("raft.snapshot-interval", r.SnapshotInterval >= time.Second, "%v is shorter than 1s", r.SnapshotInterval)
	c.check("raft.trailing-logs", r.TrailingLogs >= 1, "must be at least 1")
	c.check("raft.write-deadline", r.WriteDeadline >= time.Second && r.WriteDeadline <= 10*time.Minute,
		"%v is outside the range 1s to 10m", r.WriteDeadline)
}

// Explain returns the effective configuration, one option per line, with the origin of each value.
func (l *Loaded) Explain() string {
	var b strings.Builder
	l.Flags.VisitAll(func(f *pflag.Flag) {
		fmt.Fprintf(&b, "%-24s %-32s # %s; %s\n", keyOf(f)+":", cmp.Or(f.Value.String(), "-"), l.Origin(keyOf(f)), f.Usage)
	})
	return b.String()
}
