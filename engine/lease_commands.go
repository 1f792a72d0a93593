package engine

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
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
// A queued request must be retried within ClaimTimeout to stay in the queue. The first retry after the
// grant claims the lease. If a waiting caller disappears, its locks are therefore released within
// ClaimTimeout, regardless of Hold.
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
	Wait            WaitTimeout
	Priority        uint32
	Hold            time.Duration
	LockDelay       time.Duration
	// Data is an optional value for the lock at Path. It is written when the lease is claimed and
	// cleared when the grant ends.
	Data string
	// If CheckVersion is set, the value at Path must have version IfVersion, both when the request arrives
	// and when the caller receives the grant.
	CheckVersion bool
	IfVersion    Version
	// Source optionally identifies the caller's job or trace.
	Source *Source
}

func (l *AcquireLease) toAcquire() Acquire {
	a := Acquire{
		Request: Request{Session: 1, Sequence: 1}, Owner: leaseOwner, Source: l.Source,
		Path: l.Path, Mode: l.Mode, Permits: l.Permits, TotalPermits: l.TotalPermits, AdditionalLocks: l.AdditionalLocks,
		Wait: l.Wait, Priority: l.Priority, Hold: l.Hold, LockDelay: l.LockDelay,
	}
	if len(l.AdditionalLocks) > 0 {
		a.sortLocks()
	}
	return a
}

func (cmd *Acquire) sortLocks() {
	if len(cmd.AdditionalLocks) >= MaxLocksPerRequest {
		return // validation will reject the request anyway
	}
	all := cmd.appendRequestedLocks(nil)
	slices.SortStableFunc(all, func(a, b LockRequest) int { return strings.Compare(a.Path, b.Path) })
	cmd.Path = all[0].Path
	cmd.Mode = all[0].Mode
	cmd.Permits = all[0].Permits
	cmd.TotalPermits = all[0].TotalPermits
	cmd.AdditionalLocks = all[1:]
}

func (l *AcquireLease) validate() error {
	switch {
	case len(l.Data) > MaxValueBytes:
		return fmt.Errorf("value is too large: %d bytes (maximum %d)", len(l.Data), MaxValueBytes)
	case l.Data != "" && l.Mode != Exclusive:
		return errors.New("only an exclusive lease can have a value")
	case l.IfVersion != 0 && !l.CheckVersion:
		return errors.New("a version was specified without enabling the version check")
	}
	request := l.toAcquire()
	return cmp.Or(checkSecretAndPrincipal(l.SecretHash, l.Principal), l.client().validate(), request.validate())
}

func checkSecretAndPrincipal(secretHash [32]byte, principal string) error {
	return cmp.Or(checkRequiredField("secret", secretHash != [32]byte{}), checkPrincipal(principal))
}

// leaseFingerprint hashes a request, ignoring the client description, wait and source because they may
// change between retries.
func (e *Engine) leaseFingerprint(c *AcquireLease) uint64 {
	compared := &e.buffers.normalizedLease
	*compared = *c
	compared.Label, compared.Host, compared.ClientKind = "", "", ""
	compared.Wait = NoWait
	compared.Source = nil
	e.buffers.encodedBytes = newEncoder(e.buffers.encodedBytes[:0]).body(compared).data
	return fingerprint.Of(uint64(c.Kind()), e.buffers.encodedBytes)
}

func (e *Engine) acquireLease(c *AcquireLease) Result {
	if r, used := e.receiptStore.findReceipt(c.SecretHash); used {
		testprobe.Reached(testprobe.EngineLeaseRetryMatchedReceipt)
		return e.replayRejection(r)
	}
	if s, found := e.findLease(c.SecretHash); found {
		return e.handleRetriedLease(s, c)
	}
	request := &e.buffers.leaseAsAcquire
	*request = c.toAcquire()
	if rejection := e.checkLeaseRoutes(c.Principal, request); rejection != nil {
		return rejection
	}
	u, rejection := e.receiptStore.usageIfMemoryAllows(c.Principal, leaseBytes)
	if rejection != nil {
		return rejection
	}
	s := e.createLease(u, c.client(), c.SecretHash, c.Hold, leaseState{requestFingerprint: e.leaseFingerprint(c), path: c.Path})
	result := e.checkPermissions(s, request)
	if result == nil {
		result = e.checkLeaseValue(s, c)
	}
	if result == nil {
		result = e.dispatchWithSearchBudget(s, request)
	}
	if rejected, ok := result.(*Rejected); ok {
		e.endLease(s, rejectionReceipt(rejected))
		rejected.Detail = e.limits.leaseRejectionDetail(rejected.Reason, rejected.Cause)
		return rejected
	}
	return e.claimLease(s, c)
}

