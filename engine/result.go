package engine

import (
	"time"

	"lockstep/api/routes"
	"lockstep/engine/authz"
)

// Result is the response to a command, including rejections. Each implementation has a lockstep:response
// directive whose number identifies it in snapshots. Cached responses are encoded the same way as commands.
type Result interface {
	// cachedKind returns the response's type number, or 0 if it is not cached for retries.
	cachedKind() cachedResultKind
}

// BecameLeader is the response to BecomeLeader.
//
//lockstep:response 0
type BecameLeader struct {
	// Time is the log time at which the node became leader.
	Time LogTime
}

// Opened is the response to OpenSession.
//
//lockstep:response 0
type Opened struct {
	Session  SessionID
	TTL      time.Duration
	Grace    time.Duration
	Position Position
}

// Done is the response to commands that return no data, such as Tick and EndSession.
//
//lockstep:response 1
type Done struct{ Position Position }

// Granted is the response to a successful Acquire, Convert or Extend.
//
//lockstep:response 2
type Granted struct {
	Grant Grant
	// AdditionalGrants holds the grants for any additional locks, in path order.
	AdditionalGrants []Grant
	// HoldRemaining is the time until the grant expires, or 0 if it has no hold limit.
	HoldRemaining time.Duration
	Position      Position
}

// Queued is the response to an Acquire or Convert that has to wait.
//
//lockstep:response 3
type Queued struct {
	Waiter WaiterID
	// WaitersAhead is the number of earlier requests in the queue.
	WaitersAhead uint32
	Position     Position
}

// Released is the response to Release.
//
//lockstep:response 4
type Released struct {
	// RemainingHolds is the number of acquisitions that still have to be released.
	RemainingHolds uint32
	Position       Position
}

// Revoked is the response to Revoke.
//
//lockstep:response 16
type Revoked struct {
	// RevocationNumber is the revocation number that the holder must acknowledge, or 0 if the grant has ended.
	RevocationNumber uint64
	Position         Position
}

// CancelOutcome describes what happened to a canceled request.
type CancelOutcome uint8

const (
	// NeverExecuted means that the request had not arrived and will never be executed.
	NeverExecuted CancelOutcome = 1
	// Withdrawn means that the request was removed from the queue.
	Withdrawn CancelOutcome = 2
	// WasGranted means that the request was already granted. The client must release the grant.
	WasGranted CancelOutcome = 3
	// WasEnded means that the request had already completed. Either it was not granted, or the client
	// has acknowledged the grant with EventsSeenThrough.
	WasEnded CancelOutcome = 4
	// WasLost means that the request was granted, but all of its grants have since ended.
	WasLost CancelOutcome = 5
)

// Cancelled is the response to Cancel.
//
//lockstep:response 5
type Cancelled struct {
	Outcome CancelOutcome
	// If Outcome is WasGranted, these fields describe the grants that are still held.
	Grant            Grant
	AdditionalGrants []Grant
	HoldRemaining    time.Duration
	Position         Position
}

// Rejected is the response to a command that was rejected and had no effect.
//
//lockstep:response 6
type Rejected struct {
	Reason Reason
	// Detail is a human-readable message. It is the same on every replica.
	Detail string
	// Holder is a conflicting grant, if one is known. It is a pointer to keep cached rejections small.
	Holder *Grant
	// Run is the existing run record if Reason is ReasonAlreadyRun.
	Run *Run
	Cause
	// RetryAfter is the suggested delay if a later retry may succeed.
	RetryAfter time.Duration
	// OwnerAge is the owner's seniority when choosing deadlock victims. It is set for ReasonDeadlock and
	// ReasonWaitDie. The owner keeps this age until its next grant, which prevents starvation.
	OwnerAge uint64
	// Links describes the cycle for ReasonDeadlock, starting with the rejected request.
	Links    []DeadlockLink
	Position Position
}

// Cause holds the structured details of a rejection. The Reason determines which fields are set.
type Cause struct {
	// Limit names the limit that the request would exceed.
	Limit string
	// Cluster is the cluster that owns the path. It is set for ReasonMoved.
	Cluster string
	// Path is the path on which the permission is missing. It is empty for commands on an existing
	// lease, because the caller may not be allowed to see the lease's paths.
	Path string
	// Permission is the missing permission. It is set for ReasonForbidden.
	Permission authz.Permissions
	// EndReason is the reason that the lease ended. It is set for ReasonLeaseEnded.
	EndReason EndReason
	// Inactive is set for ReasonMoving if the cluster has not been activated.
	Inactive bool
	// Quota is the configured maximum if Limit names a quota.
	Quota uint32
}

// Reason is a rejection code. It mirrors lockstep.v1.Reason.
//
//lockstep:enum Reason
type Reason uint8

// EventKind mirrors lockstep.v1.EventKind. The comment on each kind lists the fields that it sets.
// Node and Principal are both stored in Event.Name.
//
//lockstep:enum Event
type EventKind uint8

// EndReason is the reason that a grant or wait ended. It mirrors lockstep.v1.EndReason.
//
//lockstep:enum End
type EndReason uint8

// isDeadlockVictim reports whether the owner was a deadlock victim and should keep its age for the retry.
func (r EndReason) isDeadlockVictim() bool { return r == EndWounded || r == EndDeadlock }

// ageIfVictim returns age if r means that the owner was a deadlock victim, and 0 otherwise.
func (r EndReason) ageIfVictim(age uint64) uint64 {
	if r.isDeadlockVictim() {
		return age
	}
	return 0
}

// Event describes one state change. Kind determines which fields are set.
type Event struct {
	Position  Position
	Kind      EventKind
	Mode      Mode
	Reason    EndReason
	HoldCount uint32
	Permits   uint32
	// IsAdditionalLock is set on every wait event of a multi-lock request except the event for its first lock. It
	// is not sent to clients because it could reveal locks that they cannot read.
	IsAdditionalLock bool
	// Command is the 1-based index of the command that caused the event, or 0 if no command did.
	Command       uint32
	Time          LogTime
	Path          string
	Session       SessionID
	Owner         OwnerID
	Token         Token
	Floor         Token
	PreviousToken Token
	Waiter        WaiterID
	Sequence      uint64
	ExpiresAt     LogTime
	// StartedAt is the start time of the wait or grant that this event ends, or 0 for other events.
	StartedAt LogTime
	Term      uint64
	// RevocationNumber is the number that the holder must use to acknowledge the revocation.
	RevocationNumber uint64
	// OwnerAge is the deadlock victim's age. See Rejected.OwnerAge.
	OwnerAge uint64
	// Name is the node or the principal, depending on Kind.
	Name  string
	Value *Value
	// Client describes the client involved in a session, wait, grant, value, rules or ACL event. It is
	// nil for a grant without an owner.
	Client *Client
	// Revoker is the operator who revoked the grant.
	Revoker *Revoker
	// Source identifies the request's job or trace, if any. It is set on conversions and when a wait or
	// grant starts or ends.
	Source *Source
	// Routes holds the old and new routing tables if Kind is EventRoutesSet.
	Routes *routes.TableChange
}

// Revoker is the operator who revoked a grant. It is immutable.
type Revoker struct {
	*Client
	// Reason is the operator's reason. It may be empty.
	Reason string
	// ForMove is copied from Revoke.
	ForMove bool
}
