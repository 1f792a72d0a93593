package client

import (
	"slices"
	"time"
)

// GrantInfo describes one owner's hold on a lock.
type GrantInfo struct {
	Path string `json:"path"`
	// Session and Owner identify the holder. They are zero for a persistent grant whose session has ended.
	Session SessionID `json:"session,omitempty"`
	Owner   OwnerID   `json:"owner,omitempty"`
	Mode    Mode      `json:"mode"`
	Token   Token     `json:"token"`
	// Floor is less than Token and at least as high as the token of every earlier conflicting grant.
	Floor Token `json:"floor"`
	// HoldCount is the number of unreleased acquisitions.
	HoldCount uint32 `json:"hold_count"`
	// GrantedPosition and GrantedAt are the log position and log time at which the lock was granted.
	GrantedPosition Position `json:"granted_position"`
	GrantedAt       LogTime  `json:"granted_at_ns"`
	// Waiter identifies the queued request that led to the grant. It is 0 if the lock was granted immediately.
	Waiter WaiterID `json:"waiter,omitempty"`
	// ExpiresAt is the log time at which the grant expires, or 0 if it has no hold limit.
	ExpiresAt LogTime `json:"expires_at_ns,omitempty"`
	// FirstToken is the grant's original token, or 0 if the grant was never converted.
	FirstToken Token `json:"first_token,omitempty"`
	// Permits is the number of permits held, if the lock is a semaphore.
	Permits uint32 `json:"permits,omitempty"`
	// RevocationNumber identifies the pending revocation, or is 0 if there is none.
	RevocationNumber uint64 `json:"revocation_number,omitempty"`
	// Persistent is set if the grant outlives its session.
	Persistent bool `json:"persistent,omitempty"`
	// IsLease is true if Session identifies a lease. It is only populated in LockInfo.Holders and
	// BlockingLock.Holders.
	IsLease bool `json:"is_lease,omitempty"`
	// Link is the URL passed to WithLink, and TraceID is the request's hex-encoded trace ID. They are
	// only populated when locks are listed or explained.
	Link    string `json:"link,omitempty"`
	TraceID string `json:"trace_id,omitempty"`
}

// WaiterInfo describes a queued request.
type WaiterInfo struct {
	Waiter         WaiterID  `json:"waiter"`
	Path           string    `json:"path"`
	Session        SessionID `json:"session"`
	Owner          OwnerID   `json:"owner"`
	Mode           Mode      `json:"mode"`
	Sequence       uint64    `json:"sequence"`
	QueuedPosition Position  `json:"queued_position"`
	QueuedAt       LogTime   `json:"queued_at_ns"`
	// Deadline is the log time at which the request times out, or 0 if there is no limit.
	Deadline LogTime `json:"deadline_ns,omitempty"`
	// WaitersAhead is the number of requests before this one.
	WaitersAhead uint32 `json:"waiters_ahead"`
	// ConvertingToken is the token of the grant being converted, or 0 if the request is for a new grant.
	ConvertingToken Token `json:"converting_token,omitempty"`
	// Permits is the number of semaphore permits requested, and TotalPermits is the semaphore's total.
	Permits      uint32 `json:"permits,omitempty"`
	TotalPermits uint32 `json:"total_permits,omitempty"`
	// Priority is the request's priority, whether or not the namespace's policy uses it.
	Priority uint32 `json:"priority,omitempty"`
	// AdditionalLocks lists the other locks in a multi-lock request. The request is listed under each of its locks
	// with the same Waiter.
	AdditionalLocks []LockRequest `json:"additional_locks,omitempty"`
	// Cluster is the cluster that reported the request. See LockInfo.Cluster.
	Cluster string `json:"cluster,omitempty"`
}

// LockDelayInfo describes a lock delay, during which a lost grant continues to block conflicting requests.
type LockDelayInfo struct {
	Mode      Mode    `json:"mode"`
	Token     Token   `json:"token"`
	ExpiresAt LogTime `json:"expires_at_ns"`
	// Permits is the number of blocked permits if the lock is a semaphore.
	Permits uint32 `json:"permits,omitempty"`
}

