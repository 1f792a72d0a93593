package client

import (
	"slices"
	"time"
)

// GrantInfo describes a grant: one owner's hold on a lock.
type GrantInfo struct {
	Path string `json:"path"`
	// Session and Owner are 0, and omitted in JSON, if the grant is persistent and its session is
	// over. Then nobody holds it.
	Session SessionID `json:"session,omitempty"`
	Owner   OwnerID   `json:"owner,omitempty"`
	Mode    Mode      `json:"mode"`
	Token   Token     `json:"token"`
	// Floor is below Token, and at least as high as the token of every earlier grant that this one
	// excludes.
	Floor Token `json:"floor"`
	// Count is the number of acquisitions that are not released yet.
	Count uint32 `json:"count"`
	// Since is the log position of the grant, SinceTime its log time.
	Since     Position `json:"since"`
	SinceTime LogTime  `json:"since_ns"`
	// Waiter is the request that the grant came from, 0 if it was granted at once.
	Waiter WaiterID `json:"waiter,omitempty"`
	// Until is the log time at which the hold ends, 0 if it has no limit.
	Until LogTime `json:"until_ns,omitempty"`
	// First is the grant's token before its first conversion, 0 if it was never converted.
	First Token `json:"first,omitempty"`
	// Permits is the number of permits held, if the lock is a semaphore.
	Permits uint32 `json:"permits,omitempty"`
	// Revocation is the number of the pending revocation that the holder has to answer, 0 if there
	// is none.
	Revocation uint64 `json:"revocation,omitempty"`
	// Persistent is set if the grant outlives its session.
	Persistent bool `json:"persistent,omitempty"`
	// Lease is set if Session is the number of a lease. Only the Holders of LockInfo and BlockingLock say so.
	Lease bool `json:"lease,omitempty"`
	// Link is from WithLink, and TraceID names the trace of the request in hexadecimal. Only listings and explanations have them.
	Link    string `json:"link,omitempty"`
	TraceID string `json:"trace_id,omitempty"`
}

// WaiterInfo describes a queued request.
type WaiterInfo struct {
	Waiter    WaiterID  `json:"waiter"`
	Path      string    `json:"path"`
	Session   SessionID `json:"session"`
	Owner     OwnerID   `json:"owner"`
	Mode      Mode      `json:"mode"`
	Sequence  uint64    `json:"sequence"`
	Since     Position  `json:"since"`
	SinceTime LogTime   `json:"since_ns"`
	// Deadline is the log time at which the wait ends, 0 if it has no limit.
	Deadline LogTime `json:"deadline_ns,omitempty"`
	// Ahead is the number of requests before this one.
	Ahead uint32 `json:"ahead"`
	// Converts is the token of the grant whose mode the request wants to change, 0 if it wants a
	// new grant.
	Converts Token `json:"converts,omitempty"`
	// Permits is the number of permits that the request asks for, of a semaphore with Of in total.
	Permits uint32 `json:"permits,omitempty"`
	Of      uint32 `json:"of,omitempty"`
	// Priority is the request's priority, whether or not the namespace's policy uses it.
	Priority uint32 `json:"priority,omitempty"`
	// And lists the other locks that the request wants at the same time, all or nothing. Such a
	// request is listed at each of its locks, with the same Waiter.
	And []LockRequest `json:"and,omitempty"`
	// Cluster is as in LockInfo.
	Cluster string `json:"cluster,omitempty"`
}

// LockDelayInfo describes a lock delay: the mode of a lost grant stays blocked until Until.
type LockDelayInfo struct {
	Mode  Mode    `json:"mode"`
	Token Token   `json:"token"`
	Until LogTime `json:"until_ns"`
	// Permits is the number of permits that stay blocked, if the lock is a semaphore.
	Permits uint32 `json:"permits,omitempty"`
}

// LockInfo describes one lock completely.
type LockInfo struct {
	Path       string          `json:"path"`
	State      LockState       `json:"state"`
	Holders    []GrantInfo     `json:"holders,omitempty"`
	LockDelays []LockDelayInfo `json:"lock_delays,omitempty"`
	Waiters    uint32          `json:"waiters"`
	LastToken  Token           `json:"last_token"`
	// Now is the log time of the read, to compare the other log times with.
	Now LogTime `json:"now_ns"`
	// Value is nil if the lock has none.
	Value *Value `json:"value,omitempty"`
	// Only searches and explanations have the next fields. The oldest waiter belongs to WaitingSession, and was queued at WaitingSince.
	WaitingSession SessionID `json:"waiting_session,omitempty"`
	WaitingSince   LogTime   `json:"waiting_since_ns,omitempty"`
	Attempts       Attempts  `json:"attempts,omitzero"`
	// MoreHolders counts the holders that a search has left out. It lists the 100 oldest.
	MoreHolders uint32 `json:"more_holders,omitempty"`
	// Cluster is empty without a federation. Log times, and the numbers of sessions and waiters, are those of this cluster.
	Cluster string `json:"cluster,omitempty"`
}

