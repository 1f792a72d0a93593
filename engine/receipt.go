package engine

import (
	"lockstep/engine/authz"
	"lockstep/engine/fingerprint"
)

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
