package engine

import (
	"cmp"
	"time"

	"lockstep/api/lockpath"
	"lockstep/engine/authz"
	"lockstep/engine/cow"
	"lockstep/engine/fingerprint"
	"lockstep/engine/logtime"
	"lockstep/engine/queue"
	"lockstep/internal/testprobe"
)

// A lease is a single lock request, and the resulting grants, identified by a secret. It is stored as
// a session with one owner so that queues, listings, permissions and quotas need no special handling.
// Unlike a session, it has no heartbeats and is invisible to session commands. When its last grant
// ends, the record is replaced by a receipt.

// leaseOwner is the only owner of each lease.
const leaseOwner OwnerID = 1

// lease holds the lease-specific fields of a session record. The TTL that it was acquired or
// adopted with is stored in session.ttl.
type lease struct {
	// request and path are the fingerprint and primary path of the command that created the lease.
	request uint64
	path    string
	// claimBy is the deadline for the caller's next retry. It is 0 once the grants have been returned in
	// a response.
	claimBy LogTime
	// data is the value of a key.
	data string
}

// Leased is the response to AcquireLease and ExtendLease.
//
//lockstep:response 0
type Leased struct {
	// Session is the lease ID.
	Session SessionID
	// Grant is the grant for AcquireLease.Path, and And holds the others in path order. Both are empty
	// while the lease is waiting.
	Grant            Grant
	AdditionalGrants []Grant
	// HoldRemaining is the remaining TTL as of Time, or 0 if the lease has no TTL or is waiting.
	HoldRemaining time.Duration
	Time          LogTime
	// Waiter and WaitersAhead are the waiter ID and the number of earlier requests. They are set only while the
	// lease is waiting.
	Waiter       WaiterID
	WaitersAhead uint32
	Position     Position
}

// WaitingLease looks up a lease by secret hash and reports whether it is waiting.
func (e *Engine) WaitingLease(secretHash [32]byte) (id SessionID, waits bool) {
	s, found := e.findLease(secretHash)
	if !found {
		return 0, false
	}
	return s.id, s.waiters > 0
}

// HasLease reports whether principal has a lease or receipt with the given secret hash.
func (e *Engine) HasLease(principal string, secretHash [32]byte) bool {
	if s, found := e.findLease(secretHash); found {
		return s.client.Principal == principal
	}
	r, used := e.receiptStore.receiptOf(secretHash)
	return used && r.principal == principal
}

func (e *Engine) findLease(secretHash [32]byte) (*session, bool) {
	id, found := e.leaseBySecret[secretHash]
	if !found {
		return nil, false
	}
	return cow.Get(&e.sessions, id)
}

// secretsOf returns the secret index that s belongs in.
func (e *Engine) secretsOf(s *session) map[[32]byte]SessionID {
	if s.lease != nil {
		return e.leaseBySecret
	}
	return e.bySecret
}

// leased builds the response for a lease that is still waiting or holds all of its locks.
func (e *Engine) leased(s *session) Result {
	response := &Leased{Session: s.id, Time: e.time, Position: e.position()}
	if s.waiters > 0 {
		_, w, _ := cow.Min(&s.own.waits)
		l, _ := e.findLock(w.path())
		response.Waiter, response.WaitersAhead = w.id, uint32(queue.Ahead(&l.line.waiters, w.key))
	}
	for l, g := range e.grantsOf(s) {
		if l.path == s.lease.path {
			response.Grant = l.holder(g)
		} else {
			response.AdditionalGrants = append(response.AdditionalGrants, l.holder(g))
		}
	}
	if response.Grant.ExpiresAt != 0 {
		response.HoldRemaining = response.Grant.ExpiresAt.Sub(e.time)
	}
	return response
}

// grantsOf yields a lease's or session's grants in token order. Grants must not be ended during iteration.
func (lr *lockReader) grantsOf(s *session) func(yield func(*lock, *grant) bool) {
	return func(yield func(*lock, *grant) bool) {
		for token, path := range s.grantsFrom(0) {
			l, _ := lr.findLock(path)
			if g, _ := l.holders.get(token); !yield(l, g) {
				return
			}
		}
	}
}