func (e *Engine) createLease(u *principalUsage, client Client, secretHash [32]byte, hold time.Duration, rest leaseState) *session {
	e.lastSessionID++
	client.Principal = u.Principal // the principal's leases share one copy of the string
	s := e.recordPool.allocLease()
	if s.client == nil || *s.client != client {
		s.client = e.internClient(new(client))
	}
	*s.lease = rest
	*s = session{
		recordHeader: recordHeader{generation: e.viewGeneration}, id: e.lastSessionID, state: SessionAlive, secretHash: secretHash,
		client: s.client, ttl: hold, openedPosition: e.position(), openedAt: e.logTime, lease: s.lease, usage: u,
		sessionProtocolState: &emptySessionProtocolState, index: &emptySessionIndex,
	}
	cow.Insert(&e.sessions, e.viewGeneration, s.id, s)
	e.digest.markSessionDirty(s)
	e.indexLease(s)
	return s
}

func (e *Engine) handleRetriedLease(s *session, c *AcquireLease) Result {
	if s.lease.requestFingerprint != e.leaseFingerprint(c) {
		return e.reject(ReasonSecretReused)
	}
	rejection := cmp.Or(e.checkAdopter(s, 0 /* adopter */), e.checkLeaseStillHeld(s))
	if s.lease.claimDeadline == 0 {
		if rejection != nil {
			return rejection
		}
		return e.leaseResponse(s)
	}
	s = e.mutableSession(s)
	if rejection == nil && s.grantCount > 0 {
		testprobe.Reached(testprobe.EngineLeaseClaimedAfterWait)
		rejection = e.checkLeaseValue(s, c)
	}
	if rejected, ok := rejection.(*Rejected); ok { // the caller never saw the grants, so release them
		e.clearLease(s, EndCancelled, EndAbandoned)
		e.endLease(s, rejectionReceipt(rejected))
		rejected.Position = e.position()
		return rejected
	}
	return e.claimLease(s, c)
}

// checkLeaseValue returns a rejection if the version check fails or the lease's value cannot be written.
func (e *Engine) checkLeaseValue(s *session, c *AcquireLease) Result {
	if c.Data == "" && !c.CheckVersion {
		return nil
	}
	switch l, _ := e.findLock(c.Path); {
	case c.Data != "" && !e.sessionPermissions(s).Allows(authz.Value, c.Path):
		return e.rejectForbidden(authz.Value, c.Path)
	case c.CheckVersion && c.IfVersion != l.valueVersion():
		return e.reject(ReasonVersionMismatch)
	case c.Data != "":
		return e.checkValueCapacity(s, l, &SetValue{Path: c.Path, Data: c.Data})
	}
	return nil
}

// claimLease records that the caller has received the lease's grants. If the lease is still waiting, it
// extends the deadline for the next retry instead. s must be writable.
func (e *Engine) claimLease(s *session, c *AcquireLease) Result {
	if s.waiterCount > 0 {
		e.setClaimDeadline(s, logtime.Add(e.logTime, ClaimTimeout))
		return e.leaseResponse(s)
	}
	e.setClaimDeadline(s, 0)
	if c.Data != "" {
		token, _ := s.findOwnerToken(leaseOwner, c.Path)
		e.writeValue(s, &SetValue{Path: c.Path, Token: token, Data: c.Data, Ephemeral: true})
	}
	return e.leaseResponse(s)
}

