package engine

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"time"

	"lockstep/engine/authz"
	"lockstep/engine/cow"
	"lockstep/engine/logtime"
)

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

func (c *ExtendLease) check() error {
	hold := cmp.Or(c.Hold, MinHold)
	return cmp.Or(checkBearer(c.SecretHash, c.Principal), checkCondition(c.Path), checkSpan("hold", hold, MinHold, MaxHold))
}

func (c *ReleaseLease) check() error {
	return cmp.Or(checkBearer(c.SecretHash, c.Principal), checkCondition(c.Path))
}

func checkCondition(path string) error {
	if path == "" {
		return nil
	}
	return checkPath(path)
}

func (e *Engine) extendLease(c *ExtendLease) Result {
	s, found := e.findLease(c.SecretHash)
	if !found {
		r, _ := e.receiptStore.receiptOf(c.SecretHash)
		return e.noLease(r)
	}
	if rejection := e.chargeForLease(c.Principal, s); rejection != nil {
		return rejection
	}
	if rejection := cmp.Or(e.forbidsLease(c.Principal, s), e.checkAdopter(s, c.Adopter), e.unreliable(s)); rejection != nil {
		return rejection
	}
	if s.lease.claimBy != 0 || !s.fulfills(c.Path, c.Token) {
		return e.rejectionIn(receipt{reason: ReasonNotHolder})
	}
	if c.Adopter != s.adopter {
		if s.ttl == 0 {
			return e.invalid("a lease without a TTL cannot be adopted, because it would outlive its adopter: acquire it with a TTL")
		}
		s = e.touchSession(s)
		e.adoptLease(s, c.Adopter, cmp.Or(c.Hold, s.ttl)) // even if the nonce turns out to be a duplicate
	}
	if c.Nonce != 0 {
		hash := sha256.Sum256(binary.BigEndian.AppendUint64(c.SecretHash[:], c.Nonce))
		hash[0] ^= 1 // otherwise a caller could choose a secret with this hash
		if _, repeated := e.receiptStore.receiptOf(hash); repeated {
			return e.leased(s)
		}
		// Extending a lease must succeed even at the memory limit. Without the receipt, a retry harmlessly
		// extends it again.
		_ = e.receiptStore.addReceipt(hash, c.Principal, receipt{reason: ReasonSecretReused})
	}
	s = e.touchSession(s)
	s.longestHold = max(s.longestHold, c.Hold)
	for l, g := range e.grantsOf(s) {
		e.prolong(s, l, g, cmp.Or(c.Hold, s.ttl))
	}
	return e.leased(s)
}

// adoptLease hands a lease to its adopter, and makes it expire exactly ttl from now. Shortening it is
// safe because the sender has stopped using the locks, and the adopter has not been given an expiry
// time yet. s must be writable.
func (e *Engine) adoptLease(s *session, adopter uint64, ttl time.Duration) {
	s.adopter = adopter
	s.longestHold = max(s.longestHold, s.ttl)
	s.ttl = ttl
	until := logtime.Add(e.time, ttl)
	for l, g := range e.grantsOf(s) {
		if g.terms().until != until {
			e.moveEnd(s, l, g, until)
		}
	}
}

func (e *Engine) releaseLease(c *ReleaseLease) Result {
	s, found := e.findLease(c.SecretHash)
	if !found {
		return e.releaseNothing(c.SecretHash, c.Principal)
	}
	if rejection := e.chargeForLease(c.Principal, s); rejection != nil {
		return rejection
	}
	if c.Principal != s.client.Principal {
		if rejection := e.forbidsLease(c.Principal, s); rejection != nil {
			return rejection
		}
	}
	if rejection := e.checkAdopter(s, c.Adopter); rejection != nil {
		return rejection
	}
	switch {
	case e.overdue(s): // let it expire so that the lock delay applies
		return e.unreliable(s)
	case !s.fulfills(c.Path, c.Token):
		return e.rejectionIn(receipt{reason: ReasonNotHolder})
	}
	s = e.touchSession(s)
	e.empty(s, EndCancelled, EndReleased)
	e.endLease(s, endReceipt(EndReleased))
	return &Done{Position: e.position()}
}

// checkAdopter returns a rejection if another caller has adopted the lease, and otherwise nil.
func (e *Engine) checkAdopter(s *session, adopter uint64) Result {
	if s.adopter != 0 && s.adopter != adopter {
		return e.reject(ReasonAdopted)
	}
	return nil
}

// releaseNothing handles a release for a secret that matches no lease.
func (e *Engine) releaseNothing(hash [32]byte, principal string) Result {
	r, used := e.receiptStore.receiptOf(hash)
	if r.reason == ReasonLeaseEnded && r.endReason == EndReleased {
		return &Done{Position: e.position()}
	}
	if !used { // the AcquireLease may still be in flight
		if rejection := e.receiptStore.addReceipt(hash, principal, receipt{reason: ReasonCancelled}); rejection != nil {
			return rejection
		}
	}
	return e.noLease(r)
}

// noLease returns the rejection for a missing lease. r is the secret's receipt, or zero if there is none.
func (e *Engine) noLease(r receipt) Result {
	if r.reason == ReasonLeaseEnded {
		return e.rejectionIn(r)
	}
	return e.reject(ReasonLeaseUnknown)
}

// fulfills reports whether the lease has a grant that matches path and token. Zero values match anything.
func (s *session) fulfills(path string, token Token) bool {
	if token == 0 {
		return path == "" || s.holdsAny(leaseOwner, path)
	}
	held, has := s.grantPath(token)
	return has && (path == "" || path == held)
}

// forbidsLease returns a rejection unless principal can acquire every lock in the lease. The rejection
// does not reveal the lock paths.
func (e *Engine) forbidsLease(principal string, s *session) Result {
	of, may := e.permissionsOf(s), true
	if principal != s.client.Principal {
		of = e.PermissionsOf(principal)
	}
	for _, path := range s.grantsFrom(0) {
		may = may && of.May(authz.Acquire, path)
	}
	for _, w := range cow.All(&s.own.waits) {
		for i := range w.requested {
			may = may && of.May(authz.Acquire, w.requested[i].Path)
		}
	}
	if may {
		return nil
	}
	return e.rejectWith(ReasonForbidden, Cause{Permission: authz.Acquire})
}