// Attempts counts the requests for a lock in the last two to four minutes, from the first rejection on. It shows callers that try
// again and again instead of waiting, as Redis clients do. It is zero in a stale read.
type Attempts struct {
	Granted  uint64 `json:"granted"`
	Rejected uint64 `json:"rejected"`
	// RejectedSince is the log time since which every attempt was rejected. It is 0 after a grant, and if nobody tries any more.
	RejectedSince LogTime `json:"rejected_since_ns,omitempty"`
}

// Clone returns a copy that shares no memory with l.
func (l LockInfo) Clone() LockInfo {
	l.Holders = slices.Clone(l.Holders)
	l.LockDelays = slices.Clone(l.LockDelays)
	l.Value = l.Value.clone()
	return l
}

// SessionInfo describes a session as recorded in the log.
type SessionInfo struct {
	Session    SessionID     `json:"session"`
	State      State         `json:"state"`
	Ended      bool          `json:"ended,omitempty"`
	Principal  string        `json:"principal"`
	Label      string        `json:"label,omitempty"`
	Host       string        `json:"host,omitempty"`
	ClientKind string        `json:"client_kind,omitempty"`
	TTL        time.Duration `json:"ttl_ns"`
	Grace      time.Duration `json:"grace_ns"`
	// Remaining is the time until a lease ends, unless it is extended. It is 0 if the lease has no end or waits.
	Remaining time.Duration `json:"remaining_ns,omitempty"`
	// Unresponsive is how long the session has been silent, as recorded in the log.
	Unresponsive time.Duration `json:"unresponsive_ns,omitempty"`
	Grants       uint32        `json:"grants"`
	Waiters      uint32        `json:"waiters"`
	Opened       Position      `json:"opened"`
	OpenedTime   LogTime       `json:"opened_ns"`
	// Heard is how long ago the leader received the last heartbeat. 0: the node that answered does not know.
	Heard time.Duration `json:"heard_ns,omitempty"`
	// Requests is the session's recent request rate per second, and Address is the address of its client. Only the
	// leader knows them.
	Requests float64 `json:"requests_per_second,omitempty"`
	Address  string  `json:"address,omitempty"`
	// Lease is set if this describes a lease, not a session. TTL is then 0 if the lease lasts until it is released.
	Lease bool `json:"lease,omitempty"`
	// Ending is set if a session has missed heartbeats. For a lease, it is set during the last quarter
	// of the TTL, for at most a minute.
	Ending bool `json:"ending,omitempty"`
	// Cluster is as in LockInfo.
	Cluster string `json:"cluster,omitempty"`
}

// Member is a node of the cluster.
type Member struct {
	Node    string `json:"node"`
	Address string `json:"address"`
	Voter   bool   `json:"voter"`
}

// ReadInfo says which node answered a read and how fresh the response is.
type ReadInfo struct {
	// Node is the node that answered, Position the log position of its state.
	Node     string   `json:"node"`
	Position Position `json:"position"`
	// Linearizable is set if the response reflects a state between the call and the return.
	Linearizable bool `json:"linearizable"`
	// Age is an upper bound on the age of a stale response, -1 if it is unknown.
	Age time.Duration `json:"age_ns"`
	// Now is the log time of the read.
	Now LogTime `json:"now_ns,omitempty"`
	// More is set if more pages follow.
	More bool `json:"more,omitempty"`
	// Cluster is as in LockInfo.
	Cluster string `json:"cluster,omitempty"`
	// Parts describes the response of each cluster, if several have answered. The other fields describe one of them.
	Parts []ReadInfo `json:"parts,omitempty"`

	clocks []clockMark
}

// Of returns the part of the response that comes from a cluster, or r itself if there is no such part.
func (r *ReadInfo) Of(cluster string) *ReadInfo {
	for i := range r.Parts {
		if r.Parts[i].Cluster == cluster {
			return &r.Parts[i]
		}
	}
	return r
}

// clockMark is a moment since which log time and the leader's clock have advanced together.
type clockMark struct {
	from LogTime
	at   time.Time
}

