package engine

import (
	"bytes"
	"cmp"
	"encoding/binary"

	"lockstep/engine/fingerprint"
)

// receipt is the refusal that an AcquireLease gets because its secret was used lately. Without it, a late copy of a request would
// begin a lease that nobody knows of.
type receipt struct {
	// principal is charged for it.
	principal string
	reason    Reason
	limit     string
}

// receiptKey orders receipts by the log time at which they were made.
type receiptKey struct {
	at   LogTime
	hash [32]byte
}

func (k receiptKey) compare(l receiptKey) int {
	if k.at != l.at {
		return cmp.Compare(k.at, l.at)
	}
	return bytes.Compare(k.hash[:], l.hash[:])
}

// receiptOfEnd returns the receipt of a lease that has lost its wait or a grant.
func receiptOfEnd(how EndReason) receipt {
	if how == EndWaitTimedOut {
		return receipt{reason: ReasonTimedOut}
	}
	return receipt{reason: ReasonLeaseEnded, limit: how.String()}
}

func (e *Engine) refusalIn(r receipt) Result {
	return &Refused{Reason: r.reason, Detail: detailForLease(r.reason, r.limit), Limit: r.limit, Position: e.position()}
}

// refuseAgain answers an AcquireLease whose secret has a receipt. The cause may be gone, so the sentence says why it still counts.
func (e *Engine) refuseAgain(r receipt) Result {
	refusal := e.refusalIn(r).(*Refused)
	if r.reason != ReasonLeaseEnded && r.reason != ReasonTimedOut {
		refusal.Detail += " (this secret keeps its first answer: draw a new one for a new attempt)"
	}
	return refusal
}

func (e *Engine) receiptOf(hash [32]byte) (receipt, bool) {
	at, found := e.receiptTimes[hash]
	if !found {
		return receipt{}, false
	}
	return e.receipts.Get(receiptKey{at, hash})
}

// userWithRoom returns the user of a principal that may take more memory, or a refusal. The caller must charge the user.
func (e *Engine) userWithRoom(principal string, more int) (*user, Result) {
	u := e.userOf(principal)
	e.heed(u)
	refusal := e.exceeded(u.rights, limitMemory, e.limits.Memory(), e.memory+more, u.Memory+more)
	if refusal != nil {
		e.forgetUser(u)
	}
	return u, refusal
}

// addReceipt keeps a receipt that follows no lease, or returns a refusal if there is no room for it.
func (e *Engine) addReceipt(hash [32]byte, principal string, r receipt) Result {
	u, refusal := e.userWithRoom(principal, r.memory())
	if refusal == nil {
		e.keepReceipt(receiptKey{e.time, hash}, u, r)
	}
	return refusal
}

// memory includes a long limit, which names a path.
func (r receipt) memory() int { return memoryOfReceipt * (1 + len(r.limit)/(memoryOfReceipt/2)) }

func (e *Engine) keepReceipt(k receiptKey, u *user, r receipt) {
	if _, used := e.receiptTimes[k.hash]; used {
		e.forgetUser(u)
		return // only a log that no node has written gives a lease the hash of an extension
	}
	r.principal = u.Principal
	e.receipts.Insert(e.generation, k, r)
	e.receiptTimes[k.hash] = k.at
	e.digest.sum += e.sumOfReceipt(k, r)
	u.receipts++
	e.charge(u, 0, r.memory())
}

// forgetReceipts drops old receipts, as many as the commands of an entry can make. They are never due: an idle cluster keeps them.
func (e *Engine) forgetReceipts() {
	for range MaxBatchCommands {
		k, r, found := e.receipts.Min()
		if !found || e.time.Sub(k.at) < ReceiptsKept {
			return
		}
		e.receipts.Delete(e.generation, k)
		delete(e.receiptTimes, k.hash)
		e.digest.sum -= e.sumOfReceipt(k, r)
		u := e.users[r.principal]
		u.receipts--
		e.charge(u, 0, -r.memory())
		e.forgetUser(u)
	}
}

func (e *Engine) sumOfReceipt(k receiptKey, r receipt) uint64 {
	e.scratch = appendReceipt(e.scratch[:0], k, r)
	return fingerprint.Of(seedReceipt, e.scratch)
}

func (x codec) receipt(k *receiptKey, r *receipt) codec {
	return x.logTime(&k.at).hash(&k.hash).string(&r.principal).byte((*byte)(&r.reason)).string(&r.limit)
}

func appendReceipt(dst []byte, k receiptKey, r receipt) []byte {
	return writer(dst).receipt(&k, &r).data
}

func (e *Engine) restoreReceipts(s *snapshotReader) (valid bool) {
	count := s.bytes(8)
	if s.err != nil {
		return false
	}
	for range binary.LittleEndian.Uint64(count) {
		var k receiptKey
		var r receipt
		if !reader(s.record(seedReceipt)).receipt(&k, &r).done() {
			return false
		}
		_, twice := e.receiptTimes[k.hash]
		if last, _, some := e.receipts.Max(); twice || some && last.compare(k) >= 0 {
			return false
		}
		e.keepReceipt(k, e.userOf(r.principal), r)
	}
	return e.receipts.Len() > 0
}
