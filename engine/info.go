package engine

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"lockstep/api/lockpath"
	"lockstep/engine/cow"
)

// Grant is a lock held by an owner.
type Grant struct {
	Path    string
	Session SessionID
	Owner   OwnerID
	Mode    Mode
	// Persistent grants outlive their session. Session and Owner are 0 once the session has ended.
	Persistent bool
	Token      Token
	// Floor is the token of the last incompatible grant before this one.
	Floor Token
	// HoldCount is the number of acquisitions that still have to be released.
	HoldCount uint32
	// Permits is the number of semaphore permits held.
	Permits uint32
	// GrantedPosition and GrantedAt are the log position and log time at which the lock was granted.
	GrantedPosition Position
	GrantedAt       LogTime
	// Waiter is the ID that the request had while queued, or 0 if it was granted immediately.
	Waiter WaiterID
	// ExpiresAt is the log time at which the grant expires, or 0 if it has no hold limit.
	ExpiresAt LogTime
	// FirstToken is the grant's original token, or 0 if it was never converted.
	FirstToken Token
	// RevocationNumber is the pending revocation number, or 0 if the grant is not being revoked.
	RevocationNumber uint64
	// Source identifies the holder's job or trace, if any. It is set only when listing or explaining locks.
	Source *Source
}

// Waiter is a queued request.
type Waiter struct {
	ID      WaiterID
	Path    string
	Session SessionID
	Owner   OwnerID
	Mode    Mode
	// Permits is the number of permits requested, and TotalPermits is the semaphore size.
	Permits      uint32
	TotalPermits uint32
	// AdditionalLocks lists the other locks in a multi-lock request. They are granted atomically.
	AdditionalLocks []LockRequest
	Priority        uint32
	Sequence        uint64
	// QueuedPosition and QueuedAt are the log position and log time at which the request was queued.
	QueuedPosition Position
	QueuedAt       LogTime
	// Deadline is the log time at which the wait times out, or 0 if it never does.
	Deadline LogTime
	// WaitersAhead is the number of earlier requests in the queue.
	WaitersAhead uint32
	// ConvertingToken is the token of the grant being converted, or 0 for a new acquisition.
	ConvertingToken Token
}

// LockDelay keeps blocking conflicting requests for a time after a grant expires or is broken. It has no owner.
type LockDelay struct {
	Mode Mode
	// Permits is the number of semaphore permits withheld during the delay.
	Permits   uint32
	Token     Token
	ExpiresAt LogTime
}

// LockInfo describes one lock.
type LockInfo struct {
	Path       string
	Holders    []Grant
	LockDelays []LockDelay
	Waiters    uint32
	LastToken  Token
	// Value is the lock's value, or nil if it has none.
	Value *Value
	// Permits is the semaphore size, if the lock is in use as a semaphore.
	Permits uint32
}

// SessionState is the state of a session.
type SessionState uint8

const (
	// SessionAlive means that no missed heartbeats are recorded.
	SessionAlive SessionState = 1
	// SessionJeopardy means that the session has been recorded as unresponsive.
	SessionJeopardy SessionState = 2
	// SessionExpired means that the session expired or was closed, and its grants are being released.
	SessionExpired SessionState = 3
)

// SessionInfo describes a session without its grants.
type SessionInfo struct {
	ID    SessionID
	State SessionState
	// Ended is set if the client closed the session.
	Ended bool
	// IsLease is set for leases. A lease with a TTL of 0 never expires.
	IsLease    bool
	Principal  string
	Label      string
	Host       string
	ClientKind string
	SecretHash [32]byte
	TTL        time.Duration
	Grace      time.Duration
	// Unresponsive is how long the session has gone without a heartbeat, as recorded in the log.
	Unresponsive   time.Duration
	Grants         uint32
	Waiters        uint32
	OpenedPosition Position
	OpenedAt       LogTime
	// LastGrantChange is the position of the last change to the session's grants.
	LastGrantChange Position
	LastSequence    uint64
}

// WaitOutcome is the result of a wait. Token is set if the lock was granted, and Reason is set otherwise.
type WaitOutcome struct {
	Waiter   WaiterID
	Sequence uint64
	Token    Token
	Reason   EndReason
	Position Position
	// OwnerAge is the deadlock victim's age. See Rejected.OwnerAge.
	OwnerAge uint64
}

// Leadership identifies the most recent leader recorded in the log.
type Leadership struct {
	Node string
	Term uint64
	// StartedAt is the log time at which the node became leader.
	StartedAt LogTime
}

// Client describes the client of a session or lease. It is immutable.
type Client struct {
	// Principal is the authenticated identity.
	Principal string
	// Label, Host and Kind are supplied by the client and are not interpreted by the engine. Label is a free-form
	// description, Host is the machine name, and Kind is a tag that lets cooperating clients identify each other.
	Label, Host, Kind string
	// IsLease is set if the client has a lease instead of a session.
	IsLease bool
}

