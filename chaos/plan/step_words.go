package plan

import (
	"time"

	"lockstep/chaos/planfield"
)

// Forever is an unlimited wait, or any age of a stale read.
const Forever time.Duration = -1

// Mode is a lock mode, numbered as in lockstep.v1.Mode.
type Mode uint8

const (
	// Exclusive admits no other holder.
	Exclusive Mode = 5
	// Shared admits other shared holders.
	Shared Mode = 3
	// IntentShared announces shared locks below.
	IntentShared Mode = 1
	// IntentExclusive announces exclusive locks below.
	IntentExclusive Mode = 2
	// SharedIntentExclusive is Shared and IntentExclusive combined.
	SharedIntentExclusive Mode = 4
	// NoMode means no conversion.
	NoMode Mode = 0
)

// Writes is what a holder writes to its lock's value.
type Writes uint8

const (
	// WritesNothing leaves the value unchanged.
	WritesNothing Writes = 0
	// WritesToStay writes a value that outlives the grant.
	WritesToStay Writes = 1
	// WritesToGo writes a value that ends with the grant.
	WritesToGo Writes = 2
)

// Through is the part of the client that acquires a lock.
type Through uint8

const (
	// Handle is a client.Lock.
	Handle Through = 1
	// DoFunc is client.Do.
	DoFunc Through = 2
	// Client is client.Client.Acquire, which finds the cluster and keeps a session by itself.
	Client Through = 3
)

// End is how a grant ends.
type End uint8

const (
	// EndRelease releases every acquisition.
	EndRelease End = 1
	// EndKeep continues with the next step and keeps the grant for a Release.
	EndKeep End = 2
	// EndAbandon drops the grant's handle; the grant lasts as long as its session.
	EndAbandon End = 3
	// EndSessionToo ends the session.
	EndSessionToo End = 4
	// EndAbandonSession stops the session's heartbeats, so that it expires.
	EndAbandonSession End = 5
	// EndCrash crashes the whole client process.
	EndCrash End = 6
)

// Listing is the subject of a listing.
type Listing uint8

const (
	// Locks below a prefix.
	Locks Listing = 1
	// Sessions of all clients.
	Sessions Listing = 2
	// Waiters below a prefix.
	Waiters Listing = 3
)

var (
	modes = []string{
		Exclusive: "exclusive", Shared: "shared", IntentShared: "intent-shared", IntentExclusive: "intent-exclusive",
		SharedIntentExclusive: "shared-intent-exclusive",
	}
	becomes  = append([]string{NoMode: "none"}, modes[1:]...)
	writes   = []string{WritesNothing: "nothing", WritesToStay: "to-stay", WritesToGo: "to-go"}
	throughs = []string{Handle: "handle", DoFunc: "do", Client: "client"}
	ends     = []string{
		EndRelease: "release", EndKeep: "keep", EndAbandon: "abandon", EndSessionToo: "end-session",
		EndAbandonSession: "abandon-session", EndCrash: "crash",
	}
	listings = []string{Locks: "locks", Sessions: "sessions", Waiters: "waiters"}
)

// String returns the client's name of the mode.
func (m Mode) String() string { return planfield.NameOf(m, becomes) }
