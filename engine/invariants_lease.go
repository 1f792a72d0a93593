package engine

import "lockstep/engine/cow"

// leasesWellFormed checks that a lease is either waiting or held, that its grants expire together, and
// that a waiting lease has a deadline for its next retry.
func leasesWellFormed(e *Engine, s *session) error {
	if s.lease == nil {
		return nil
	}
	if s.waiters+min(s.grants, 1) != 1 || s.waiters > 0 && (s.lease.claimBy == 0 || s.lost != 0) {
		return violated("%d grants, %d waiters, to be claimed by %d, lost %d", s.grants, s.waiters, s.lease.claimBy, s.lost)
	}
	if s.isKey() && s.lease.claimBy != 0 || !s.isKey() && s.ttl > MaxHold || len(s.lease.data) > MaxValueBytes {
		return violated("key: %t, to be claimed by %d, hold %v, %d bytes of value", s.isKey(), s.lease.claimBy, s.ttl, len(s.lease.data))
	}
	if s.adopter != 0 && (s.isKey() || s.ttl == 0 || s.lease.claimBy != 0) {
		return violated("invalid adopted lease; key: %t, hold %v, to be claimed by %d", s.isKey(), s.ttl, s.lease.claimBy)
	}
	if s.lease.claimBy != 0 {
		if item, _ := cow.Get(&e.due, s.claimKey()); item.kind != dueClaim {
			return violated("the claim by %d is not indexed", s.lease.claimBy)
		}
	}
	if s.grants > 0 && s.lost == 0 && !s.holdsAny(leaseOwner, s.lease.path) {
		return violated("intact lease does not hold %q", s.lease.path)
	}
	for _, w := range cow.All(&s.own.waits) {
		if w.owner != leaseOwner || w.persistent || w.hold != s.ttl || w.wanted(s.lease.path) == nil {
			return violated("owner %d is waiting to hold %q for %v; the lease is for %q and %v", w.owner, w.path(), w.hold, s.lease.path, s.ttl)
		}
	}
	if s.grants <= 1 {
		return nil
	}
	if s.isKey() {
		return violated("a key has %d grants", s.grants)
	}
	var end LogTime
	for l, g := range e.grantsOf(s) {
		until := g.terms().until
		if end != 0 && until != end {
			return violated("lease holds %q until %d but another lock until %d", l.path, until, end)
		}
		end = until
	}
	return nil
}

// receiptsWellFormed checks that receipts have a reason, are in time order, and are indexed by hash.
func receiptsWellFormed(e *Engine) error {
	before := LogTime(0)
	for number, r := range e.receipts.All() {
		indexed, found := e.receiptStore.receiptByHash[r.hash]
		if !found || indexed != number || r.at < before || r.at > e.time || r.reason == 0 {
			return violated("receipt %d, indexed as %d, reason %d, time %d after %d, now %d", number, indexed, r.reason, r.at, before, e.time)
		}
		before = r.at
	}
	if len(e.receiptStore.receiptByHash) != e.receipts.Len() {
		return violated("%d receipts, indexed %d", e.receipts.Len(), len(e.receiptStore.receiptByHash))
	}
	return nil
}
