package oracle

import (
	"sort"
	"time"

	"lockstep/linearizability/history"
)

// cachedReadsToLinearizable converts each cached read to a linearizable read whose start is moved back by the
// cache's staleness bound. Cached reads are dropped if clock drift exceeds the allowed bound.
//
// Hundreds of these reads can overlap, which would make the search exponential. To avoid that, a read
// starts no earlier than the write it observed or the previous read from the same cache, since caches
// are monotonic. Consecutive identical results are reduced to the first and last.
func cachedReadsToLinearizable(log *history.Log, ops []*clientOperation) (converted []*clientOperation) {
	type cacheKey struct {
		worker, path string
		maxStaleness time.Duration
	}
	writeSeqs, readsByCache := map[string]uint64{}, map[cacheKey][]*clientOperation{}
	for _, op := range ops {
		if op.call.Data != "" && writeSeqs[op.call.Data] == 0 {
			writeSeqs[op.call.Data] = op.callSeq
		}
	}
	driftInBounds := log.Header().DriftPercent <= log.Header().MaxDriftPercent
	for _, op := range ops {
		c, value := op.call, op.result.Value
		if c.Cached && !driftInBounds {
			continue
		}
		if c.Cached && c.MaxStaleness > 0 && op.succeeded() {
			key := cacheKey{baseWorkerName(c.Worker), c.Path, c.MaxStaleness}
			earlierReads, n := readsByCache[key], len(readsByCache[key])
			callSeq := op.callSeq
			op.call.MaxStaleness = 0
			op.callSeq = max(earliestSeqWithin(log, op.callSeq, c.MaxStaleness), min(writeSeqs[value.Data], op.returnSeq))
			for _, earlier := range earlierReads {
				if earlier.returnSeq < callSeq { // several goroutines may share the cache
					op.callSeq = max(op.callSeq, earlier.callSeq)
				}
			}
			if n > 1 && earlierReads[n-1].result.Value == value && earlierReads[n-2].result.Value == value {
				*earlierReads[n-1] = *op
				continue
			}
			readsByCache[key] = append(earlierReads, op)
		}
		converted = append(converted, op)
	}
	return converted
}

// earliestSeqWithin returns the sequence number of the earliest event that occurred at most d
// before the given event.
func earliestSeqWithin(log *history.Log, seq uint64, d time.Duration) uint64 {
	from := log.Lines[seq-1].At - d
	return log.Lines[sort.Search(int(seq-1), func(i int) bool { return log.Lines[i].At >= from })].Seq
}
