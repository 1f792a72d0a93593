package health

import (
	"cmp"
	"maps"
	"slices"
)

// Code is a stable identifier for a kind of problem. See docs/operate/monitoring.md.
type Code string

// Problems that a node detects locally.
const (
	NodeNotRunning      Code = "not_running"
	ListenerFailed      Code = "listener_failed"
	NodeNotJoined       Code = "not_joined"
	DiskRejected        Code = "disk_rejected"
	NoLeader            Code = "no_leader"
	NodeLagging         Code = "lagging"
	DiskFull            Code = "disk_full"
	DiskUnwritable      Code = "disk_unwritable"
	DiskStalled         Code = "disk_stalled"
	NoFileDescriptors   Code = "no_descriptors"
	CertificateExpired  Code = "certificate_expired"
	CertificateRevoked  Code = "certificate_revoked"
	SplitBrain          Code = "split_brain"
	ClusterInactive     Code = "cluster_inactive"
	ClusterRemoved      Code = "cluster_removed"
	DiskLow             Code = "disk_low"
	DiskSlow            Code = "disk_slow"
	CertificateExpiring Code = "certificate_expiring"
	AuditFailing        Code = "audit_failing"
	BackupFailing       Code = "backup_failing"
	NoBackups           Code = "no_backups"
	TooFewVoters        Code = "few_voters"
	StaleAddresses      Code = "stale_addresses"
	AdminListenerFailed Code = "admin_listener_failed"
	RestartRequired     Code = "restart_required"
	ConfigInvalid       Code = "config_invalid"
)

// Problems that are derived from the status of several nodes or clusters.
const (
	NoQuorum           Code = "no_quorum"
	NoClusterData      Code = "no_cluster_data"
	RoutesBroken       Code = "routes_broken"
	NodeUnreachable    Code = "unreachable"
	ReplicaDiverged    Code = "diverged"
	AddressUnreachable Code = "address_unreachable"
	PeerUnreachable    Code = "peer_unreachable"
	NearLimit          Code = "near_limit"
	HighLatency        Code = "high_latency"
	MixedVersions      Code = "mixed_versions"
	FederationMismatch Code = "federation_mismatch"
)

var nodeCodeSeverities = map[Code]Severity{
	NodeNotRunning: SeverityFatal, ListenerFailed: SeverityFatal,
	NodeNotJoined: SeverityError, DiskRejected: SeverityError, NoLeader: SeverityError,
	NodeLagging: SeverityError, DiskFull: SeverityError, DiskUnwritable: SeverityError,
	DiskStalled: SeverityError, NoFileDescriptors: SeverityError, CertificateExpired: SeverityError, CertificateRevoked: SeverityError,
	SplitBrain: SeverityCritical, ClusterInactive: SeverityCritical, ClusterRemoved: SeverityCritical,
	DiskLow: SeverityWarning, DiskSlow: SeverityWarning, CertificateExpiring: SeverityWarning,
	AuditFailing: SeverityWarning, BackupFailing: SeverityWarning,
	NoBackups: SeverityWarning, AdminListenerFailed: SeverityWarning, RestartRequired: SeverityWarning, ConfigInvalid: SeverityWarning,
	TooFewVoters: SeverityWarning, StaleAddresses: SeverityWarning,
}

var clusterCodeSeverities = map[Code]Severity{
	NoQuorum: SeverityCritical, NoClusterData: SeverityCritical, RoutesBroken: SeverityCritical,
	NodeUnreachable: SeverityError, ReplicaDiverged: SeverityError,
	AddressUnreachable: SeverityWarning, PeerUnreachable: SeverityWarning,
	NearLimit: SeverityWarning, HighLatency: SeverityWarning, MixedVersions: SeverityWarning, FederationMismatch: SeverityWarning,
}

// Severity returns the severity of all problems with this code.
func (c Code) Severity() Severity { return cmp.Or(nodeCodeSeverities[c], clusterCodeSeverities[c]) }

// NodeLocalCodes returns the codes for problems that a node detects locally.
func NodeLocalCodes() []Code { return slices.Sorted(maps.Keys(nodeCodeSeverities)) }
