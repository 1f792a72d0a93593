package engine

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"lockstep/engine/authz"
	"lockstep/engine/cow"
	"lockstep/engine/fingerprint"
	"lockstep/engine/logtime"
	"lockstep/internal/testprobe"
)

// AcquireLease creates a lease. The secret identifies the request, so a retry returns the lease's
// current state or the reason that it was rejected or ended.
//
// A queued request must be retried within ClaimWithin to stay in the queue. The first retry after the
// grant claims the lease. If a waiting caller disappears, its locks are therefore released within
// ClaimWithin, regardless of Hold.
//
//lockstep:command 24
type AcquireLease struct {
	SecretHash [32]byte
	Principal  string
	Label      string
	Host       string
	ClientKind string
	// The following fields work as in Acquire, except that locks may be listed in any order.
	Path            string
	Mode            Mode
	Permits         uint32
	TotalPermits    uint32
	AdditionalLocks []LockRequest
	Wait            Waiting
	Priority        uint32
	Hold            time.Duration
	LockDelay       time.Duration
	// Data is an optional value for the lock at Path. It is written when the lease is claimed and
	// cleared when the grant ends.
	Data string
	// If Checked is set, the value at Path must have the given Version, both when the request arrives
	// and when the caller receives the grant.
	CheckVersion bool
	IfVersion    Version
	// Source optionally identifies the caller's job or trace.
	Source *Source
}

// acquire returns the equivalent Acquire command.
func (c *AcquireLease) acquire() Acquire {
	a := Acquire{
		Request: Request{Session: 1, Sequence: 1}, Owner: leaseOwner, Source: c.Source,
		Path: c.Path, Mode: c.Mode, Permits: c.Permits, TotalPermits: c.TotalPermits, AdditionalLocks: c.AdditionalLocks,
		Wait: c.Wait, Priority: c.Priority, Hold: c.Hold, LockDelay: c.LockDelay,
	}
	if len(c.AdditionalLocks) > 0 {
		a.sort()
	}
	return a
}

func (c *Acquire) sort() {
	if len(c.AdditionalLocks) >= MaxLocksAtOnce {
		return // validation will reject the request anyway
	}
	all := c.appendRequested(nil)
	slices.SortStableFunc(all, func(a, b LockRequest) int { return strings.Compare(a.Path, b.Path) })
	c.Path = all[0].Path
	c.Mode = all[0].Mode
	c.Permits = all[0].Permits
	c.TotalPermits = all[0].TotalPermits
	c.AdditionalLocks = all[1:]
}

func (c *AcquireLease) check() error {
	switch {
	case len(c.Data) > MaxValueBytes:
		return fmt.Errorf("value is too large: %d bytes (maximum %d)", len(c.Data), MaxValueBytes)
	case c.Data != "" && c.Mode != Exclusive:
		return errors.New("only an exclusive lease can have a value")
	case c.IfVersion != 0 && !c.CheckVersion:
		return errors.New("a version was specified without enabling the version check")
	}
	request := c.acquire()
	return cmp.Or(checkBearer(c.SecretHash, c.Principal), c.client().check(), request.check())
}

func checkBearer(secretHash [32]byte, principal string) error {
	return cmp.Or(checkSome("secret", secretHash != [32]byte{}), checkPrincipal(principal))
}

// fingerprintOf hashes a request, ignoring the client description, wait and source because they may
// change between retries.
func (e *Engine) fingerprintOf(c *AcquireLease) uint64 {
	compared := &e.buffers.compared
	*compared = *c
	compared.Label, compared.Host, compared.ClientKind = "", "", ""
	compared.Wait = NoWait
	compared.Source = nil
	e.buffers.encoded = writer(e.buffers.encoded[:0]).body(compared).data
	return fingerprint.Of(uint64(c.Kind()), e.buffers.encoded)
}