// overdue reports whether a lease has expired but has not been removed yet.
func (lr *lockReader) overdue(s *session) bool {
	for _, g := range lr.grantsOf(s) {
		return logtime.Passed(g.terms().until, lr.time) // all grants in a lease expire together
	}
	return false
}

// unreliable returns a rejection if the lease has expired, has lost a lock or is being revoked.
func (e *Engine) unreliable(s *session) Result {
	switch {
	case s.lost != 0:
		return e.rejectionIn(endReceipt(s.lost))
	case e.overdue(s):
		return e.rejectionIn(endReceipt(EndHoldExpired))
	}
	for _, g := range e.grantsOf(s) {
		if g.terms().revocation != 0 {
			return e.reject(ReasonRevoked)
		}
	}
	return nil
}

// indexLease indexes a lease and charges it to its principal.
func (e *Engine) indexLease(s *session) {
	if !s.isKey() {
		e.leaseBySecret[s.secretHash] = s.id
	}
	e.leases++
	s.user.Leases++
	e.charge(s.user, 0, leaseBytes+len(s.lease.data))
	claimBy := s.lease.claimBy
	s.lease.claimBy = 0
	e.setClaim(s, claimBy)
}

// claimsFollow is larger than any log index, so claim deadlines sort after other deadlines with the same time.
const claimsFollow = 1 << 63

func (s *session) claimKey() dueKey {
	return dueKey{s.lease.claimBy, Position{Index: claimsFollow + uint64(s.id)}}
}

// setClaim sets the deadline by which the caller must retry its lease request, or clears it if by is
// 0. s must be writable.
func (e *Engine) setClaim(s *session, by LogTime) {
	if s.lease.claimBy != 0 {
		cow.Delete(&e.due, 0, s.claimKey())
		s.user.unclaimed--
	}
	s.lease.claimBy = by
	if by != 0 {
		cow.Insert(&e.due, 0, s.claimKey(), dueItem{kind: dueClaim})
		s.user.unclaimed++
	}
}

// abandon ends a lease whose caller has stopped retrying. This is safe even if the lease was granted,
// because the caller never received the grants.
func (e *Engine) abandon(id SessionID) {
	testprobe.Reached(testprobe.EngineAbandonedALease)
	s, _ := cow.Get(&e.sessions, id)
	s = e.touchSession(s)
	e.setClaim(s, 0)
	for _, w := range cow.All(&s.own.waits) {
		e.spend(movesPerEnd * movesOf(w))
	}
	for _, path := range s.grantsFrom(0) {
		e.spend(lockpath.Depth(path))
	}
	e.empty(s, EndAbandoned, EndAbandoned)
}

// empty removes a lease's waiter and grants. s must be writable.
func (e *Engine) empty(s *session, ofWait, ofGrants EndReason) {
	if s.waiters > 0 {
		_, w, _ := cow.Min(&s.own.waits)
		e.endWait(w, ofWait)
	}
	for s.grants > 0 {
		token, path := s.firstGrant()
		e.endGrant(path, token, ofGrants)
	}
}

// noteLoss records that a lease has lost a grant or waiter. Deletion is deferred to endEmptyLeases
// because callers are still using the record. s must be writable.
func (e *Engine) noteLoss(s *session, reason EndReason) {
	if s.lease != nil {
		s.lost = cmp.Or(s.lost, reason)
		e.shrunk = append(e.shrunk, s.id)
	}
}

// endEmptyLeases deletes leases that have no grants or waiters, so that commands never observe an empty lease.
func (e *Engine) endEmptyLeases() {
	for _, id := range e.shrunk {
		if s, found := cow.Get(&e.sessions, id); found && s.grants+s.waiters == 0 {
			e.endLease(s, endReceipt(s.lost))
		}
	}
	e.shrunk = e.shrunk[:0]
}

