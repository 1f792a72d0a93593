package search

import (
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
)

// LimiterSummary describes the buckets of all keys with the same path and period.
type LimiterSummary struct {
	Path             string
	PeriodMs         uint64
	Buckets, Waiters uint32
	// BusiestBucket is the one that will take longest to refill. Keys can have different rates, so
	// their permit counts are not comparable.
	BusiestBucket engine.Bucket
}

// SearchLimiters returns a page of the matching rate limiters at and below prefix, in path order.
func (s *Searcher) SearchLimiters(prefix string, m *lockstepv1.ListLimiters, limit int) ResultPage[LimiterSummary] {
	best, inPath := topMatches[LimiterSummary]{page: pageRange{int(m.GetSkip()), limit}}, newSubstringPattern(m.GetSearch())
	var summary LimiterSummary
	finishSummary := func() {
		if summary.Buckets > 0 && inPath.matchesLockName(summary.Path) {
			best.addCandidate(summary, sortKey{})
		}
	}
	for usage := range s.View.LimiterUsages(prefix, s.ReadTime) {
		if m.GetExact() && usage.Path != prefix {
			break
		}
		s.OnRecordScanned()
		if usage.Path != summary.Path || usage.PeriodMs != summary.PeriodMs {
			finishSummary()
			summary = LimiterSummary{Path: usage.Path, PeriodMs: usage.PeriodMs, BusiestBucket: usage.Bucket}
		}
		summary.Buckets++
		summary.Waiters += usage.Waiters
		if usage.Bucket.RefillTime() > summary.BusiestBucket.RefillTime() {
			summary.BusiestBucket = usage.Bucket
		}
	}
	finishSummary()
	return best.resultPage(best.seenCount)
}
