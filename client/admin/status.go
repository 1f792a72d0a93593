package admin

import (
	"context"
	"time"

	"lockstep/api/health"
	"lockstep/client"
)

// Status returns the status of the node at endpoint, using a new connection. If endpoint is empty, it
// queries the connected node. Status works even if there is no leader.
func (a *Client) Status(ctx context.Context, endpoint string) (Status, error) {
	m, err := a.backend.Status(ctx, endpoint)
	if err != nil {
		return Status{}, err
	}
	return status(m), nil
}

// Status describes a node and its view of the cluster.
type Status struct {
	Node    string `json:"node"`
	Version string `json:"version"`
	Cluster string `json:"cluster"`
	// Federation is the federation name in the node's configuration.
	Federation string `json:"federation,omitempty"`
	// Inactive is true if the cluster is in a federation but has not been activated.
	Inactive bool `json:"inactive,omitempty"`
	// ClusterID is the cluster's random ID. It is empty until the node has joined a cluster.
	ClusterID string `json:"cluster_id,omitempty"`
	// JoinWaitReason explains why the node has not yet joined its cluster. It is empty once the node has joined.
	JoinWaitReason string `json:"join_wait_reason,omitempty"`
	Epoch          uint64 `json:"epoch"`
	// Role is "leader", "follower" or "candidate".
	Role    string          `json:"role"`
	Term    uint64          `json:"term"`
	Leader  *client.Member  `json:"leader,omitempty"`
	Members []client.Member `json:"members"`
	// Position is the log position of the node's state. Use it to compare nodes, not to resume a watch.
	Position    client.Position `json:"position"`
	CommitIndex uint64          `json:"commit_index"`
	LogTime     client.LogTime  `json:"log_time_ns"`
	// LogWallTime is the wall-clock time at LogTime, or zero if unknown.
	LogWallTime time.Time `json:"log_wall_time,omitzero"`
	// Serving is true if the node is the leader and is serving requests.
	Serving bool `json:"serving"`
	// Quorum is true if a quorum check succeeded in the last few seconds.
	Quorum        bool          `json:"quorum"`
	Sessions      uint64        `json:"sessions"`
	Leases        uint64        `json:"leases,omitempty"`
	Locks         uint64        `json:"locks"`
	Waiters       uint64        `json:"waiters"`
	LastToken     client.Token  `json:"last_token"`
	SnapshotIndex uint64        `json:"snapshot_index"`
	Digest        string        `json:"digest"`
	DigestIndex   uint64        `json:"digest_index"`
	Uptime        time.Duration `json:"uptime_ns"`
	// LagEntries is the number of known committed entries that the node has not applied. LagTime is the time
	// since the node was last known to be up to date (or since startup), and is 0 while Quorum is true.
	LagEntries uint64        `json:"lag_entries,omitempty"`
	LagTime    time.Duration `json:"lag_time_ns,omitempty"`
	// LagThresholdIndex is the last log index that the node applied at least 3 seconds ago. A follower that
	// has not reached the leader's value is lagging.
	LagThresholdIndex uint64 `json:"-"`
	// CountsHidden is true if Sessions, Leases, Locks, Waiters and LastToken were omitted because the
	// caller does not have read access to all paths.
	CountsHidden bool `json:"counts_hidden,omitempty"`
	// Backups is the status of scheduled backups, or nil if they are disabled.
	Backups *ScheduledBackups `json:"backups,omitempty"`
	// Clients is the number of open client connections. Requests is the number of client requests since startup.
	Clients  uint64 `json:"clients,omitempty"`
	Requests uint64 `json:"requests,omitempty"`
	// Certificates describes the node's certificates. It is nil if the transport does not use TLS.
	Certificates *Certificates `json:"certificates,omitempty"`
	// SlowWrite is the duration of the disk write in progress, or of a write that took at least 250ms in
	// the last minute.
	SlowWrite time.Duration `json:"slow_write_ns,omitempty"`
	// DiskFreeBytes is the free space on the data disk in bytes, or nil if unknown.
	DiskFreeBytes *uint64 `json:"disk_free_bytes,omitempty"`
	// AuditRecordsLost is the number of dropped audit records. It is only set if records were
	// dropped in the last day.
	AuditRecordsLost uint64 `json:"audit_records_lost,omitempty"`
	// PeerLatencies lists the round-trip times to the other voters. HeartbeatTimeout is how long the node
	// waits for the leader before starting an election.
	PeerLatencies    []PeerLatency `json:"peer_latencies,omitempty"`
	HeartbeatTimeout time.Duration `json:"heartbeat_timeout_ns,omitempty"`
	// UnreachableVoters lists the voters that the node cannot reach.
	UnreachableVoters []string `json:"unreachable_voters,omitempty"`
	// SplitBrain lists any split-brain conditions that the node has detected.
	SplitBrain []SplitBrain `json:"split_brain,omitempty"`
	// Capacity reports usage against each limit. It is empty if CountsHidden is set.
	Capacity []Capacity `json:"capacity,omitempty"`
	// Problems lists the health problems that the node has detected.
	Problems health.Problems `json:"problems,omitempty"`
}

