package engine

import "time"

// Grant is a lock held by an owner.
type Grant struct {
	Path    string
	Session SessionID
	Owner   OwnerID
	Mode    Mode
	// Persistent grants outlive their session. After the session's end Session and Owner are 0.
	Persistent bool
	Token      Token
	// Floor is the token of the last incompatible grant before this one.
	Floor Token
	// Count is the number of acquisitions that still have to be released.
	Count uint32
	// Permits is the number of permits held, for a counting lock.
	Permits uint32
	// Since is the position of the grant, and SinceTime its log time.
	Since     Position
	SinceTime LogTime
	// Waiter is the ID of the queued request that led to this grant; 0 if it was granted at once.
	Waiter WaiterID
	// Until is the log time at which the hold ends; 0 if it has no end.
	Until LogTime
	// First is the token that the grant had before its first conversion; 0 if it was never
	// converted.
	First Token
	// Revocation is the number of the revocation that the holder has to confirm; 0 if the grant is
	// not being revoked.
	Revocation uint64
	// Source is set only in listings and explanations, and only if the request had one.
	Source *Source
}

// Waiter is a queued request.
type Waiter struct {
	ID      WaiterID
	Path    string
	Session SessionID
	Owner   OwnerID
	Mode    Mode
	// Permits is the number of permits wanted from a counting lock with Of permits in total.
	Permits uint32
	Of      uint32
	// And lists the other locks of the request, which is granted as a whole or not at all.
	And      []LockRequest
	Priority uint32
	Sequence uint64
	// Since is the position at which the request was queued, and SinceTime its log time.
	Since     Position
	SinceTime LogTime
	// Deadline is the log time at which the wait ends; 0 if it has no end.
	Deadline LogTime
	// Ahead counts the requests before this one.
	Ahead uint32
	// Converts is the token of the grant whose mode the request changes; 0 if it asks for a new
	// grant.
	Converts Token
}

// LockDelay keeps a lock closed in the mode of a grant that ended ungracefully. No owner holds it.
type LockDelay struct {
	Mode Mode
	// Permits is the number of permits that stay taken, for a counting lock.
	Permits uint32
	Token   Token
	Until   LogTime
}

// LockInfo describes one lock.
type LockInfo struct {
	Path       string
	Holders    []Grant
	LockDelays []LockDelay
	Waiters    uint32
	LastToken  Token
	// Value is nil if the lock has none.
	Value *Value
	// Permits is the total number of permits of a counting lock that is in use.
	Permits uint32
}

// SessionState is the state of a session.
type SessionState uint8

const (
	// SessionAlive: no silence is recorded.
	SessionAlive SessionState = 1
	// SessionJeopardy: silence is recorded.
	SessionJeopardy SessionState = 2
	// SessionExpired: the session expired or ended, and the engine is freeing its grants.
	SessionExpired SessionState = 3
)

// SessionInfo describes a session without its grants.
type SessionInfo struct {
	ID    SessionID
	State SessionState
	// Ended is set if the session is over because its client ended it.
	Ended bool
	// Lease is set if this is a lease and not a session. TTL is its hold then, or 0.
	Lease      bool
	Principal  string
	Label      string
	Host       string
	ClientKind string
	SecretHash [32]byte
	TTL        time.Duration
	Grace      time.Duration
	// Unresponsive is how long the session was silent according to the log.
	Unresponsive time.Duration
	Grants       uint32
	Waiters      uint32
	Opened       Position
	OpenedTime   LogTime
	// GrantsChanged is the position of the last change to the session's grants.
	GrantsChanged Position
	LastSequence  uint64
}

// WaitOutcome is the end of a wait: a grant with Token, or no grant, with Reason.
type WaitOutcome struct {
	Waiter   WaiterID
	Sequence uint64
	Token    Token
	Reason   EndReason
	Position Position
	// Age has the meaning described at EventWaitEnded.
	Age uint64
}

// Leadership is the latest leadership in the log.
type Leadership struct {
	Node string
	Term uint64
	// Began is the log time at which the leadership began.
	Began LogTime
}
