package engine

import (
	"encoding/binary"

	"lockstep/engine/fingerprint"
)

// requestID is the first half of a RequestHash.
type requestID [2]uint64

func requestIDOf(hash *[32]byte) requestID {
	return requestID{binary.LittleEndian.Uint64(hash[:]), binary.LittleEndian.Uint64(hash[8:])}
}

// rateReceipt caches the result of an allowed request or a reset, so that retries within ReceiptsKept
// have no effect. Because they are so numerous, rate receipts are much smaller than lease receipts and
// have a separate limit.
type rateReceipt struct {
	request   requestID
	principal string
	at        LogTime
	remaining uint64
}

// receiptIndex maps request IDs to positions in the receipt queue. Go maps never shrink, so it
// alternates between two maps. Entries are added to the newer map and removed from the older one,
// which is discarded once it is empty.
type receiptIndex struct{ older, newer map[requestID]uint64 }

func (x *receiptIndex) add(id requestID, number uint64) {
	if x.newer == nil {
		x.newer = map[requestID]uint64{}
	}
	x.newer[id] = number
}

func (x *receiptIndex) removeOldest(id requestID) {
	if x.older == nil {
		x.older, x.newer = x.newer, nil
	}
	delete(x.older, id)
	if len(x.older) == 0 {
		x.older = nil
	}
}

func (rl *rateLimiter) rateReceiptOf(id requestID) *rateReceipt {
	number, found := rl.rateReceiptIndex.newer[id]
	if !found {
		number, found = rl.rateReceiptIndex.older[id]
	}
	if !found {
		return nil
	}
	return rl.rateReceipts.At(number)
}

func (rl *rateLimiter) keepRateReceipt(r rateReceipt) {
	u := rl.usage.userOf(r.principal)
	u.rateReceipts++
	r.principal = u.Principal // reuse the user's copy of the string to save memory
	rl.rateReceiptIndex.add(r.request, rl.rateReceipts.Push(r))
	rl.digest.sum += rl.rateReceiptSum(&r)
}

// forgetRateReceipts deletes expired receipts, at most MaxBatchCommands per log entry.
func (rl *rateLimiter) forgetRateReceipts() {
	for range min(rl.rateReceipts.Len(), MaxBatchCommands) {
		r := rl.rateReceipts.Oldest()
		if rl.time.Sub(r.at) < ReceiptsKept {
			return
		}
		rl.rateReceipts.Pop()
		rl.rateReceiptIndex.removeOldest(r.request)
		rl.digest.sum -= rl.rateReceiptSum(r)
		u := rl.usage.users[r.principal]
		u.rateReceipts--
		rl.usage.forgetUser(u)
	}
}

func (rl *rateLimiter) rateReceiptSum(r *rateReceipt) uint64 {
	rl.digest.scratch = writer(rl.digest.scratch[:0]).rateReceipt(r).data
	return fingerprint.Of(seedRateReceipt, rl.digest.scratch)
}
