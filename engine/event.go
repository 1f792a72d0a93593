package engine

import "lockstep/api/routes"

// EventKind mirrors lockstep.v1.EventKind. The comment on each kind lists the fields that it sets.
// Node and Principal are both stored in Event.Name.
//
//lockstep:enum Event
type EventKind uint8

// EndReason is the reason that a grant or wait ended. It mirrors lockstep.v1.EndReason.
//
//lockstep:enum End
type EndReason uint8

// keepsAge reports whether the owner was a deadlock victim and should keep its age for the retry.
func (r EndReason) keepsAge() bool { return r == EndWounded || r == EndDeadlock }

// ageAfter returns age if r means that the owner was a deadlock victim, and 0 otherwise.
func (r EndReason) ageAfter(age uint64) uint64 {
	if r.keepsAge() {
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
	Routes *routes.Change
}

// Revoker is the operator who revoked a grant. It is immutable.
type Revoker struct {
	*Client
	// Reason is the operator's reason. It may be empty.
	Reason string
	// ForMove is copied from Revoke.
	ForMove bool
}
