package engine

import (
	"time"

	"lockstep/engine/authz"
)

// Result is the response to one command: one of the structs that are marked as answers; the set is closed. A rejection is a
// Result like any other. Snapshots have the responses that are kept for retries, with the numbers of their marks, and encode
// them as the log encodes a Command.
type Result interface {
	// kept returns the number of a response's kind if the response is kept for retries, and otherwise
	// 0.
	kept() keptKind
}

// BecameLeader answers BecomeLeader: a leadership has begun.
//
//lockstep:response 0
type BecameLeader struct {
	// Time is the log time at which the leadership began.
	Time LogTime
}

// Opened answers OpenSession.
//
//lockstep:response 0
type Opened struct {
	Session  SessionID
	TTL      time.Duration
	Grace    time.Duration
	Position Position
}

// Done answers Tick, EndSession, Unresponsive, Alive, ExpireSession and RevocationSeen.
//
//lockstep:response 1
type Done struct{ Position Position }

// Granted answers Acquire and Convert.
//
//lockstep:response 2
type Granted struct {
	Grant Grant
	// And holds the grants of the other requested locks, by path.
	And []Grant
	// HoldRemaining is the remaining time of the hold; 0 if the grant has no hold.
	HoldRemaining time.Duration
	Position      Position
}

// Queued answers Acquire and Convert if the request has to wait.
//
//lockstep:response 3
type Queued struct {
	Waiter WaiterID
	// Ahead counts the requests before it in the queue.
	Ahead    uint32
	Position Position
}

// Released answers Release.
//
//lockstep:response 4
type Released struct {
	// Remaining is the number of acquisitions that still have to be released.
	Remaining uint32
	Position  Position
}

// Revoked answers Revoke.
//
//lockstep:response 16
type Revoked struct {
	// Number is the number of the revocation that the holder has to confirm; 0 if the grant has
	// ended.
	Number   uint64
	Position Position
}

// CancelOutcome is the outcome of a cancelled request.
type CancelOutcome uint8

const (
	// NeverExecuted: the request had not arrived and will never be executed.
	NeverExecuted CancelOutcome = 1
	// Withdrawn: the request was waiting and has been removed from the queue.
	Withdrawn CancelOutcome = 2
	// WasGranted: the request had already been granted. The client has to release the grant.
	WasGranted CancelOutcome = 3
	// WasEnded: the request had already ended. Either it was not granted, or the client has acknowledged the grant as seen
	// (SeenThrough).
	WasEnded CancelOutcome = 4
	// WasLost: the request had been granted, and no grant of it exists any more.
	WasLost CancelOutcome = 5
)

// Cancelled answers Cancel.
//
//lockstep:response 5
type Cancelled struct {
	Outcome CancelOutcome
	// Grant and HoldRemaining are set with WasGranted. And holds the other grants of the request
	// that still exist, by path.
	Grant         Grant
	And           []Grant
	HoldRemaining time.Duration
	Position      Position
}

// Rejected answers any command that the engine rejects. The command has no effect.
//
//lockstep:response 6
type Rejected struct {
	Reason Reason
	// Detail is a sentence for humans. It is the same on every replica.
	Detail string
	// Holder is set with ReasonHeld to one of the holders, if there are any, and with
	// ReasonUpgradeConflict to the holder whose conversion waits. Otherwise it is nil: a session may keep many
	// rejections for retries.
	Holder *Grant
	// Run is the record, with ReasonAlreadyRun.
	Run *Run
	Cause
	// RetryAfter is set if it helps to retry later.
	RetryAfter time.Duration
	// Age is the age of the owner, with ReasonDeadlock and ReasonDied. The owner keeps it until its
	// next grant, and so eventually becomes the oldest.
	Age uint64
	// Links describes the deadlock, with ReasonDeadlock. The first link is the rejected request.
	Links    []Link
	Position Position
}

// Cause holds the facts behind a rejection. The Reason determines which fields are set.
type Cause struct {
	// Limit names the limit that the request would exceed.
	Limit string
	// Cluster owns the path, with ReasonMoved.
	Cluster string
	// Path is where Permission is missing. It is empty for the locks of an existing lease, which the
	// caller may not be allowed to see.
	Path string
	// Permission is the missing permission, with ReasonForbidden.
	Permission authz.Permissions
	// EndReason is why the lease ended, with ReasonLeaseEnded.
	EndReason EndReason
	// Unconfirmed is set with ReasonMoving if the cluster's route table is not confirmed.
	Unconfirmed bool
	// Quota is the configured value of Limit, if that is a quota.
	Quota uint32
}

// Reason numbers the reasons of rejections as lockstep.v1.Reason does.
//
//lockstep:enum Reason
type Reason uint8
