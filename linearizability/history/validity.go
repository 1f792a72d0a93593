package history

import (
	"cmp"
	"time"
)

// ValidityCheck records that a process checked whether a grant is valid.
type ValidityCheck struct {
	Client  string `json:"client"`
	Worker  string `json:"worker,omitzero"`
	Session uint64 `json:"session"`
	Owner   uint64 `json:"owner"`
	Path    string `json:"path"`
	Mode    Mode   `json:"mode"`
	Token   uint64 `json:"token,string"`
	// Held is the result of the check. ValidFor is the remaining validity on the client's clock.
	Held     bool          `json:"held"`
	ValidFor time.Duration `json:"valid_for_ns,omitzero"`
	// BootTime is the client's boot clock reading just before the check, or 0 if unknown. The event may be
	// recorded later.
	BootTime time.Duration `json:"boot_time_ns,omitzero"`
	// Ended is set if this event reports a canceled grant context rather than a check. The cancellation
	// may have happened earlier.
	Ended bool `json:"ended,omitzero"`
}

// ResourceWrite records a write to a resource protected by the lock at Path.
type ResourceWrite struct {
	Client  string `json:"client"`
	Worker  string `json:"worker,omitzero"`
	Session uint64 `json:"session,omitzero"`
	Owner   uint64 `json:"owner,omitzero"`
	Path    string `json:"path"`
	// Resource is the path of the protected resource. If it is empty, it defaults to Path.
	Resource string `json:"resource,omitzero"`
	Mode     Mode   `json:"mode,omitzero"`
	Token    uint64 `json:"token,string"`
	Floor    uint64 `json:"floor,string"`
	// GrantValid is set if the client considered the grant valid at the time of the write.
	GrantValid bool `json:"grant_valid"`
	// Accepted means that the resource's fence accepted the write.
	Accepted bool `json:"accepted"`
}

// ResourcePath returns the path of the resource that was written to.
func (w ResourceWrite) ResourcePath() string { return cmp.Or(w.Resource, w.Path) }

// Session records a session state change as seen by the client.
type Session struct {
	Client  string        `json:"client"`
	Session uint64        `json:"session"`
	State   SessionState  `json:"state"`
	TTL     time.Duration `json:"ttl_ns,omitzero"`
	Grace   time.Duration `json:"grace_ns,omitzero"`
	// Cause is a human-readable explanation.
	Cause string `json:"cause,omitzero"`
	// IsNotification is set if the event records the application being notified, which can lag behind the state
	// change itself.
	IsNotification bool `json:"is_notification,omitzero"`
}

// HeartbeatAck records an acknowledged heartbeat or open request, along with the time that the client sent it.
type HeartbeatAck struct {
	Client  string        `json:"client"`
	Session uint64        `json:"session"`
	Source  HeartbeatKind `json:"source"`
	// SentAt is the true time at which the message was sent. Line.At is when it was acknowledged.
	SentAt time.Duration `json:"sent_at_ns"`
	// TTL and Grace are the values in the acknowledgement.
	TTL   time.Duration `json:"ttl_ns"`
	Grace time.Duration `json:"grace_ns"`
	// GrantsOutdated is set if the session's grants have changed and the client has not received the change yet.
	// The client does not extend their validity until it has caught up.
	GrantsOutdated bool `json:"grants_outdated,omitzero"`
}

// HeartbeatKind is a kind of message that extends a session.
type HeartbeatKind uint8

const (
	// HeartbeatRegular is a regular session heartbeat.
	HeartbeatRegular HeartbeatKind = 1
	// HeartbeatOpenSession is the request that opened the session.
	HeartbeatOpenSession HeartbeatKind = 2
)

var heartbeatKindNames = enumNames{HeartbeatRegular: "heartbeat", HeartbeatOpenSession: "open"}