// ExtendLease extends a lease so that it expires no earlier than Hold from now. Like Extend, it never
// shortens the lease, except when it adopts it. The principal needs the acquire permission on the locks.
//
//lockstep:command 25
type ExtendLease struct {
	SecretHash [32]byte
	Principal  string
	// Path and Token are optional preconditions. If set, the lease must have a matching grant.
	Path  string
	Token Token
	// Hold is the new minimum TTL. It defaults to the TTL that the lease was acquired or adopted with.
	Hold time.Duration
	// Nonce, if nonzero, prevents a retry from extending the lease again.
	Nonce uint64
	// Adopter is an optional random ID for the caller. The first extension that sets it adopts the
	// lease and sets its TTL to exactly Hold. Later commands without the same ID are rejected.
	Adopter uint64
}

// ReleaseLease releases a lease or cancels its request, even if that request has not arrived yet.
// Releasing another principal's lease requires the acquire permission on its locks. The response is
// Done, including for retries.
//
//lockstep:command 26
type ReleaseLease struct {
	SecretHash [32]byte
	Principal  string
	// Path and Token are optional preconditions, as in ExtendLease.
	Path  string
	Token Token
	// Adopter must match the adopting caller's ID if the lease has been adopted. Otherwise, it is ignored.
	Adopter uint64
}

func (l *ExtendLease) validate() error {
	hold := cmp.Or(l.Hold, MinHold)
	return cmp.Or(checkSecretAndPrincipal(l.SecretHash, l.Principal), checkOptionalPath(l.Path), checkDuration("hold", hold, MinHold, MaxHold))
}

func (l *ReleaseLease) validate() error {
	return cmp.Or(checkSecretAndPrincipal(l.SecretHash, l.Principal), checkOptionalPath(l.Path))
}

func checkOptionalPath(path string) error {
	if path == "" {
		return nil
	}
	return checkPath(path)
}

func (e *Engine) extendLease(c *ExtendLease) Result {
	s, found := e.findLease(c.SecretHash)
	if !found {
		r, _ := e.receiptStore.findReceipt(c.SecretHash)
		return e.rejectMissingLease(r)
	}
	if rejection := e.chargeLeaseWork(c.Principal, s); rejection != nil {
		return rejection
	}
	if rejection := cmp.Or(e.checkLeasePermissions(c.Principal, s), e.checkAdopter(s, c.Adopter), e.checkLeaseStillHeld(s)); rejection != nil {
		return rejection
	}
	if s.lease.claimDeadline != 0 || !s.hasMatchingGrant(c.Path, c.Token) {
		return e.rejectFromReceipt(requestReceipt{rejectReason: ReasonNotHolder})
	}
	if c.Adopter != s.adopterID {
		if s.ttl == 0 {
			return e.rejectInvalid("a lease without a TTL cannot be adopted, because it would outlive its adopter: acquire it with a TTL")
		}
		s = e.mutableSession(s)
		e.adoptLease(s, c.Adopter, cmp.Or(c.Hold, s.ttl)) // even if the nonce turns out to be a duplicate
	}
	if c.Nonce != 0 {
		hash := sha256.Sum256(binary.BigEndian.AppendUint64(c.SecretHash[:], c.Nonce))
		hash[0] ^= 1 // otherwise a caller could choose a secret with this hash
		if _, repeated := e.receiptStore.findReceipt(hash); repeated {
			return e.leaseResponse(s)
		}
		// Extending a lease must succeed even at the memory limit. Without the receipt, a retry harmlessly
		// extends it again.
		_ = e.receiptStore.tryAddReceipt(hash, c.Principal, requestReceipt{rejectReason: ReasonSecretReused})
	}
	s = e.mutableSession(s)
	s.longestLeaseTTL = max(s.longestLeaseTTL, c.Hold)
	for l, g := range e.grantsOf(s) {
		e.extendGrantExpiry(s, l, g, cmp.Or(c.Hold, s.ttl))
	}
	return e.leaseResponse(s)
}