// LockInfo describes the state of a lock.
type LockInfo struct {
	Path       string          `json:"path"`
	State      LockState       `json:"state"`
	Holders    []GrantInfo     `json:"holders,omitempty"`
	LockDelays []LockDelayInfo `json:"lock_delays,omitempty"`
	Waiters    uint32          `json:"waiters"`
	LastToken  Token           `json:"last_token"`
	// Now is the log time at which the lock was read. Use it as the reference for the other log times.
	Now LogTime `json:"now_ns"`
	// Value is the lock's value, or nil if it has none.
	Value *Value `json:"value,omitempty"`
	// WaitingSession and WaitingSince describe the oldest waiter. They and Attempts are only populated
	// by searches and explanations.
	WaitingSession SessionID `json:"waiting_session,omitempty"`
	WaitingSince   LogTime   `json:"waiting_since_ns,omitempty"`
	Attempts       Attempts  `json:"attempts,omitzero"`
	// OmittedHolders is the number of holders omitted from a search result, which includes only the 100 oldest.
	OmittedHolders uint32 `json:"omitted_holders,omitempty"`
	// Cluster is the cluster that reported the lock, or empty outside a federation. Log times, session
	// IDs and waiter IDs are only meaningful within that cluster.
	Cluster string `json:"cluster,omitempty"`
}

// Attempts counts the requests for a lock over the last two to four minutes, starting with the first
// rejection. It reveals contention from callers that poll instead of queueing, such as Redis clients.
// It is zero in stale reads.
type Attempts struct {
	Granted  uint64 `json:"granted"`
	Rejected uint64 `json:"rejected"`
	// RejectedSince is the log time of the first in the current series of consecutive rejections. It is
	// reset to 0 when the lock is granted or callers stop polling.
	RejectedSince LogTime `json:"rejected_since_ns,omitempty"`
}

// Clone returns a deep copy of l.
func (l LockInfo) Clone() LockInfo {
	l.Holders = slices.Clone(l.Holders)
	l.LockDelays = slices.Clone(l.LockDelays)
	l.Value = l.Value.clone()
	return l
}

// Member describes a node in the cluster.
type Member struct {
	Node    string `json:"node"`
	Address string `json:"address"`
	Voter   bool   `json:"voter"`
}

// ReadInfo describes the source and freshness of a read.
type ReadInfo struct {
	// Node is the node that served the read, and Position is the log position it had applied.
	Node     string   `json:"node"`
	Position Position `json:"position"`
	// Linearizable is true if the response reflects the latest state at some point during the call.
	Linearizable bool `json:"linearizable"`
	// Staleness is an upper bound on the age of a stale response, or -1 if unknown.
	Staleness time.Duration `json:"staleness_ns"`
	// Now is the log time of the read.
	Now LogTime `json:"now_ns,omitempty"`
	// More is set if more pages follow.
	More bool `json:"more,omitempty"`
	// Cluster is the cluster that served the read. See LockInfo.Cluster.
	Cluster string `json:"cluster,omitempty"`
	// Clusters has one entry per cluster if the read spanned several clusters. The other fields then
	// describe one of those entries.
	Clusters []ReadInfo `json:"clusters,omitempty"`

	clockMarks []clockMark
}

// ForCluster returns the entry in Clusters for the named cluster, or r if there is none.
func (r *ReadInfo) ForCluster(cluster string) *ReadInfo {
	for i := range r.Clusters {
		if r.Clusters[i].Cluster == cluster {
			return &r.Clusters[i]
		}
	}
	return r
}

// clockMark maps a log time to the leader's wall-clock time. The offset between the two is constant
// until the next clockMark.
type clockMark struct {
	logTime  LogTime
	wallTime time.Time
}

// WallTimeAt converts a log time from this response to the leader's wall-clock time. It returns the
// zero time if the mapping is unknown. Log time stops while there is no leader. If t falls on such a
// pause, it returns the start of the pause.
func (r *ReadInfo) WallTimeAt(t LogTime) time.Time {
	if len(r.clockMarks) == 0 {
		return time.Time{}
	}
	mark := r.clockMarks[0]
	for _, m := range r.clockMarks {
		if m.logTime < t {
			mark = m
		}
	}
	return mark.wallTime.Add(t.Sub(mark.logTime))
}

// WallTimeBetween returns the wall-clock time between two log times from this response. Unlike [LogTime.Sub],
// it includes periods when the cluster had no leader.
func (r *ReadInfo) WallTimeBetween(from, to LogTime) time.Duration {
	return max(to.Sub(from), r.WallTimeAt(to).Sub(r.WallTimeAt(from)))
}

// EndReason describes why a grant or wait ended. The values match lockstep.v1.EndReason.
//
//lockstep:words End
type EndReason uint8

