package engine

import "lockstep/engine/cow"

// Minimum encoded sizes.
const (
	minRateLimitBytes  = 6
	minRateWaiterBytes = 6
)

func (x codec) rateLimits(limits *[]RateLimit) codec {
	x = elements(x, limits, minRateLimitBytes)
	for i := range *limits {
		l := &(*limits)[i]
		x = x.string(&l.Path).string(&l.Key).uint(&l.Rate).duration(&l.Period).uint(&l.Burst).uint(&l.Cost)
	}
	return x
}

func (x codec) bucket(b *Bucket) codec {
	return x.uint(&b.Rate).duration(&b.Period).uint(&b.Used).uint(&b.Fraction)
}

func (x codec) run(r *Run) codec {
	x = x.string(&r.Path).string(&r.ID).byte((*byte)(&r.State)).uint32(&r.Attempts).token(&r.Token)
	return x.string(&r.Principal).string(&r.Host).string(&r.StartTime).uint(&r.DurationMs).uint(&r.RetentionMs)
}

// optional encodes a pointer that may be nil.
func optional[T any](x codec, v **T, encode func(codec, *T) codec) codec {
	present := *v != nil
	x = x.bool(&present)
	if !present {
		return x
	}
	if !x.writes() {
		*v = new(T)
	}
	return encode(x, *v)
}

func (x codec) requestID(id *requestID) codec { return x.uint(&id[0]).uint(&id[1]) }

func (x codec) rateReceipt(r *rateReceipt) codec {
	return x.requestID(&r.request).string(&r.principal).logTime(&r.at).uint(&r.remaining)
}

func (x codec) keyedRecord(r *keyedRecord) codec {
	x = x.byte((*byte)(&r.key.Kind)).string(&r.key.Path).string(&r.key.ID).string(&r.principal).logTime(&r.expires)
	switch r.key.Kind {
	case RecordLimiter:
		x = elements(x.bucket(&r.bucket).logTime(&r.updated), &r.waiters, minRateWaiterBytes)
		for i := range r.waiters {
			w := &r.waiters[i]
			x = x.requestID(&w.request).string(&w.principal).uint(&w.cost).uint(&w.arrival).logTime(&w.pollAt)
		}
		return x
	case RecordRun:
		if !x.writes() {
			r.run = new(attempt)
		}
		return x.run(&r.run.Run).string(&r.run.nonceHash).logTime(&r.run.started).string(&r.floor)
	case RecordFloor:
		return x.string(&r.floor)
	default:
		return x.must(false)
	}
}

func (rs restorer) restoreKeyedRecords(s *snapshotReader, count uint64) (valid bool) {
	for range count {
		r := new(keyedRecord)
		if !reader(s.record(seedKeyed)).keyedRecord(r).done() {
			return false
		}
		if last, _, some := cow.Max(&rs.records); some && last.compare(r.key) >= 0 {
			return false
		}
		r.generation, r.sum = rs.generation, s.share
		rs.digest.sum += r.sum
		rs.recordStore.indexRecord(r)
	}
	return true
}

func (rs restorer) restoreRateReceipts(s *snapshotReader, count uint64) (valid bool) {
	for range count {
		var r rateReceipt
		if !reader(s.record(seedRateReceipt)).rateReceipt(&r).done() || rs.rateLimiter.rateReceiptOf(r.request) != nil {
			return false
		}
		rs.rateLimiter.keepRateReceipt(r)
	}
	return true
}
