package engine

import "time"

// Grant is a lock held by an owner.
type Grant struct {
	Path    string
	Session SessionID
	Owner   OwnerID
	Mode    Mode
	// Persistent grants outlive their session. Session and Owner are 0 once the session has ended.
	Persistent bool
	Token      Token
	// Floor is the token of the last incompatible grant before this one.
	Floor Token
	// HoldCount is the number of acquisitions that still have to be released.
	HoldCount uint32
	// Permits is the number of semaphore permits held.
	Permits uint32
	// GrantedPosition and GrantedAt are the log position and log time at which the lock was granted.
	GrantedPosition Position
	GrantedAt       LogTime
	// Waiter is the ID that the request had while queued, or 0 if it was granted immediately.
	Waiter WaiterID
	// ExpiresAt is the log time at which the grant expires, or 0 if it has no hold limit.
	ExpiresAt LogTime
	// FirstToken is the grant's original token, or 0 if it was never converted.
	FirstToken Token
	// RevocationNumber is the pending revocation number, or 0 if the grant is not being revoked.
	RevocationNumber uint64
	// Source identifies the holder's job or trace, if any. It is set only when listing or explaining locks.
	Source *Source
}

// Waiter is a queued request.
type Waiter struct {
	ID      WaiterID
	Path    string
	Session SessionID
	Owner   OwnerID
	Mode    Mode
	// Permits is the number of permits requested, and Of is the semaphore size.
	Permits      uint32
	TotalPermits uint32
	// AdditionalLocks lists the other locks in a multi-lock request. They are granted atomically.
	AdditionalLocks []LockRequest
	Priority        uint32
	Sequence        uint64
	// QueuedPosition and QueuedAt are the log position and log time at which the request was queued.
	QueuedPosition Position
	QueuedAt       LogTime
	// Deadline is the log time at which the wait times out, or 0 if it never does.
	Deadline LogTime
	// WaitersAhead is the number of earlier requests in the queue.
	WaitersAhead uint32
	// ConvertingToken is the token of the grant being converted, or 0 for a new acquisition.
	ConvertingToken Token
}

// LockDelay keeps blocking conflicting requests for a time after a grant expires or is broken. It has no owner.
type LockDelay struct {
	Mode Mode
	// Permits is the number of semaphore permits withheld during the delay.
	Permits   uint32
	Token     Token
	ExpiresAt LogTime
}

// LockInfo describes one lock.
type LockInfo struct {
	Path       string
	Holders    []Grant
	LockDelays []LockDelay
	Waiters    uint32
	LastToken  Token
	// Value is the lock's value, or nil if it has none.
	Value *Value
	// Permits is the semaphore size, if the lock is in use as a semaphore.
	Permits uint32
}

// SessionState is the state of a session.
type SessionState uint8

const (
	// SessionAlive means that no missed heartbeats are recorded.
	SessionAlive SessionState = 1
	// SessionJeopardy means that the session has been recorded as unresponsive.
	SessionJeopardy SessionState = 2
	// SessionExpired means that the session expired or was closed, and its grants are being released.
	SessionExpired SessionState = 3
)

// SessionInfo describes a session without its grants.
type SessionInfo struct {
	ID    SessionID
	State SessionState
	// Ended is set if the client closed the session.
	Ended bool
	// IsLease is set for leases. A lease with a TTL of 0 never expires.
	IsLease    bool
	Principal  string
	Label      string
	Host       string
	ClientKind string
	SecretHash [32]byte
	TTL        time.Duration
	Grace      time.Duration
	// Unresponsive is how long the session has gone without a heartbeat, as recorded in the log.
	Unresponsive   time.Duration
	Grants         uint32
	Waiters        uint32
	OpenedPosition Position
	OpenedAt       LogTime
	// LastGrantChange is the position of the last change to the session's grants.
	LastGrantChange Position
	LastSequence    uint64
}

// WaitOutcome is the result of a wait. Token is set if the lock was granted, and Reason is set otherwise.
type WaitOutcome struct {
	Waiter   WaiterID
	Sequence uint64
	Token    Token
	Reason   EndReason
	Position Position
	// OwnerAge is the deadlock victim's age. See Rejected.OwnerAge.
	OwnerAge uint64
}

// Leadership identifies the most recent leader recorded in the log.
type Leadership struct {
	Node string
	Term uint64
	// Began is the log time at which the node became leader.
	Began LogTime
}