// Capacity reports usage against one limit. See docs/reference/limits.md.
type Capacity struct {
	Name string `json:"name"`
	// Requests are rejected once Used reaches Limit.
	Used  uint64 `json:"used"`
	Limit uint64 `json:"limit"`
	// Subject identifies the largest consumer of the resource, such as "principal shop" or "lock /jobs".
	// Only operators see it.
	Subject string `json:"subject,omitempty"`
}

// SplitBrain reports that Node has diverged from the reporting node. See docs/troubleshoot/disaster-recovery.md.
type SplitBrain struct {
	// Kind is "diverged_replica", "copied_disk" or "rival_cluster".
	Kind string `json:"kind"`
	Node string `json:"node"`
	// Detail is a human-readable explanation.
	Detail string `json:"detail"`
}

// PeerLatency is the round-trip time to another node.
type PeerLatency struct {
	Node      string        `json:"node"`
	RoundTrip time.Duration `json:"round_trip_ns"`
}

// Certificates describes the certificates that a node uses for new connections.
type Certificates struct {
	// Serial and Issued are the node certificate's hex serial number and issue time.
	Serial string    `json:"serial,omitempty"`
	Issued time.Time `json:"issued,omitzero"`
	// ValidUntil is when the node certificate expires.
	ValidUntil time.Time `json:"valid_until"`
	// Issuer is the ID of the issuing CA.
	Issuer string `json:"issuer"`
	// CAs lists the CAs that the node trusts.
	CAs []CA `json:"cas"`
}

// CA describes a trusted certificate authority.
type CA struct {
	// ID distinguishes CAs that have the same name.
	ID   string `json:"id"`
	Name string `json:"name"`
	// ValidUntil is when the CA expires, which invalidates every certificate it issued.
	ValidUntil time.Time `json:"valid_until"`
	// Clients is the number of connected clients using certificates from this CA.
	Clients uint64 `json:"clients"`
}

// ScheduledBackups is the status of a node's scheduled backups.
type ScheduledBackups struct {
	Directory string        `json:"directory"`
	Interval  time.Duration `json:"interval_ns"`
	// LastTime, LastFile and LastBytes describe the most recent backup. LastTime is nil if there has been none.
	LastTime  *time.Time `json:"last_time,omitempty"`
	LastFile  string     `json:"last_file,omitempty"`
	LastBytes uint64     `json:"last_bytes,omitempty"`
	// Problem is the error from the last attempt, or empty if it succeeded.
	Problem string `json:"problem,omitempty"`
	// Failures counts the failed attempts since the node was started.
	Failures uint64 `json:"failures"`
}