func (s *OpenSession) client() Client {
	return Client{Principal: s.Principal, Label: s.Label, Host: s.Host, Kind: s.ClientKind}
}

func (l *AcquireLease) client() Client {
	return Client{Principal: l.Principal, Label: l.Label, Host: l.Host, Kind: l.ClientKind, IsLease: true}
}

func (c *ChangeKeys) client() Client {
	return Client{Principal: c.Principal, Label: c.Label, Host: c.Host, IsLease: true}
}

func (c Client) validate() error {
	return cmp.Or(
		checkText("label", c.Label, MaxLabelBytes),
		checkText("host", c.Host, MaxHostBytes),
		checkText("client kind", c.Kind, MaxClientKindBytes),
	)
}

// client encodes c without the IsLease field, which is implied by the record type.
func (x codec) client(c *Client) codec {
	return x.string(&c.Principal).string(&c.Label).string(&c.Host).string(&c.Kind)
}

const (
	// TraceContextBytes is the length of a trace context.
	TraceContextBytes = 25
	// TraceIDBytes is the length of the trace ID at the start of a trace context.
	TraceIDBytes = 16
	// MaxSourcesPerLock is the maximum number of holders per lock whose sources are stored. It limits the size
	// of lock records and listings.
	MaxSourcesPerLock = 1000

	// sourceOverheadBytes is the fixed overhead of a Source, excluding its strings.
	sourceOverheadBytes = 96
	// maxBlockerSearchSteps is the search budget for BlockersWithSources.
	maxBlockerSearchSteps = 64
)

// Source identifies the job or trace that requested a lock. It is informational only and may differ
// between retries. A Source is immutable and never empty.
type Source struct {
	// Link is an optional URL for the holder's job. See lockpath.ValidateLink.
	Link string
	// TraceContext is either empty or TraceContextBytes long. The engine does not interpret it.
	TraceContext string
}

func (s *Source) validate() error {
	switch {
	case s == nil:
		return nil
	case *s == Source{}:
		return errors.New("the source is empty")
	case s.TraceContext != "" && len(s.TraceContext) != TraceContextBytes:
		return fmt.Errorf("invalid trace context length %d: must be %d bytes", len(s.TraceContext), TraceContextBytes)
	}
	return lockpath.ValidateLink(s.Link)
}

// SizeBytes returns the combined length of Link and TraceContext, or 0 if s is nil.
func (s *Source) SizeBytes() int {
	if s == nil {
		return 0
	}
	return len(s.Link) + len(s.TraceContext)
}

// memoryBytes returns the number of bytes charged for the source on each lock. Grants from one request
// initially share a Source, but each gets a copy after a restore.
func (s *Source) memoryBytes() int {
	if s == nil {
		return 0
	}
	return sourceOverheadBytes + s.SizeBytes()
}

func (g *grant) memoryBytes() int { return lockEntryBytes + g.extras().source.memoryBytes() }

// exportGrantWithSource is for listings. Command responses omit the Source to keep cached responses
// small.
func (l *lock) exportGrantWithSource(g *grant) Grant {
	holder := l.exportGrant(g)
	holder.Source = g.extras().source
	return holder
}

// BlockersWithSources returns up to MaxBlockersListed grants that block a waiter and have a source. It checks
// only the first few holders.
func (st *state) BlockersWithSources(id WaiterID) (holders []Grant) {
	w, waits := cow.Get(&st.waitersByID, id)
	if !waits {
		return nil
	}
	lr := lockReader{state: *st, searchStepsLeft: maxBlockerSearchSteps}
	lr.forEachBlocker(lr.copyWaiterForRead(w), func(o blocker) bool {
		if o.grant != nil && o.grant.extras().source != nil {
			holders = append(holders, o.lock.exportGrantWithSource(o.grant))
		}
		return len(holders) < MaxBlockersListed
	})
	return holders
}

// boolAndOptionalSource encodes a flag and an optional source. It uses a single byte if the source is nil.
func (x codec) boolAndOptionalSource(flag *bool, s **Source) codec {
	const flagSet, sourceFollows = 1, 2
	var marks byte
	if *flag {
		marks |= flagSet
	}
	if *s != nil {
		marks |= sourceFollows
	}
	x = x.byte(&marks)
	if !x.isEncoding() {
		*flag = marks&flagSet != 0
	}
	if marks&sourceFollows != 0 {
		x = x.source(s)
	}
	return x.failUnless(marks <= flagSet|sourceFollows)
}

func (x codec) source(s **Source) codec {
	if !x.isEncoding() {
		*s = new(Source)
	}
	return x.string(&(*s).Link).string(&(*s).TraceContext)
}