func (e *Engine) acquireLease(c *AcquireLease) Result {
	if r, used := e.receiptStore.receiptOf(c.SecretHash); used {
		testprobe.Reached(testprobe.EngineAnsweredFromAReceipt)
		return e.rejectAgain(r)
	}
	if s, found := e.findLease(c.SecretHash); found {
		return e.acquireAgain(s, c)
	}
	request := &e.buffers.leaseRequest
	*request = c.acquire()
	if rejection := e.checkLeaseRoutes(c.Principal, request); rejection != nil {
		return rejection
	}
	u, rejection := e.receiptStore.userWithCapacity(c.Principal, leaseBytes)
	if rejection != nil {
		return rejection
	}
	s := e.beginLease(u, c.client(), c.SecretHash, c.Hold, lease{request: e.fingerprintOf(c), path: c.Path})
	result := e.forbidden(s, request)
	if result == nil {
		result = e.checkLeaseValue(s, c)
	}
	if result == nil {
		result = e.performWithOwnBudget(s, request)
	}
	if rejected, is := result.(*Rejected); is {
		e.endLease(s, rejectionReceipt(rejected))
		rejected.Detail = detailForLease(rejected.Reason, rejected.Cause)
		return rejected
	}
	return e.claim(s, c)
}

func (e *Engine) beginLease(u *user, client Client, secretHash [32]byte, hold time.Duration, rest lease) *session {
	e.lastSession++
	client.Principal = u.Principal // the principal's leases share one copy of the string
	s := e.pool.allocLease()
	if s.client == nil || *s.client != client {
		s.client = e.sharedClient(new(client))
	}
	*s.lease = rest
	*s = session{
		record: record{generation: e.generation}, id: e.lastSession, state: SessionAlive, secretHash: secretHash,
		client: s.client, ttl: hold, opened: e.position(), openedTime: e.time, lease: s.lease, user: u,
		clientState: &noClientState, own: &emptySessionIndex,
	}
	cow.Insert(&e.sessions, e.generation, s.id, s)
	e.digest.session(s)
	e.indexLease(s)
	return s
}

func (e *Engine) acquireAgain(s *session, c *AcquireLease) Result {
	if s.lease.request != e.fingerprintOf(c) {
		return e.reject(ReasonSecretReused)
	}
	rejection := cmp.Or(e.checkAdopter(s, 0 /* adopter */), e.unreliable(s))
	if s.lease.claimBy == 0 {
		if rejection != nil {
			return rejection
		}
		return e.leased(s)
	}
	s = e.touchSession(s)
	if rejection == nil && s.grants > 0 {
		testprobe.Reached(testprobe.EngineClaimedALease)
		rejection = e.checkLeaseValue(s, c)
	}
	if rejected, is := rejection.(*Rejected); is { // the caller never saw the grants, so release them
		e.empty(s, EndCancelled, EndAbandoned)
		e.endLease(s, rejectionReceipt(rejected))
		rejected.Position = e.position()
		return rejected
	}
	return e.claim(s, c)
}

// checkLeaseValue returns a rejection if the version check fails or the lease's value cannot be written.
func (e *Engine) checkLeaseValue(s *session, c *AcquireLease) Result {
	if c.Data == "" && !c.CheckVersion {
		return nil
	}
	switch l, _ := e.findLock(c.Path); {
	case c.Data != "" && !e.permissionsOf(s).May(authz.Value, c.Path):
		return e.permissionDenied(authz.Value, c.Path)
	case c.CheckVersion && c.IfVersion != l.version():
		return e.reject(ReasonVersionMismatch)
	case c.Data != "":
		return e.checkValueCapacity(s, l, &SetValue{Path: c.Path, Data: c.Data})
	}
	return nil
}

// claim records that the caller has received the lease's grants. If the lease is still waiting, it
// extends the deadline for the next retry instead. s must be writable.
func (e *Engine) claim(s *session, c *AcquireLease) Result {
	if s.waiters > 0 {
		e.setClaim(s, logtime.Add(e.time, ClaimWithin))
		return e.leased(s)
	}
	e.setClaim(s, 0)
	if c.Data != "" {
		token, _ := s.holds(leaseOwner, c.Path)
		e.writeValue(s, &SetValue{Path: c.Path, Token: token, Data: c.Data, Ephemeral: true})
	}
	return e.leased(s)
}
