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
	NotRunning          Code = "not_running"
	ListenerFailed      Code = "listener_failed"
	NotJoined           Code = "not_joined"
	DiskRejected        Code = "disk_rejected"
	NoLeader            Code = "no_leader"
	Lagging             Code = "lagging"
	DiskFull            Code = "disk_full"
	DiskUnwritable      Code = "disk_unwritable"
	DiskStalled         Code = "disk_stalled"
	NoDescriptors       Code = "no_descriptors"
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
	FewVoters           Code = "few_voters"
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
	Unreachable        Code = "unreachable"
	Diverged           Code = "diverged"
	AddressUnreachable Code = "address_unreachable"
	PeerUnreachable    Code = "peer_unreachable"
	NearLimit          Code = "near_limit"
	HighLatency        Code = "high_latency"
	MixedVersions      Code = "mixed_versions"
	FederationMismatch Code = "federation_mismatch"
)

var nodeCodes = map[Code]Severity{
	NotRunning: Fatal, ListenerFailed: Fatal,
	NotJoined: Error, DiskRejected: Error, NoLeader: Error, Lagging: Error, DiskFull: Error, DiskUnwritable: Error,
	DiskStalled: Error, NoDescriptors: Error, CertificateExpired: Error, CertificateRevoked: Error,
	SplitBrain: Critical, ClusterInactive: Critical, ClusterRemoved: Critical,
	DiskLow: Warning, DiskSlow: Warning, CertificateExpiring: Warning, AuditFailing: Warning, BackupFailing: Warning,
	NoBackups: Warning, AdminListenerFailed: Warning, RestartRequired: Warning, ConfigInvalid: Warning,
	FewVoters: Warning, StaleAddresses: Warning,
}

var derivedCodes = map[Code]Severity{
	NoQuorum: Critical, NoClusterData: Critical, RoutesBroken: Critical,
	Unreachable: Error, Diverged: Error,
	AddressUnreachable: Warning, PeerUnreachable: Warning,
	NearLimit: Warning, HighLatency: Warning, MixedVersions: Warning, FederationMismatch: Warning,
}

// Severity returns the severity of all problems with this code.
func (c Code) Severity() Severity { return cmp.Or(nodeCodes[c], derivedCodes[c]) }

// NodeCodes returns the codes for problems that a node detects locally.
func NodeCodes() []Code { return slices.Sorted(maps.Keys(nodeCodes)) }
