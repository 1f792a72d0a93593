package engine

import "iter"

// LimiterUsage is the state of a rate limiter. It omits the key and the creator, which need the admin
// permission (see FilteredView.Limiters).
type LimiterUsage struct {
	Path     string
	PeriodMs uint64
	Bucket   Bucket
	Waiters  uint32
}

// LimiterUsages yields the state at the given time of the rate limiters at and below prefix, in path order.
// Limiters that differ only in their key are adjacent.
func (v *FilteredView) LimiterUsages(prefix string, now LogTime) iter.Seq[LimiterUsage] {
	return func(yield func(LimiterUsage) bool) {
		for r := range v.view.keyedRecordsAfter(RecordLimiter, v.permissions.ReadableSpans(prefix), RecordKey{}) {
			if !v.view.Routes().ServesPath(r.key.Path) {
				continue
			}
			usage := LimiterUsage{Path: r.key.Path, PeriodMs: r.key.limiterID().PeriodMs, Bucket: r.bucket.AfterRefill(now.Sub(r.updatedAt))}
			for i := range r.waiters {
				if now.Sub(r.waiters[i].nextPollAt) < PollGracePeriod {
					usage.Waiters++
				}
			}
			if !yield(usage) {
				return
			}
		}
	}
}
