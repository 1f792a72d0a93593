package engine

import (
	"slices"
	"time"

	"lockstep/engine/cow"
)

// session is the record for a session or lease.
type session struct {
	record
	// Invariant: 0 < id <= state.lastSession (sessionsWellFormed).
	id SessionID
	// Invariant: until a session expires, it is in SessionJeopardy exactly if it has recorded
	// unresponsive time (sessionsWellFormed). Engine.ending has one entry per expired session
	// (indexesMatchTheState).
	state SessionState
	// ended is set, along with SessionExpired, if the client closed the session.
	ended bool
	// lost is the reason that a lease first lost a grant or waiter, or 0. It is stored here to fill
	// struct padding.
	lost         EndReason
	inlineIntent Mode // see inlineToken
	dirty        uint32
	// Invariant: the engine's secret index maps it to id, unless the record is a key
	// (indexesMatchTheState).
	secretHash [32]byte
	// client holds the principal and label. It is shared with events.
	client *Client
	// Invariant: except in leases, MinTTL <= ttl <= MaxTTL and logtime.MinGrace(ttl) <= grace < ttl
	// (sessionsWellFormed).
	ttl        time.Duration
	opened     Position
	openedTime LogTime
	// grantsChanged is the position of the last change to the grants.
	grantsChanged Position

	*clientState
	// lease is nil for regular sessions.
	//
	// Invariant: a lease has either one waiter or some grants, which all expire together
	// (leasesWellFormed).
	lease *lease
	// longestHold is the longest TTL that a lease has had, apart from the value in ttl. After a restore, the lease
	// is kept at least this long. The field is in this struct because its allocation size class has spare bytes.
	longestHold time.Duration
	// adopter is the ID of the caller that adopted a lease, or 0 if the lease has not been adopted.
	adopter uint64

	// The remaining fields are derived and are not encoded.

	// Invariant: the counts of grants, waiters and requested locks match the session's index, whose
	// entries match the lock records (sessionsOwnWhatTheyHold). Held and requested locks number at most
	// Limits.LocksPerSession (sessionWithinLimits).
	grants uint32
	// waiters is the number of waiting requests, and wanted is the total number of locks in them.
	waiters uint32
	wanted  uint32
	// memory is the number of bytes charged against Limits.Memory for replies and endedWaits.
	memory int32
	// own indexes the session's grants and waiters. It may be shared, so use session.growing to insert into it.
	own *sessionIndex
	// inlineToken, if nonzero, identifies a lease's only grant, which is on lease.path. In that case,
	// own points to emptySessionIndex.
	inlineToken Token
	// user tracks the principal's usage.
	//
	// Invariant: it is the engine's entry for client.Principal (usersAreCharged).
	user *user
}

// clientState holds the session fields that are zero in most leases.
type clientState struct {
	grace   time.Duration
	silence time.Duration
	// within lists the owners that the session is nested in. It is nil for most sessions.
	within *[]EnclosingOwner

	lastSequence uint64
	ackedThrough uint64
	// replies holds the unacknowledged responses in sequence order.
	//
	// Invariant: each sequence number is unique, above ackedThrough by at most ReplyWindow, and at most
	// lastSequence (repliesInWindow).
	replies []reply
	// endedWaits holds the unacknowledged wait outcomes in log order.
	//
	// Invariant: each has either a token or a reason (outcomesInOrder). Together with the waiters, they
	// number at most Limits.WaitsPerSession (sessionWithinLimits).
	endedWaits []WaitOutcome
	// ages holds the saved ages of deadlock victims in insertion order. See keepAge.
	ages []ownerAge
}

// noClientState is a read-only zero value shared by most leases. See unshareClientState.
var noClientState clientState

// unshareClientState must be called before modifying clientState if s may be a lease.
func (s *session) unshareClientState() {
	if s.clientState == &noClientState {
		s.clientState = new(clientState)
	}
}

// reply is a response cached for retries.
type reply struct {
	sequence uint64
	// fingerprint is a hash of the request, or anyRequest if the request was canceled before it arrived.
	fingerprint uint64
	result      Result
}

// anyRequest is a wildcard fingerprint for a request that was canceled before it arrived. Any request
// with that sequence number gets the cached rejection.
const anyRequest = 0

func (s *session) clone(generation uint64) *session {
	c := *s
	c.generation = generation
	if s.own != &emptySessionIndex {
		own := *s.own
		c.own = &own
	}
	if s.lease != nil {
		c.lease = new(*s.lease)
	}
	if s.clientState != &noClientState {
		c.clientState = new(*s.clientState)
		c.replies = slices.Clone(s.replies)
		c.endedWaits = slices.Clone(s.endedWaits)
		c.ages = slices.Clone(s.ages)
	}
	return &c
}

// touchSession returns a version of s that is writable until the next View. The caller must use the
// result instead of s.
func (e *Engine) touchSession(s *session) *session {
	if s.generation != e.generation {
		s = s.clone(e.generation)
		cow.Replace(&e.sessions, e.generation, s.id, s)
	}
	e.digest.session(s)
	return s
}

// becomeJeopardy moves the session from ALIVE to JEOPARDY.
func (s *session) becomeJeopardy() {
	if s.state != SessionAlive {
		bug("session %d: JEOPARDY from state %d", s.id, s.state)
	}
	s.state = SessionJeopardy
}

// becomeAlive moves the session from JEOPARDY back to ALIVE.
func (s *session) becomeAlive() {
	if s.state != SessionJeopardy {
		bug("session %d: ALIVE from state %d", s.id, s.state)
	}
	s.state, s.silence = SessionAlive, 0
}

// becomeExpired moves the session to EXPIRED, which is a terminal state.
func (s *session) becomeExpired(ended bool) {
	if s.state == SessionExpired {
		bug("session %d: EXPIRED twice", s.id)
	}
	s.state, s.ended = SessionExpired, ended
}

func (s *session) info() SessionInfo {
	return SessionInfo{
		ID:              s.id,
		State:           s.state,
		Ended:           s.ended,
		IsLease:         s.lease != nil,
		Principal:       s.client.Principal,
		Label:           s.client.Label,
		Host:            s.client.Host,
		ClientKind:      s.client.Kind,
		SecretHash:      s.secretHash,
		TTL:             s.ttl,
		Grace:           s.grace,
		Unresponsive:    s.silence,
		Grants:          s.grants,
		Waiters:         s.waiters,
		OpenedPosition:  s.opened,
		OpenedAt:        s.openedTime,
		LastGrantChange: s.grantsChanged,
		LastSequence:    s.lastSequence,
	}
}
