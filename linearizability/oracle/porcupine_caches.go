package oracle

import (
	"sort"
	"time"

	"lockstep/linearizability/history"
)

// withoutCaches converts each cached read to a linearizable read whose start is moved back by the
// cache's staleness bound. Cached reads are dropped if clock drift exceeds the allowed bound.
//
// Hundreds of these reads can overlap, which would make the search exponential. To avoid that, a read
// starts no earlier than the write it observed or the previous read from the same cache, since caches
// are monotonic. Consecutive identical results are reduced to the first and last.
func withoutCaches(log *history.Log, all []*operation) (plain []*operation) {
	type reader struct {
		worker, path string
		bound        time.Duration
	}
	written, reads := map[string]uint64{}, map[reader][]*operation{}
	for _, op := range all {
		if op.call.Data != "" && written[op.call.Data] == 0 {
			written[op.call.Data] = op.seq
		}
	}
	promised := log.Header().DriftPercent <= log.Header().MaxDriftPercent
	for _, op := range all {
		c, told := op.call, op.result.Value
		if c.Cached && !promised {
			continue
		}
		if c.Cached && c.MaxStaleness > 0 && op.succeeded() {
			by := reader{wholeOf(c.Worker), c.Path, c.MaxStaleness}
			before, n := reads[by], len(reads[by])
			called := op.seq
			op.call.MaxStaleness = 0
			op.seq = max(eventBefore(log, op.seq, c.MaxStaleness), min(written[told.Data], op.ended))
			for _, earlier := range before {
				if earlier.ended < called { // several goroutines may share the cache
					op.seq = max(op.seq, earlier.seq)
				}
			}
			if n > 1 && before[n-1].result.Value == told && before[n-2].result.Value == told {
				*before[n-1] = *op
				continue
			}
			reads[by] = append(before, op)
		}
		plain = append(plain, op)
	}
	return plain
}

// eventBefore returns the sequence number of the earliest event that occurred at most d before the given event.
func eventBefore(log *history.Log, seq uint64, d time.Duration) uint64 {
	from := log.Lines[seq-1].At - d
	return log.Lines[sort.Search(int(seq-1), func(i int) bool { return log.Lines[i].At >= from })].Seq
}