// Reasons why a grant or a wait ended.
const (
	EndReleased       EndReason = 1
	EndSessionExpired EndReason = 2
	EndSessionEnded   EndReason = 3
	EndHoldExpired    EndReason = 4
	EndWaitTimedOut   EndReason = 5
	EndCancelled      EndReason = 6
	EndGrantGone      EndReason = 7
	// EndDeadlock means that the wait was aborted to break a deadlock.
	EndDeadlock EndReason = 11
	// EndRevoked means that the grant was revoked and its holder, if any, released it.
	EndRevoked EndReason = 8
	// EndBroken means that an operator forcibly released the grant without waiting for the holder.
	EndBroken EndReason = 9
	// EndWounded means that the grant or wait was preempted by an older owner under wound-wait.
	EndWounded EndReason = 10
	// EndForbidden means that the waiter's principal was revoked or lost the acquire permission.
	EndForbidden EndReason = 12
	// EndAbandoned means that the caller stopped polling for a queued lease.
	EndAbandoned EndReason = 13
	// EndMoved means that a wait ended because its lock has moved to another cluster.
	EndMoved EndReason = 14
)

// String returns a human-readable name for the reason.
func (r EndReason) String() string {
	if int(r) < len(endReasonNames) {
		return endReasonNames[r]
	}
	return "unknown"
}

// MarshalText implements encoding.TextMarshaler.
func (r EndReason) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// EventKind identifies the type of an [Event]. The values match lockstep.v1.EventKind.
//
//lockstep:enum Event
type EventKind uint8

// These event kinds are generated by the client and do not appear in the log.
const (
	// EventListing is the first event when WatchListing is used. It sets Event.Locks.
	EventListing EventKind = 255
	// EventConfirmed reports that the watch is up to date. See WatchConfirmInterval.
	EventConfirmed EventKind = 254
	// EventUnconfirmed reports that the watch may be lagging. No events are lost. It has no position.
	EventUnconfirmed EventKind = 253
)

// String returns a human-readable name for the kind.
func (k EventKind) String() string {
	switch k { //nolint:exhaustive // the others are generated
	case EventListing:
		return "listing"
	case EventConfirmed:
		return "confirmed"
	case EventUnconfirmed:
		return "unconfirmed"
	}
	if int(k) < len(eventKindNames) && eventKindNames[k] != "" {
		return eventKindNames[k]
	}
	return "unknown"
}

// MarshalText implements encoding.TextMarshaler.
func (k EventKind) MarshalText() ([]byte, error) { return []byte(k.String()), nil }

// Event describes a state change in the cluster.
type Event struct {
	Position Position  `json:"position"`
	Kind     EventKind `json:"kind"`
	Time     LogTime   `json:"time_ns"`
	// WallTime is the leader's wall-clock time, or zero if unknown.
	WallTime      time.Time `json:"-"`
	Path          string    `json:"path,omitempty"`
	Session       SessionID `json:"session,omitempty"`
	Principal     string    `json:"principal,omitempty"`
	Label         string    `json:"label,omitempty"` // session label; set by watches for EventQueued and EventGranted
	Owner         OwnerID   `json:"owner,omitempty"`
	Mode          Mode      `json:"mode,omitempty"`
	Token         Token     `json:"token,omitempty"`
	Floor         Token     `json:"floor,omitempty"`
	PreviousToken Token     `json:"previous_token,omitempty"`
	HoldCount     uint32    `json:"hold_count,omitempty"`
	Permits       uint32    `json:"permits,omitempty"`
	Waiter        WaiterID  `json:"waiter,omitempty"`
	Sequence      uint64    `json:"sequence,omitempty"`
	// ExpiresAt is the log time at which a grant or lock delay expires, or a wait times out. It is
	// 0 if there is no limit.
	ExpiresAt LogTime   `json:"expires_at_ns,omitempty"`
	Reason    EndReason `json:"reason,omitempty"`
	Node      string    `json:"node,omitempty"`
	Term      uint64    `json:"term,omitempty"`
	// Value is the new value for EventValueSet.
	Value *Value `json:"value,omitempty"`
	// RevocationNumber is the ID of the revocation that the event refers to, if any.
	RevocationNumber uint64 `json:"revocation_number,omitempty"`
	// OwnerAge is the age of the preempted owner for EventWaitEnded and EventRevoking. Older owners have
	// smaller values.
	OwnerAge uint64 `json:"owner_age,omitempty"`
	// Revoker is the operator who revoked the grant. It is set for EventRevoking, and for
	// EventGrantEnded if the grant ended immediately.
	Revoker *Revoker `json:"revoker,omitempty"`
	// IsLease is true if Session identifies a lease.
	IsLease bool `json:"is_lease,omitempty"`
	// Locks is a snapshot of the watched locks. It is only set for EventListing.
	Locks []LockInfo `json:"locks,omitempty"`
	// Cluster is the cluster that reported the event. Cluster, Position and Time are unset if a snapshot
	// or confirmation event spans several clusters.
	Cluster string `json:"cluster,omitempty"`
}
