package audit

import (
	"cmp"
	"slices"
)

// MergeResults combines query results from several nodes and removes duplicates. It reports a gap only if the
// records are missing on every node.
func MergeResults(responses []SearchResult, limit int) SearchResult {
	var all SearchResult
	for i := range responses {
		a := &responses[i]
		all.Hits = append(all.Hits, a.Hits...)
		// A node that stopped early may have more results, but they are all older than NextPosition.
		if a.NextPosition.Compare(all.NextPosition) > 0 {
			all.NextPosition = a.NextPosition
		}
		if i == 0 {
			all.Gaps = mergeGapSpans(slices.Clone(a.Gaps))
		} else {
			all.Gaps = intersectGapSpans(all.Gaps, mergeGapSpans(slices.Clone(a.Gaps)))
		}
	}
	slices.SortStableFunc(all.Hits, func(a, b SearchHit) int {
		if c := b.Compare(a.Position); c != 0 {
			return c
		}
		return len(b.Actor) - len(a.Actor) // after a restart, a node may no longer know who revoked a grant
	})
	all.Hits = slices.CompactFunc(all.Hits, func(a, b SearchHit) bool { return a.Position == b.Position })
	all.Hits = slices.DeleteFunc(all.Hits, func(h SearchHit) bool { return h.Compare(all.NextPosition) < 0 })
	if len(all.Hits) > limit {
		all.Hits = all.Hits[:limit]
		all.NextPosition = all.Hits[limit-1].Position
	}
	// Pagination uses positions, but node-local records that follow the same log entry can only be
	// ordered by time.
	slices.SortStableFunc(all.Hits, func(a, b SearchHit) int {
		if a.Epoch == b.Epoch && a.Index == b.Index && a.Node != "" && b.Node != "" {
			return b.Time.Compare(a.Time)
		}
		return b.Compare(a.Position)
	})
	all.Gaps = slices.DeleteFunc(all.Gaps, func(s GapSpan) bool { return all.HasMore() && s.ThroughPosition.Compare(all.NextPosition) < 0 })
	return all
}

// mergeGapSpans merges overlapping spans and spans for the same account, and sorts the result by start position.
func mergeGapSpans(spans []GapSpan) []GapSpan {
	slices.SortFunc(spans, func(a, b GapSpan) int {
		return cmp.Or(cmp.Compare(a.AccountAction, b.AccountAction), cmp.Compare(a.Principal, b.Principal),
			a.AfterPosition.Compare(b.AfterPosition))
	})
	merged := spans[:0]
	for _, s := range spans {
		last := len(merged) - 1
		if last < 0 || s.AccountAction != merged[last].AccountAction || s.Principal != merged[last].Principal ||
			s.AccountAction == "" && s.AfterPosition.Compare(merged[last].ThroughPosition) >= 0 {
			merged = append(merged, s)
			continue
		}
		if s.ThroughPosition.Compare(merged[last].ThroughPosition) > 0 {
			merged[last].ThroughPosition, merged[last].EndTime = s.ThroughPosition, s.EndTime
		}
		merged[last].LostRecords = max(s.LostRecords, merged[last].LostRecords)
	}
	slices.SortStableFunc(merged, func(a, b GapSpan) int { return a.AfterPosition.Compare(b.AfterPosition) })
	return merged
}

func intersectGapSpans(a, b []GapSpan) []GapSpan {
	var both []GapSpan
	for _, x := range a {
		for _, y := range b {
			if s, overlaps := x.intersect(y); overlaps {
				both = append(both, s)
			}
		}
	}
	return mergeGapSpans(both)
}

func (s GapSpan) intersect(t GapSpan) (GapSpan, bool) {
	if s.AccountAction == "" {
		s, t = t, s // if only one span covers all accounts, make it t
	}
	if t.AccountAction != "" && (s.AccountAction != t.AccountAction || s.Principal != t.Principal) {
		return GapSpan{}, false
	}
	if t.AccountAction != "" {
		s.LostRecords = min(s.LostRecords, t.LostRecords)
	}
	if t.AfterPosition.Compare(s.AfterPosition) > 0 {
		s.AfterPosition = t.AfterPosition
		if t.StartTime.After(s.StartTime) {
			s.StartTime = t.StartTime
		}
	}
	if t.ThroughPosition.Compare(s.ThroughPosition) < 0 {
		s.ThroughPosition, s.EndTime = t.ThroughPosition, t.EndTime
	}
	return s, s.AfterPosition.Compare(s.ThroughPosition) < 0
}
