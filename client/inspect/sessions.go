package inspect

import (
	"context"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client"
	"lockstep/internal/clientapi"
	"lockstep/internal/clientext"
)

// SessionInfo describes a session as recorded in the log.
type SessionInfo struct {
	Session    client.SessionID `json:"session"`
	State      client.State     `json:"state"`
	Ended      bool             `json:"ended,omitempty"`
	Principal  string           `json:"principal"`
	Label      string           `json:"label,omitempty"`
	Host       string           `json:"host,omitempty"`
	ClientKind string           `json:"client_kind,omitempty"`
	TTL        time.Duration    `json:"ttl_ns"`
	Grace      time.Duration    `json:"grace_ns"`
	// Remaining is the time until a lease expires. It is 0 if the lease has no TTL or is still queued.
	Remaining time.Duration `json:"remaining_ns,omitempty"`
	// Unresponsive is how long the session has gone without a heartbeat, as recorded in the log.
	Unresponsive   time.Duration   `json:"unresponsive_ns,omitempty"`
	Grants         uint32          `json:"grants"`
	Waiters        uint32          `json:"waiters"`
	OpenedPosition client.Position `json:"opened_position"`
	OpenedAt       client.LogTime  `json:"opened_at_ns"`
	// HeartbeatAge is the time since the leader received the last heartbeat, or 0 if unknown.
	HeartbeatAge time.Duration `json:"heartbeat_age_ns,omitempty"`
	// RequestsPerSecond is the session's recent request rate per second, and Address is the client's address.
	// Only the leader reports these fields.
	RequestsPerSecond float64 `json:"requests_per_second,omitempty"`
	Address           string  `json:"address,omitempty"`
	// IsLease is set if this describes a lease, not a session. TTL is then 0 if the lease lasts
	// until it is released.
	IsLease bool `json:"is_lease,omitempty"`
	// NearExpiry is true if a session has missed heartbeats or a lease is about to expire. For leases, that
	// means the last quarter of the TTL or the last minute, whichever is shorter.
	NearExpiry bool `json:"near_expiry,omitempty"`
	// Cluster is the cluster that reported the session. See client.LockInfo.Cluster.
	Cluster string `json:"cluster,omitempty"`
}

// ListSessions lists one cluster's sessions and leases, sorted by ID. See [client.Client.ListLocks] for
// consistency and errors.
func (c *Client) ListSessions(ctx context.Context, opts ...client.ReadOption) *client.List[SessionInfo] {
	return clientext.ConvertList(clientapi.Of(c.target).ListSessions(ctx, opts...), sessionConverter(c.target))
}

// ReadWithoutLeases excludes leases from session listings and searches.
func ReadWithoutLeases() client.ReadOption { return clientext.ReadWithoutLeases() }

// sessionConverter returns a function that converts sessions and tags them with the cluster they came from.
func sessionConverter(from client.Target) func(*lockstepv1.SessionInfo) SessionInfo {
	api := clientapi.Of(from)
	return func(m *lockstepv1.SessionInfo) SessionInfo {
		s := sessionInfo(m)
		s.Cluster = api.FederatedClusterName()
		api.SetPositionOrigin(&s.OpenedPosition)
		return s
	}
}