// adoptLease hands a lease to its adopter, and makes it expire exactly ttl from now. Shortening it is
// safe because the sender has stopped using the locks, and the adopter has not been given an expiry
// time yet. s must be writable.
func (e *Engine) adoptLease(s *session, adopter uint64, ttl time.Duration) {
	s.adopterID = adopter
	s.longestLeaseTTL = max(s.longestLeaseTTL, s.ttl)
	s.ttl = ttl
	until := logtime.Add(e.logTime, ttl)
	for l, g := range e.grantsOf(s) {
		if g.extras().expiresAt != until {
			e.setGrantExpiry(s, l, g, until)
		}
	}
}

func (e *Engine) releaseLease(c *ReleaseLease) Result {
	s, found := e.findLease(c.SecretHash)
	if !found {
		return e.releaseUnknownLease(c.SecretHash, c.Principal)
	}
	if rejection := e.chargeLeaseWork(c.Principal, s); rejection != nil {
		return rejection
	}
	if c.Principal != s.client.Principal {
		if rejection := e.checkLeasePermissions(c.Principal, s); rejection != nil {
			return rejection
		}
	}
	if rejection := e.checkAdopter(s, c.Adopter); rejection != nil {
		return rejection
	}
	switch {
	case e.isLeaseExpired(s): // let it expire so that the lock delay applies
		return e.checkLeaseStillHeld(s)
	case !s.hasMatchingGrant(c.Path, c.Token):
		return e.rejectFromReceipt(requestReceipt{rejectReason: ReasonNotHolder})
	}
	s = e.mutableSession(s)
	e.clearLease(s, EndCancelled, EndReleased)
	e.endLease(s, endedLeaseReceipt(EndReleased))
	return &Done{Position: e.position()}
}

// checkAdopter returns a rejection if another caller has adopted the lease, and otherwise nil.
func (e *Engine) checkAdopter(s *session, adopter uint64) Result {
	if s.adopterID != 0 && s.adopterID != adopter {
		return e.reject(ReasonAdopted)
	}
	return nil
}

// releaseUnknownLease handles a release for a secret that matches no lease.
func (e *Engine) releaseUnknownLease(hash [32]byte, principal string) Result {
	r, used := e.receiptStore.findReceipt(hash)
	if r.rejectReason == ReasonLeaseEnded && r.endReason == EndReleased {
		return &Done{Position: e.position()}
	}
	if !used { // the AcquireLease may still be in flight
		if rejection := e.receiptStore.tryAddReceipt(hash, principal, requestReceipt{rejectReason: ReasonCancelled}); rejection != nil {
			return rejection
		}
	}
	return e.rejectMissingLease(r)
}

// rejectMissingLease returns the rejection for a missing lease. r is the secret's receipt, or zero
// if there is none.
func (e *Engine) rejectMissingLease(r requestReceipt) Result {
	if r.rejectReason == ReasonLeaseEnded {
		return e.rejectFromReceipt(r)
	}
	return e.reject(ReasonLeaseUnknown)
}

// hasMatchingGrant reports whether the lease has a grant that matches path and token. Zero values match anything.
func (s *session) hasMatchingGrant(path string, token Token) bool {
	if token == 0 {
		return path == "" || s.ownerHoldsLock(leaseOwner, path)
	}
	heldPath, found := s.grantPath(token)
	return found && (path == "" || path == heldPath)
}

// checkLeasePermissions returns a rejection unless principal can acquire every lock in the lease. The rejection
// does not reveal the lock paths.
func (e *Engine) checkLeasePermissions(principal string, s *session) Result {
	permissions, may := e.sessionPermissions(s), true
	if principal != s.client.Principal {
		permissions = e.PermissionsOf(principal)
	}
	for _, path := range s.grantsFrom(0) {
		may = may && permissions.Allows(authz.Acquire, path)
	}
	for _, w := range cow.All(&s.index.waitersByID) {
		for i := range w.requestedLocks {
			may = may && permissions.Allows(authz.Acquire, w.requestedLocks[i].Path)
		}
	}
	if may {
		return nil
	}
	return e.rejectWithCause(ReasonForbidden, Cause{Permission: authz.Acquire})
}