// endLease deletes a lease that has no grants or waiters, and stores a receipt for use by retries. s must be
// writable. No receipt is stored for keys, or if the lock has moved and a retry needs to be redirected.
func (e *Engine) endLease(s *session, r receipt) {
	e.setClaim(s, 0)
	cow.Delete(&e.sessions, e.generation, s.id)
	e.digest.dropSession(s)
	e.leases--
	s.user.Leases--
	e.charge(s.user, 0, -leaseBytes-len(s.lease.data)-int(s.memory))
	delete(e.leaseBySecret, s.secretHash)
	if s.isKey() || s.lost == EndMoved {
		e.forgetUser(s.user)
	} else {
		e.receiptStore.keepReceipt(e.time, s.secretHash, s.user, r)
	}
	e.pool.recycleLease(s)
}

// stepsPerLock is the number of search steps charged for each additional lock in a lease.
const stepsPerLock = 8

// chargeForLease deducts the cost of a command on a multi-lock lease from the principal's per-entry
// work budget. Weight cannot account for this cost because the command does not list the locks. It
// returns a rejection if the budget is already exhausted.
func (e *Engine) chargeForLease(principal string, s *session) Result {
	if s.grants+s.wanted == 1 {
		return nil
	}
	if e.stepsUsed[principal] >= e.budgets.searchSteps {
		return e.exhausted(limitAtOnce)
	}
	weight := 0
	for _, path := range s.grantsFrom(0) {
		weight += weightOf(lockpath.Depth(path))
	}
	for _, w := range cow.All(&s.own.waits) {
		weight += max(len(w.requested), weightOf(len(w.places)))
	}
	e.stepsUsed[principal] = min(e.stepsUsed[principal]+(weight-1)*stepsPerLock, e.budgets.searchSteps)
	return nil
}

// receipt is a cached rejection for a recently used lease secret. It prevents a delayed duplicate
// request from creating an orphaned lease.
type receipt struct {
	// principal is charged for the receipt's memory.
	principal string
	// These fields store the rejection's Reason and a subset of its Cause. Storing the full Cause would
	// exceed receiptBytes.
	reason      Reason
	endReason   EndReason
	permission  authz.Permissions
	quota       uint32
	limit, path string
	// at is the creation time, and hash is the secret hash.
	at   LogTime
	hash [32]byte
}

// endReceipt returns the receipt for a lease that ended for the given reason.
func endReceipt(how EndReason) receipt {
	if how == EndWaitTimedOut {
		return receipt{reason: ReasonTimedOut}
	}
	return receipt{reason: ReasonLeaseEnded, endReason: how}
}

func rejectionReceipt(r *Rejected) receipt {
	return receipt{reason: r.Reason, endReason: r.EndReason, permission: r.Permission, quota: r.Quota, limit: r.Limit, path: r.Path}
}

func (es *entryState) rejectionIn(r receipt) Result {
	cause := Cause{EndReason: r.endReason, Permission: r.permission, Quota: r.quota, Limit: r.limit, Path: r.path}
	return &Rejected{Reason: r.reason, Detail: detailForLease(r.reason, cause), Cause: cause, Position: es.position()}
}

// rejectAgain replays a cached rejection. The original cause may no longer apply, so the message
// explains that the response is cached.
func (es *entryState) rejectAgain(r receipt) Result {
	rejection := es.rejectionIn(r).(*Rejected)
	if r.reason != ReasonLeaseEnded && r.reason != ReasonTimedOut {
		rejection.Detail += " (this is the cached response for this secret; use a new secret to try again)"
	}
	return rejection
}

// receiptStore keeps the receipts of lease and key requests for ReceiptsKept.
type receiptStore struct {
	storeDeps
	// receiptByHash maps a secret hash to the sequence number of its entry in the receipts queue.
	receiptByHash map[[32]byte]uint64
}

