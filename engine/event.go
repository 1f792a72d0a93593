package engine

import (
	"lockstep/api/routes"
)

// EventKind numbers the kinds of events as lockstep.v1.EventKind does. The comment of each kind
// lists the fields that are set. Node and Principal are in Event.Name.
//
//lockstep:enum Event
type EventKind uint8

// EndReason numbers the reasons why a grant or a wait ended, as lockstep.v1.EndReason does.
//
//lockstep:enum End
type EndReason uint8

// keepsAge reports whether an owner that lost something for this reason keeps its age. It does if
// it yielded to others and will try again.
func (r EndReason) keepsAge() bool { return r == EndWounded || r == EndDeadlock }

// ageAfter returns the age to report to an owner that keeps its age, and 0 otherwise.
func (r EndReason) ageAfter(age uint64) uint64 {
	if r.keepsAge() {
		return age
	}
	return 0
}

// Event is one change of the state, with its position in the log. Kind determines which fields are
// set; all others are zero.
type Event struct {
	Position Position
	Kind     EventKind
	Mode     Mode
	Reason   EndReason
	Count    uint32
	Permits  uint32
	// Further is set if the previous event has reported the same change of a wait, at another lock of the request. Clients do
	// not get this field, because they may have no permission to know of that lock.
	Further bool
	// Command is the number of the command in the entry that caused the event, from 1. It is 0 if none
	// did.
	Command  uint32
	Time     LogTime
	Path     string
	Session  SessionID
	Owner    OwnerID
	Token    Token
	Floor    Token
	Previous Token
	Waiter   WaiterID
	Sequence uint64
	Until    LogTime
	// Since is the log time at which the wait or the grant began that ends with this event. It is 0 if
	// the event ends neither.
	Since LogTime
	Term  uint64
	// Revocation is the number of a revocation.
	Revocation uint64
	// Age is the age of an owner that has to yield; see Rejected.
	Age uint64
	// Name is the node or the principal, depending on Kind.
	Name  string
	Value *Value
	// Client is the client whose request or session the event is about. It is set with events of
	// sessions, waits, grants, values, rules and permissions, unless the grant had no owner any more.
	Client *Client
	// Revoker is the operator who revoked the grant.
	Revoker *Revoker
	// Source is that of the request, or nil. It is set when a wait or a grant begins or ends, and with conversions.
	Source *Source
	// Routes is set with EventRoutesSet.
	Routes *routes.Change
}

// Revoker is the operator who revoked a grant. It is immutable.
type Revoker struct {
	*Client
	// Reason is the operator's reason. It may be empty.
	Reason string
}