// At returns the time of day at a log time of this answer, by the clock of the leader. It is zero if the node does not
// know. If log time stood still then, because there was no leader, At returns the start of that pause, because the
// event happened before it.
func (r *ReadInfo) At(t LogTime) time.Time {
	if len(r.clocks) == 0 {
		return time.Time{}
	}
	mark := r.clocks[0]
	for _, m := range r.clocks {
		if m.from < t {
			mark = m
		}
	}
	return mark.at.Add(t.Sub(mark.from))
}

// Passed returns how much time has passed between two log times of this answer, by the clocks of the nodes. Log time stands
// still while the service has no leader, so their difference alone would leave that time out.
func (r *ReadInfo) Passed(from, to LogTime) time.Duration {
	return max(to.Sub(from), r.At(to).Sub(r.At(from)))
}

// EndReason is why a grant or a wait ended. The values match lockstep.v1.EndReason.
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
	// EndDeadlock: the wait was ended to break a deadlock.
	EndDeadlock EndReason = 11
	// EndRevoked: the holder released the lock when asked to, or there was no holder.
	EndRevoked EndReason = 8
	// EndBroken: an operator ended the grant without asking the holder.
	EndBroken EndReason = 9
	// EndWounded: under wound-wait, an older owner needed the lock. The holder released the grant
	// when asked to, or the wait was ended.
	EndWounded EndReason = 10
	// EndForbidden: the waiting session's principal has lost the permission to acquire the lock.
	EndForbidden EndReason = 12
	// EndAbandoned means that a lease had to wait, and its caller stopped asking.
	EndAbandoned EndReason = 13
	// EndMoved means that a wait ended because its lock has moved to another cluster.
	EndMoved EndReason = 14
)

// String returns the reason in words.
func (r EndReason) String() string {
	if int(r) < len(endReasonNames) {
		return endReasonNames[r]
	}
	return "unknown"
}

// MarshalText implements encoding.TextMarshaler.
func (r EndReason) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// EventKind is the kind of a change. The values match lockstep.v1.EventKind.
//
//lockstep:enum Event
type EventKind uint8

// These are not events of the log.
const (
	// EventListing: Locks. A watch with WatchListing begins with it.
	EventListing EventKind = 255
	// EventConfirmed: the watch is current; see WatchConfirm.
	EventConfirmed EventKind = 254
	// EventUnconfirmed: the watch may be behind, but loses nothing. The event has no position.
	EventUnconfirmed EventKind = 253
)

// String returns the kind in words.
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

// Event is one change on the service, with its position in the log.
type Event struct {
	Position Position  `json:"position"`
	Kind     EventKind `json:"kind"`
	Time     LogTime   `json:"time_ns"`
	// Clock is the time of day by the clock of the leader, zero if the node does not know.
	Clock     time.Time `json:"-"`
	Path      string    `json:"path,omitempty"`
	Session   SessionID `json:"session,omitempty"`
	Principal string    `json:"principal,omitempty"`
	Label     string    `json:"label,omitempty"` // of the session; only in watches, with EventQueued and EventGranted
	Owner     OwnerID   `json:"owner,omitempty"`
	Mode      Mode      `json:"mode,omitempty"`
	Token     Token     `json:"token,omitempty"`
	Floor     Token     `json:"floor,omitempty"`
	Previous  Token     `json:"previous,omitempty"`
	Count     uint32    `json:"count,omitempty"`
	Permits   uint32    `json:"permits,omitempty"`
	Waiter    WaiterID  `json:"waiter,omitempty"`
	Sequence  uint64    `json:"sequence,omitempty"`
	// Until is the log time at which a hold, a wait or a lock delay ends, 0 if it has no limit.
	Until  LogTime   `json:"until_ns,omitempty"`
	Reason EndReason `json:"reason,omitempty"`
	Node   string    `json:"node,omitempty"`
	Term   uint64    `json:"term,omitempty"`
	// Value is the new value, with EventValueSet.
	Value *Value `json:"value,omitempty"`
	// Revocation is the number of a revocation.
	Revocation uint64 `json:"revocation,omitempty"`
	// Age is the age of an owner that has to give way, with EventWaitEnded and EventRevoking. Older
	// owners have smaller numbers.
	Age uint64 `json:"age,omitempty"`
	// Revoker is the operator who revoked the grant, with EventRevoking, and with EventGrantEnded if the grant
	// ended at once.
	Revoker *Revoker `json:"revoker,omitempty"`
	// Lease is set if Session is the number of a lease.
	Lease bool `json:"lease,omitempty"`
	// Locks is the listing, with EventListing.
	Locks []LockInfo `json:"locks,omitempty"`
	// Cluster is as in LockInfo. A listing or confirmation from several clusters has no Cluster, Position or Time.
	Cluster string `json:"cluster,omitempty"`
}