func (rs *receiptStore) receiptOf(hash [32]byte) (receipt, bool) {
	number, found := rs.receiptByHash[hash]
	if !found {
		return receipt{}, false
	}
	return *rs.receipts.At(number), true
}

// userWithCapacity returns the user for principal, or a rejection if the additional bytes would exceed
// its memory limit. On success, the caller must charge the memory to the user.
func (rs *receiptStore) userWithCapacity(principal string, more int) (*user, Result) {
	u := rs.usage.userOf(principal)
	rs.refreshPermissions(u)
	rejection := rs.entry.exceeded(u.permissions, limitMemory, rs.limits.Memory(), rs.usage.memory+more, u.MemoryBytes+more)
	if rejection != nil {
		rs.usage.forgetUser(u)
	}
	return u, rejection
}

// addReceipt stores a receipt for which no memory has been reserved. It returns a rejection if the
// memory limit has been reached.
func (rs *receiptStore) addReceipt(hash [32]byte, principal string, r receipt) Result {
	u, rejection := rs.userWithCapacity(principal, r.memory())
	if rejection == nil {
		rs.keepReceipt(rs.time, hash, u, r)
	}
	return rejection
}

// memory returns the number of bytes charged for the receipt. The size varies because the path and
// limit fields may be long.
func (r receipt) memory() int {
	return receiptBytes * (1 + (len(r.limit)+len(r.path))/(receiptBytes/2))
}

func (rs *receiptStore) keepReceipt(at LogTime, hash [32]byte, u *user, r receipt) {
	if _, used := rs.receiptByHash[hash]; used {
		rs.usage.forgetUser(u)
		return // duplicate hashes can occur only in a hand-crafted log
	}
	r.at = at
	r.hash = hash
	r.principal = u.Principal
	rs.receiptByHash[hash] = rs.receipts.Push(r)
	rs.digest.sum += rs.receiptSum(&r)
	u.receipts++
	rs.usage.charge(u, 0, r.memory())
}

// HasOldReceipts reports whether applying an entry at time now would free expired receipts.
func (e *Engine) HasOldReceipts(now LogTime) bool {
	return e.receipts.Len() > 0 && now.Sub(e.receipts.Oldest().at) >= ReceiptsKept
}

// forgetReceipts deletes expired receipts, at most MaxBatchCommands per log entry. Receipt expiry does
// not trigger a Tick, so an idle cluster retains them.
func (rs *receiptStore) forgetReceipts() {
	for range min(rs.receipts.Len(), MaxBatchCommands) {
		r := rs.receipts.Oldest()
		if rs.time.Sub(r.at) < ReceiptsKept {
			return
		}
		rs.receipts.Pop()
		delete(rs.receiptByHash, r.hash)
		rs.digest.sum -= rs.receiptSum(r)
		u := rs.usage.users[r.principal]
		u.receipts--
		rs.usage.charge(u, 0, -r.memory())
		rs.usage.forgetUser(u)
	}
}

func (rs *receiptStore) receiptSum(r *receipt) uint64 {
	rs.digest.scratch = appendReceipt(rs.digest.scratch[:0], r)
	return fingerprint.Of(seedReceipt, rs.digest.scratch)
}

func (x codec) receipt(r *receipt) codec {
	x = x.logTime(&r.at).hash(&r.hash).string(&r.principal).byte((*byte)(&r.reason))
	return x.byte((*byte)(&r.endReason)).byte((*byte)(&r.permission)).uint32(&r.quota).string(&r.limit).string(&r.path)
}

func appendReceipt(dst []byte, r *receipt) []byte { return writer(dst).receipt(r).data }

func (rs restorer) restoreReceipts(s *snapshotReader, count uint64) (valid bool) {
	for range count {
		var r receipt
		if !reader(s.record(seedReceipt)).receipt(&r).done() {
			return false
		}
		if _, twice := rs.receiptStore.receiptByHash[r.hash]; twice {
			return false
		}
		rs.receiptStore.keepReceipt(r.at, r.hash, rs.userOf(r.principal), r)
	}
	return true
}
