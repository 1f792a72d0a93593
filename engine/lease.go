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

// leaseState holds the lease-specific fields of a session record. The TTL that it was acquired or
// adopted with is stored in session.ttl.
type leaseState struct {
	// requestFingerprint and path identify the command that created the lease.
	requestFingerprint uint64
	path               string
	// claimDeadline is the deadline for the caller's next retry. It is 0 once the grants have been returned in
	// a response.
	claimDeadline LogTime
	keyValue      string
}

// Leased is the response to AcquireLease and ExtendLease.
//
//lockstep:response 0
type Leased struct {
	// Session is the lease ID.
	Session SessionID
	// Grant is the grant for AcquireLease.Path, and AdditionalGrants holds the others in path
	// order. Both are empty while the lease is waiting.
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

// FindWaitingLease looks up a lease by secret hash and reports whether it is waiting.
func (e *Engine) FindWaitingLease(secretHash [32]byte) (id SessionID, waits bool) {
	s, found := e.findLease(secretHash)
	if !found {
		return 0, false
	}
	return s.id, s.waiterCount > 0
}

// HasLease reports whether principal has a lease or receipt with the given secret hash.
func (e *Engine) HasLease(principal string, secretHash [32]byte) bool {
	if s, found := e.findLease(secretHash); found {
		return s.client.Principal == principal
	}
	r, used := e.receiptStore.findReceipt(secretHash)
	return used && r.principal == principal
}

func (e *Engine) findLease(secretHash [32]byte) (*session, bool) {
	id, found := e.leasesBySecret[secretHash]
	if !found {
		return nil, false
	}
	return cow.Get(&e.sessions, id)
}

func (e *Engine) secretIndexFor(s *session) map[[32]byte]SessionID {
	if s.lease != nil {
		return e.leasesBySecret
	}
	return e.sessionsBySecret
}

// leaseResponse builds the response for a lease that is still waiting or holds all of its locks.
func (e *Engine) leaseResponse(s *session) Result {
	response := &Leased{Session: s.id, Time: e.logTime, Position: e.position()}
	if s.waiterCount > 0 {
		_, w, _ := cow.Min(&s.index.waitersByID)
		l, _ := e.findLock(w.firstPath())
		response.Waiter, response.WaitersAhead = w.id, uint32(queue.CountAhead(&l.queue.waiters, w.queueKey))
	}
	for l, g := range e.grantsOf(s) {
		if l.path == s.lease.path {
			response.Grant = l.exportGrant(g)
		} else {
			response.AdditionalGrants = append(response.AdditionalGrants, l.exportGrant(g))
		}
	}
	if response.Grant.ExpiresAt != 0 {
		response.HoldRemaining = response.Grant.ExpiresAt.Sub(e.logTime)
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

// isLeaseExpired reports whether a lease has expired but has not been removed yet.
func (lr *lockReader) isLeaseExpired(s *session) bool {
	for _, g := range lr.grantsOf(s) {
		return logtime.HasPassed(g.extras().expiresAt, lr.logTime) // all grants in a lease expire together
	}
	return false
}

// checkLeaseStillHeld returns a rejection if the lease has expired, has lost a lock or is being revoked.
func (e *Engine) checkLeaseStillHeld(s *session) Result {
	switch {
	case s.leaseLossReason != 0:
		return e.rejectFromReceipt(endedLeaseReceipt(s.leaseLossReason))
	case e.isLeaseExpired(s):
		return e.rejectFromReceipt(endedLeaseReceipt(EndHoldExpired))
	}
	for _, g := range e.grantsOf(s) {
		if g.extras().revocationNumber != 0 {
			return e.reject(ReasonRevoked)
		}
	}
	return nil
}

// indexLease indexes a lease and charges it to its principal.
func (e *Engine) indexLease(s *session) {
	if !s.isKey() {
		e.leasesBySecret[s.secretHash] = s.id
	}
	e.leaseCount++
	s.usage.Leases++
	e.chargeUsage(s.usage, 0, leaseBytes+len(s.lease.keyValue))
	claimBy := s.lease.claimDeadline
	s.lease.claimDeadline = 0
	e.setClaimDeadline(s, claimBy)
}

// claimDeadlineSortOffset is larger than any log index, so claim deadlines sort after other
// deadlines with the same time.
const claimDeadlineSortOffset = 1 << 63

func (s *session) claimDeadlineKey() deadlineKey {
	return deadlineKey{s.lease.claimDeadline, Position{Index: claimDeadlineSortOffset + uint64(s.id)}}
}

// setClaimDeadline sets the deadline by which the caller must retry its lease request, or clears it if by is
// 0. s must be writable.
func (e *Engine) setClaimDeadline(s *session, by LogTime) {
	if s.lease.claimDeadline != 0 {
		cow.Delete(&e.deadlines, 0, s.claimDeadlineKey())
		s.usage.unclaimedLeases--
	}
	s.lease.claimDeadline = by
	if by != 0 {
		cow.Insert(&e.deadlines, 0, s.claimDeadlineKey(), deadlineItem{kind: deadlineLeaseClaim})
		s.usage.unclaimedLeases++
	}
}

// endUnclaimedLease ends a lease whose caller has stopped retrying. This is safe even if the lease was granted,
// because the caller never received the grants.
func (e *Engine) endUnclaimedLease(id SessionID) {
	testprobe.Reached(testprobe.EngineUnclaimedLeaseEnded)
	s, _ := cow.Get(&e.sessions, id)
	s = e.mutableSession(s)
	e.setClaimDeadline(s, 0)
	for _, w := range cow.All(&s.index.waitersByID) {
		e.chargeWork(workPerWaiterRemoval * requestWorkUnits(w))
	}
	for _, path := range s.grantsFrom(0) {
		e.chargeWork(lockpath.Depth(path))
	}
	e.clearLease(s, EndAbandoned, EndAbandoned)
}

// clearLease removes a lease's waiter and grants. s must be writable.
func (e *Engine) clearLease(s *session, waitReason, grantReason EndReason) {
	if s.waiterCount > 0 {
		_, w, _ := cow.Min(&s.index.waitersByID)
		e.endWaitAndGrantNext(w, waitReason)
	}
	for s.grantCount > 0 {
		token, path := s.firstGrant()
		e.endGrant(path, token, grantReason)
	}
}

// recordLeaseLoss records that a lease has lost a grant or waiter. Deletion is deferred to endEmptyLeases
// because callers are still using the record. s must be writable.
func (e *Engine) recordLeaseLoss(s *session, reason EndReason) {
	if s.lease != nil {
		s.leaseLossReason = cmp.Or(s.leaseLossReason, reason)
		e.possiblyEmptyLeases = append(e.possiblyEmptyLeases, s.id)
	}
}

// endEmptyLeases deletes leases that have no grants or waiters, so that commands never observe an empty lease.
func (e *Engine) endEmptyLeases() {
	for _, id := range e.possiblyEmptyLeases {
		if s, found := cow.Get(&e.sessions, id); found && s.grantCount+s.waiterCount == 0 {
			e.endLease(s, endedLeaseReceipt(s.leaseLossReason))
		}
	}
	e.possiblyEmptyLeases = e.possiblyEmptyLeases[:0]
}

// endLease deletes a lease that has no grants or waiters, and stores a receipt for use by retries. s must be
// writable. No receipt is stored for keys, or if the lock has moved and a retry needs to be redirected.
func (e *Engine) endLease(s *session, r requestReceipt) {
	e.setClaimDeadline(s, 0)
	cow.Delete(&e.sessions, e.viewGeneration, s.id)
	e.digest.dropSession(s)
	e.leaseCount--
	s.usage.Leases--
	e.chargeUsage(s.usage, 0, -leaseBytes-len(s.lease.keyValue)-int(s.cachedResponseBytes))
	delete(e.leasesBySecret, s.secretHash)
	if s.isKey() || s.leaseLossReason == EndMoved {
		e.dropUsageIfEmpty(s.usage)
	} else {
		e.receiptStore.storeReceipt(e.logTime, s.secretHash, s.usage, r)
	}
	e.recordPool.recycleLease(s)
}

// searchStepsPerLeaseLock is the number of search steps charged for each additional lock in a lease.
const searchStepsPerLeaseLock = 8

// chargeLeaseWork deducts the cost of a command on a multi-lock lease from the principal's per-entry
// work budget. Weight cannot account for this cost because the command does not list the locks. It
// returns a rejection if the budget is already exhausted.
func (e *Engine) chargeLeaseWork(principal string, s *session) Result {
	if s.grantCount+s.requestedLockCount == 1 {
		return nil
	}
	if e.searchStepsByPrincipal[principal] >= e.workLimits.searchSteps {
		return e.rejectExhausted(limitLeaseWork)
	}
	weight := 0
	for _, path := range s.grantsFrom(0) {
		weight += weightOfQueueSlots(lockpath.Depth(path))
	}
	for _, w := range cow.All(&s.index.waitersByID) {
		weight += max(len(w.requestedLocks), weightOfQueueSlots(len(w.queueSlots)))
	}
	e.searchStepsByPrincipal[principal] = min(e.searchStepsByPrincipal[principal]+(weight-1)*searchStepsPerLeaseLock,
		e.workLimits.searchSteps)
	return nil
}

// requestReceipt is a cached rejection for a recently used lease secret. It prevents a delayed duplicate
// request from creating an orphaned lease.
type requestReceipt struct {
	// principal is charged for the receipt's memory.
	principal string
	// These fields store the rejection's Reason and a subset of its Cause. Storing the full Cause would
	// exceed requestReceiptBytes.
	rejectReason      Reason
	endReason         EndReason
	missingPermission authz.Permissions
	exceededQuota     uint32
	limitName, path   string
	// createdAt is the log time at which the request was rejected or the lease ended.
	createdAt  LogTime
	secretHash [32]byte
}

func endedLeaseReceipt(reason EndReason) requestReceipt {
	if reason == EndWaitTimedOut {
		return requestReceipt{rejectReason: ReasonTimedOut}
	}
	return requestReceipt{rejectReason: ReasonLeaseEnded, endReason: reason}
}

func rejectionReceipt(r *Rejected) requestReceipt {
	return requestReceipt{
		rejectReason: r.Reason, endReason: r.EndReason, missingPermission: r.Permission,
		exceededQuota: r.Quota, limitName: r.Limit, path: r.Path,
	}
}

func (tx *applyContext) rejectFromReceipt(r requestReceipt) Result {
	cause := Cause{EndReason: r.endReason, Permission: r.missingPermission, Quota: r.exceededQuota, Limit: r.limitName, Path: r.path}
	detail := tx.replicatedState.limits.leaseRejectionDetail(r.rejectReason, cause)
	return &Rejected{Reason: r.rejectReason, Detail: detail, Cause: cause, Position: tx.position()}
}

// replayRejection replays a cached rejection. The original cause may no longer apply, so the message
// explains that the response is cached.
func (tx *applyContext) replayRejection(r requestReceipt) Result {
	rejection := tx.rejectFromReceipt(r).(*Rejected)
	if r.rejectReason != ReasonLeaseEnded && r.rejectReason != ReasonTimedOut {
		rejection.Detail += " (this is the cached response for this secret; use a new secret to try again)"
	}
	return rejection
}

// requestReceiptStore keeps the receipts of lease and key requests for ReceiptRetention.
type requestReceiptStore struct {
	storeDeps
	// sequenceByHash maps a secret hash to the sequence number of its entry in the receipts queue.
	sequenceByHash map[[32]byte]uint64
}

func (rs *requestReceiptStore) findReceipt(hash [32]byte) (requestReceipt, bool) {
	number, found := rs.sequenceByHash[hash]
	if !found {
		return requestReceipt{}, false
	}
	return *rs.requestReceipts.At(number), true
}

// usageIfMemoryAllows returns the usage for principal, or a rejection if the additional bytes would exceed
// its memory limit. On success, the caller must charge the memory to the usage.
func (rs *requestReceiptStore) usageIfMemoryAllows(principal string, more int) (*principalUsage, Result) {
	u := rs.usage.ensureUsage(principal)
	rs.refreshPermissions(u)
	rejection := rs.applyCtx.checkLimit(u.permissions, limitMemory, rs.limits.MemoryBytes(), rs.usage.memoryBytes+more, u.MemoryBytes+more)
	if rejection != nil {
		rs.usage.dropUsageIfEmpty(u)
	}
	return u, rejection
}

// tryAddReceipt stores a receipt for which no memory has been reserved. It returns a rejection if the
// memory limit has been reached.
func (rs *requestReceiptStore) tryAddReceipt(hash [32]byte, principal string, r requestReceipt) Result {
	u, rejection := rs.usageIfMemoryAllows(principal, r.memoryBytes())
	if rejection == nil {
		rs.storeReceipt(rs.logTime, hash, u, r)
	}
	return rejection
}

// memoryBytes returns the number of bytes charged for the receipt. The size varies because the path and
// limit fields may be long.
func (r requestReceipt) memoryBytes() int {
	return requestReceiptBytes * (1 + (len(r.limitName)+len(r.path))/(requestReceiptBytes/2))
}

func (rs *requestReceiptStore) storeReceipt(at LogTime, hash [32]byte, u *principalUsage, r requestReceipt) {
	if _, used := rs.sequenceByHash[hash]; used {
		rs.usage.dropUsageIfEmpty(u)
		return // duplicate hashes can occur only in a hand-crafted log
	}
	r.createdAt = at
	r.secretHash = hash
	r.principal = u.Principal
	rs.sequenceByHash[hash] = rs.requestReceipts.Push(r)
	rs.digest.fingerprintSum += rs.receiptFingerprint(&r)
	u.requestReceiptCount++
	rs.usage.chargeUsage(u, 0, r.memoryBytes())
}

// HasExpiredReceipts reports whether applying an entry at time now would free expired receipts.
func (e *Engine) HasExpiredReceipts(now LogTime) bool {
	return e.requestReceipts.Len() > 0 && now.Sub(e.requestReceipts.Oldest().createdAt) >= ReceiptRetention
}

// maxReceiptsExpiredPerEntry matches the number of receipts that one entry can create.
const maxReceiptsExpiredPerEntry = MaxBatchCommands

// expireReceipts deletes expired receipts. Receipt expiry does not trigger a Tick, so an idle cluster
// retains them.
func (rs *requestReceiptStore) expireReceipts() {
	for range min(rs.requestReceipts.Len(), maxReceiptsExpiredPerEntry) {
		r := rs.requestReceipts.Oldest()
		if rs.logTime.Sub(r.createdAt) < ReceiptRetention {
			return
		}
		rs.requestReceipts.Pop()
		delete(rs.sequenceByHash, r.secretHash)
		rs.digest.fingerprintSum -= rs.receiptFingerprint(r)
		u := rs.usage.byPrincipal[r.principal]
		u.requestReceiptCount--
		rs.usage.chargeUsage(u, 0, -r.memoryBytes())
		rs.usage.dropUsageIfEmpty(u)
	}
}

func (rs *requestReceiptStore) receiptFingerprint(r *requestReceipt) uint64 {
	rs.digest.scratch = appendRequestReceipt(rs.digest.scratch[:0], r)
	return fingerprint.Of(hashSeedRequestReceipt, rs.digest.scratch)
}

func (x codec) requestReceipt(r *requestReceipt) codec {
	x = x.logTime(&r.createdAt).hash(&r.secretHash).string(&r.principal).byte((*byte)(&r.rejectReason))
	return x.byte((*byte)(&r.endReason)).byte((*byte)(&r.missingPermission)).uint32(&r.exceededQuota).string(&r.limitName).string(&r.path)
}

func appendRequestReceipt(dst []byte, r *requestReceipt) []byte {
	return newEncoder(dst).requestReceipt(r).data
}

func (rs snapshotRestorer) restoreRequestReceipts(s *snapshotReader, count uint64) (valid bool) {
	for range count {
		var r requestReceipt
		if !newDecoder(s.readRecord(hashSeedRequestReceipt)).requestReceipt(&r).isFullyDecoded() {
			return false
		}
		if _, twice := rs.receiptStore.sequenceByHash[r.secretHash]; twice {
			return false
		}
		rs.receiptStore.storeReceipt(r.createdAt, r.secretHash, rs.ensureUsage(r.principal), r)
	}
	return true
}
