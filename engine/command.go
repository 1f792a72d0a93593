package engine

import (
	"time"

	"lockstep/engine/authz"
)

// CommandKind numbers the commands. The numbers are part of the log format.
type CommandKind uint8

// Command is one of the structs that are marked as commands, with their kind; the set is closed. A new command gets the
// next number. "make generate" writes its kind, its encoding, and the call of the method of Engine that takes it. The log
// has the fields in their order, unless the codec has a method with the command's name.
//
// Commands that come from the service and not from a client carry the term of the leader that decided them. The engine
// rejects them if their entry has another term.
type Command interface {
	Kind() CommandKind
	header() *Request
	// check returns what is wrong with the command in every state, or "".
	check() string
}

// onLock is a request that concerns one lock. Its weight and the permission that it needs follow from that.
type onLock interface {
	// lock returns the path of the lock, and the permission that the request needs there, or 0.
	lock() (path string, needs authz.Permissions)
}

// Request identifies a mutating request of a session, for exactly-once execution. Every client
// command has one, except OpenSession.
type Request struct {
	Session SessionID
	// Sequence is at least 1. Sequences within the window above AckedThrough may arrive in any
	// order.
	Sequence uint64
	// AckedThrough is the sequence up to which the client has received all answers.
	AckedThrough uint64
	// SeenThrough is the position up to which the client has processed the session's events.
	SeenThrough Position
}

// RequestOf returns the Request of a command, or nil if the command has none.
func RequestOf(c Command) *Request { return c.header() }

func (r *Request) header() *Request { return r }

// Waiting is how long an acquire may wait, in log time.
type Waiting time.Duration

const (
	// NoWait requests an immediate answer.
	NoWait Waiting = 0
	// WaitForever waits until the request is granted or cancelled, or the session ends.
	WaitForever Waiting = -1
)

// BecomeLeader is proposed by a newly elected node. Its leadership begins if the entry's term
// equals Term.
//
//lockstep:command 1
type BecomeLeader struct {
	Term uint64
	Node string
	// Token counts as issued if the cluster has not issued any yet. So a new cluster begins above the tokens of an earlier one.
	Token Token
}

// Tick fires due deadlines and continues pending work.
//
//lockstep:command 2
type Tick struct{ Term uint64 }

// OpenSession opens a session. If a live session with the same secret hash and principal exists,
// the engine returns that session, so the command is safe to retry.
//
//lockstep:command 3
type OpenSession struct {
	SecretHash [32]byte
	TTL        time.Duration
	Grace      time.Duration
	Principal  string
	Label      string
	Host       string
	ClientKind string
	// Outers lists the owners in which the session is nested. Those that do not exist, or belong to
	// another principal, are ignored.
	Outers []Outer
}

// EndSession releases all grants and ends the session.
//
//lockstep:command 6
type EndSession struct{ Request }

// Unresponsive adds Observed to the recorded silence of the session.
//
//lockstep:command 7
type Unresponsive struct {
	Term     uint64
	Session  SessionID
	Observed time.Duration
}

// Alive resets the recorded silence to zero.
//
//lockstep:command 8
type Alive struct {
	Term    uint64
	Session SessionID
}

// ExpireSession ends the session and starts to free its grants.
//
//lockstep:command 9
type ExpireSession struct {
	Term    uint64
	Session SessionID
}

// Acquire requests Path in Mode on behalf of an owner of the session, together with the locks in
// And. The engine grants all of them or none.
//
//lockstep:command 10
type Acquire struct {
	Request
	Owner OwnerID
	Path  string
	Mode  Mode
	// Permits is the number of permits requested from a counting lock with Of permits in total.
	// Both are set only with mode Permit.
	Permits uint32
	Of      uint32
	// And lists further locks in ascending order of path. All paths come after Path, and none
	// occurs twice.
	And  []LockRequest
	Wait Waiting
	// Priority is 0 to MaxPriority. Only some policies use it.
	Priority uint32
	// Hold limits how long the grant lasts, counted from the moment of the grant; 0 means no limit.
	// Re-entering the lock does not extend it.
	Hold time.Duration
	// Delay is the lock delay: how long the lock stays closed if the grant ends ungracefully.
	Delay time.Duration
	// Persistent lets the grant outlive the session; see persistent.go.
	Persistent bool
	// Source may be nil. Re-entering the lock does not change the source of its grant.
	Source *Source
}

// Release releases one acquisition of the grant with Token. Token may also be one that the grant
// had before a conversion.
//
//lockstep:command 11
type Release struct {
	Request
	Owner OwnerID
	Path  string
	Token Token
}

func (c *Release) lock() (string, authz.Permissions) { return c.Path, 0 }

// Cancel cancels the request with sequence Target, whether or not it has arrived.
//
//lockstep:command 12
type Cancel struct {
	Request
	Target uint64
}

// Convert changes the mode of the grant with Token to Mode. A weaker mode applies at once. A
// stronger one may have to wait, ahead of all requests for new grants.
//
//lockstep:command 13
type Convert struct {
	Request
	Owner OwnerID
	Path  string
	Token Token
	Mode  Mode
	Wait  Waiting
}

func (c *Convert) lock() (string, authz.Permissions) { return c.Path, authz.Acquire }

// SetRules changes how the locks of a namespace are queued and granted. Zero fields leave their
// rule unchanged. Path is the namespace (a first path segment), or "/" for all namespaces without
// rules of their own, or a single lock in a namespace without hierarchy, which may have its own
// policy.
//
//lockstep:command 20
type SetRules struct {
	Request
	Path      string
	Hierarchy Switch
	Policy    Policy
	Scheme    Scheme
	Step      time.Duration
	Seed      uint64
}

// Switch turns a rule on or off, or leaves it unchanged.
type Switch uint8

// The values of a Switch.
const (
	Unchanged Switch = 0
	On        Switch = 1
	Off       Switch = 2
	// Unset removes the rules of a path, which then inherits them again. For a namespace, it also removes the rules of its
	// locks. The command must set no other rule.
	Unset Switch = 3
)

// Revoke takes the grant with Token from its holder in two phases: the engine asks the holder's
// client to release the grant, and the client stops considering the grant valid before it confirms.
// With Now, the grant ends at once. Then only fencing protects against what the holder still does.
//
//lockstep:command 16
type Revoke struct {
	Request
	Path  string
	Token Token
	Now   bool
	// Reason is the operator's reason, for humans.
	Reason string
}

func (c *Revoke) lock() (string, authz.Permissions) { return c.Path, authz.Force }

// RevocationSeen confirms the revocation with this Number after the client has stopped considering
// the grant valid.
//
//lockstep:command 17
type RevocationSeen struct {
	Request
	Number uint64
}
