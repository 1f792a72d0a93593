package engine

import (
	"slices"
	"time"

	"lockstep/engine/cow"
)

type session struct {
	recordHeader
	// Invariant: 0 < id <= state.lastSessionID (checkSessionWellFormed).
	id SessionID
	// Invariant: until a session expires, it is in SessionJeopardy exactly if it has recorded
	// unresponsive time (checkSessionWellFormed). Engine.endingSessions has one entry per expired session
	// (checkIndexes).
	state SessionState
	// closedByClient is set, along with SessionExpired, if the client closed the session.
	closedByClient bool
	// leaseLossReason is the reason that a lease first lost a grant or waiter, or 0. It is stored here to fill
	// struct padding.
	leaseLossReason   EndReason
	inlineGrantIntent Mode // see inlineGrantToken
	dirtyIndex        uint32
	// Invariant: the engine's secret index maps it to id, unless the record is a key
	// (checkIndexes).
	secretHash [32]byte
	// client holds the principal and label. It is shared with events.
	client *Client
	// Invariant: except in leases, MinTTL <= ttl <= MaxTTL and logtime.MinGrace(ttl) <= grace < ttl
	// (checkSessionWellFormed).
	ttl            time.Duration
	openedPosition Position
	openedAt       LogTime
	// lastGrantChange is the position of the last change to the grants.
	lastGrantChange Position

	*sessionProtocolState
	// lease is nil for regular sessions.
	//
	// Invariant: a lease has either one waiter or some grants, which all expire together
	// (checkLeaseWellFormed).
	lease *leaseState
	// longestLeaseTTL is the longest TTL that a lease has had, apart from the value in ttl. After a
	// restore, the lease is kept at least this long. The field is in this struct because its
	// allocation size class has spare bytes.
	longestLeaseTTL time.Duration
	// adopterID is the ID of the caller that adopted a lease, or 0 if the lease has not been adopted.
	adopterID uint64

	// The remaining fields are derived and are not encoded.

	// Invariant: the counts of grants, waiters and requested locks match the session's index, whose
	// entries match the lock records (checkSessionIndex). Held and requested locks number at most
	// Limits.LocksPerSession (checkSessionLimits).
	grantCount uint32
	// requestedLockCount is the total number of locks in the waiting requests.
	waiterCount        uint32
	requestedLockCount uint32
	// cachedResponseBytes is the number of bytes charged against Limits.MemoryBytes for cachedResponses and waitOutcomes.
	cachedResponseBytes int32
	// index indexes the session's grants and waiters. It may be shared, so use session.mutableIndex
	// to insert into it.
	index *sessionIndex
	// inlineGrantToken, if nonzero, identifies a lease's only grant, which is on leaseState.path. In that case,
	// index points to emptySessionIndex.
	inlineGrantToken Token
	// usage tracks the principal's usage.
	//
	// Invariant: it is the engine's entry for client.Principal (checkUsageTotals).
	usage *principalUsage
}

// sessionProtocolState holds the session fields that are zero in most leases.
type sessionProtocolState struct {
	gracePeriod     time.Duration
	unresponsiveFor time.Duration
	// enclosingOwnerList lists the owners that the session is nested in. It is nil for most sessions.
	enclosingOwnerList *[]EnclosingOwner

	lastSequence uint64
	ackedThrough uint64
	// cachedResponses holds the unacknowledged responses in sequence order.
	//
	// Invariant: each sequence number is unique, above ackedThrough by at most ResponseWindow, and at most
	// lastSequence (checkResponsesInWindow).
	cachedResponses []cachedResponse
	// waitOutcomes holds the unacknowledged wait outcomes in log order.
	//
	// Invariant: each has either a token or a reason (checkWaitOutcomeOrder). Together with the waiters, they
	// number at most Limits.WaitsPerSession (checkSessionLimits).
	waitOutcomes []WaitOutcome
	// victimAges holds the saved ages of deadlock victims in insertion order. See saveVictimAge.
	victimAges []victimAge
}

// emptySessionProtocolState is a read-only zero value shared by most leases. See unshareSessionProtocolState.
var emptySessionProtocolState sessionProtocolState

// unshareSessionProtocolState must be called before modifying sessionProtocolState if s may be a lease.
func (s *session) unshareSessionProtocolState() {
	if s.sessionProtocolState == &emptySessionProtocolState {
		s.sessionProtocolState = new(sessionProtocolState)
	}
}

type cachedResponse struct {
	sequence uint64
	// fingerprint is a hash of the request, or wildcardFingerprint if the request was canceled before it arrived.
	fingerprint uint64
	result      Result
}

// wildcardFingerprint is a wildcard fingerprint for a request that was canceled before it arrived. Any request
// with that sequence number gets the cached rejection.
const wildcardFingerprint = 0

func (s *session) clone(generation uint64) *session {
	c := *s
	c.generation = generation
	if s.index != &emptySessionIndex {
		own := *s.index
		c.index = &own
	}
	if s.lease != nil {
		c.lease = new(*s.lease)
	}
	if s.sessionProtocolState != &emptySessionProtocolState {
		c.sessionProtocolState = new(*s.sessionProtocolState)
		c.cachedResponses = slices.Clone(s.cachedResponses)
		c.waitOutcomes = slices.Clone(s.waitOutcomes)
		c.victimAges = slices.Clone(s.victimAges)
	}
	return &c
}

// mutableSession returns a version of s that is writable until the next View. The caller must use the
// result instead of s.
func (e *Engine) mutableSession(s *session) *session {
	if s.generation != e.viewGeneration {
		s = s.clone(e.viewGeneration)
		cow.Replace(&e.sessions, e.viewGeneration, s.id, s)
	}
	e.digest.markSessionDirty(s)
	return s
}

func (s *session) enterJeopardy() {
	if s.state != SessionAlive {
		panicOnBug("session %d: JEOPARDY from state %d", s.id, s.state)
	}
	s.state = SessionJeopardy
}

func (s *session) leaveJeopardy() {
	if s.state != SessionJeopardy {
		panicOnBug("session %d: ALIVE from state %d", s.id, s.state)
	}
	s.state, s.unresponsiveFor = SessionAlive, 0
}

// markExpired moves the session to EXPIRED, which is a terminal state.
func (s *session) markExpired(closedByClient bool) {
	if s.state == SessionExpired {
		panicOnBug("session %d: EXPIRED twice", s.id)
	}
	s.state, s.closedByClient = SessionExpired, closedByClient
}

func (s *session) info() SessionInfo {
	return SessionInfo{
		ID:              s.id,
		State:           s.state,
		Ended:           s.closedByClient,
		IsLease:         s.lease != nil,
		Principal:       s.client.Principal,
		Label:           s.client.Label,
		Host:            s.client.Host,
		ClientKind:      s.client.Kind,
		SecretHash:      s.secretHash,
		TTL:             s.ttl,
		Grace:           s.gracePeriod,
		Unresponsive:    s.unresponsiveFor,
		Grants:          s.grantCount,
		Waiters:         s.waiterCount,
		OpenedPosition:  s.openedPosition,
		OpenedAt:        s.openedAt,
		LastGrantChange: s.lastGrantChange,
		LastSequence:    s.lastSequence,
	}
}
