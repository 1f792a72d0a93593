package plan

import (
	"time"

	"lockstep/chaos/planfield"
)

// Forever means an unlimited wait or unlimited staleness.
const Forever time.Duration = -1

// Mode is a lock mode. Its values match lockstep.v1.Mode.
type Mode uint8

const (
	// ModeExclusive allows a single holder.
	ModeExclusive Mode = 5
	// ModeShared is compatible with other shared holders.
	ModeShared Mode = 3
	// ModeIntentShared declares the intent to lock descendants in shared mode.
	ModeIntentShared Mode = 1
	// ModeIntentExclusive declares the intent to lock descendants exclusively.
	ModeIntentExclusive Mode = 2
	// ModeSharedIntentExclusive is ModeShared and ModeIntentExclusive combined.
	ModeSharedIntentExclusive Mode = 4
	// ModeNone is used in Acquire.ConvertTo to leave the lock mode unchanged.
	ModeNone Mode = 0
)

// ValueKind selects the type of value that a holder writes.
type ValueKind uint8

const (
	// ValueNone leaves the value unchanged.
	ValueNone ValueKind = 0
	// ValuePersistent writes a value that outlives the grant.
	ValuePersistent ValueKind = 1
	// ValueEphemeral writes an ephemeral value, which is deleted with the grant.
	ValueEphemeral ValueKind = 2
)

// ClientAPI selects the client API used to acquire a lock.
type ClientAPI uint8

const (
	// APILockHandle acquires the lock through a client.Lock.
	APILockHandle ClientAPI = 1
	// APIDoFunc acquires the lock with client.Lock.Do.
	APIDoFunc ClientAPI = 2
	// APIClientAcquire acquires the lock with client.Client.Acquire, which handles routing and
	// sessions automatically.
	APIClientAcquire ClientAPI = 3
	// APIClientDo acquires the lock with client.Client.Do, which also uses the default session.
	APIClientDo ClientAPI = 4
)

// EndAction selects what a worker does when it is finished with a grant.
type EndAction uint8

const (
	// EndActionRelease releases every acquisition.
	EndActionRelease EndAction = 1
	// EndActionKeepGrant keeps the grant for a later Release step and continues with the next step.
	EndActionKeepGrant EndAction = 2
	// EndActionAbandonGrant drops the grant's handle; the grant lasts as long as its session.
	EndActionAbandonGrant EndAction = 3
	// EndActionCloseSession closes the session, which also releases the grant.
	EndActionCloseSession EndAction = 4
	// EndActionAbandonSession stops the session's heartbeats, so that it expires.
	EndActionAbandonSession EndAction = 5
	// EndActionCrash crashes the whole client process.
	EndActionCrash EndAction = 6
)

// ListKind selects what a List step lists.
type ListKind uint8

const (
	// ListKindLocks lists the locks under a prefix.
	ListKindLocks ListKind = 1
	// ListKindSessions lists all sessions.
	ListKindSessions ListKind = 2
	// ListKindWaiters lists the queued requests under a prefix.
	ListKindWaiters ListKind = 3
)

var (
	modeNames = []string{
		ModeExclusive: "exclusive", ModeShared: "shared", ModeIntentShared: "intent-shared", ModeIntentExclusive: "intent-exclusive",
		ModeSharedIntentExclusive: "shared-intent-exclusive",
	}
	optionalModeNames = append([]string{ModeNone: "none"}, modeNames[1:]...)
	valueKindNames    = []string{ValueNone: "nothing", ValuePersistent: "to-stay", ValueEphemeral: "to-go"}
	clientAPINames    = []string{APILockHandle: "handle", APIDoFunc: "do", APIClientAcquire: "client", APIClientDo: "client-do"}
	endActionNames    = []string{
		EndActionRelease: "release", EndActionKeepGrant: "keep", EndActionAbandonGrant: "abandon", EndActionCloseSession: "end-session",
		EndActionAbandonSession: "abandon-session", EndActionCrash: "crash",
	}
	listKindNames = []string{ListKindLocks: "locks", ListKindSessions: "sessions", ListKindWaiters: "waiters"}
)

// String returns the mode name used by the client.
func (m Mode) String() string { return planfield.EnumName(m, optionalModeNames) }
