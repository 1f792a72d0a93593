package audit

import (
	"cmp"
	"slices"
)

// Merge combines query results from several nodes and removes duplicates. It reports a gap only if the
// records are missing on every node.
func Merge(responses []Found, limit int) Found {
	var all Found
	for i := range responses {
		a := &responses[i]
		all.Hits = append(all.Hits, a.Hits...)
		// A node that stopped early may have more results, but they are all older than Next.
		if a.Next.Compare(all.Next) > 0 {
			all.Next = a.Next
		}
		if i == 0 {
			all.Missing = mergeSpans(slices.Clone(a.Missing))
		} else {
			all.Missing = common(all.Missing, mergeSpans(slices.Clone(a.Missing)))
		}
	}
	slices.SortStableFunc(all.Hits, func(a, b Hit) int {
		if c := b.Compare(a.Position); c != 0 {
			return c
		}
		return len(b.Actor) - len(a.Actor) // after a restart, a node may no longer know who revoked a grant
	})
	all.Hits = slices.CompactFunc(all.Hits, func(a, b Hit) bool { return a.Position == b.Position })
	all.Hits = slices.DeleteFunc(all.Hits, func(h Hit) bool { return h.Compare(all.Next) < 0 })
	if len(all.Hits) > limit {
		all.Hits = all.Hits[:limit]
		all.Next = all.Hits[limit-1].Position
	}
	// Pagination uses positions, but node-local records that follow the same log entry can only be
	// ordered by time.
	slices.SortStableFunc(all.Hits, func(a, b Hit) int {
		if a.Epoch == b.Epoch && a.Index == b.Index && a.Node != "" && b.Node != "" {
			return b.Time.Compare(a.Time)
		}
		return b.Compare(a.Position)
	})
	all.Missing = slices.DeleteFunc(all.Missing, func(s Span) bool { return all.More() && s.Through.Compare(all.Next) < 0 })
	return all
}

// mergeSpans merges overlapping spans and spans for the same account, and sorts the result by start position.
func mergeSpans(spans []Span) []Span {
	slices.SortFunc(spans, func(a, b Span) int {
		return cmp.Or(cmp.Compare(a.Of, b.Of), cmp.Compare(a.Principal, b.Principal), a.After.Compare(b.After))
	})
	apart := spans[:0]
	for _, s := range spans {
		last := len(apart) - 1
		if last < 0 || s.Of != apart[last].Of || s.Principal != apart[last].Principal || s.Of == "" && s.After.Compare(apart[last].Through) >= 0 {
			apart = append(apart, s)
			continue
		}
		if s.Through.Compare(apart[last].Through) > 0 {
			apart[last].Through, apart[last].Until = s.Through, s.Until
		}
		apart[last].Lost = max(s.Lost, apart[last].Lost)
	}
	slices.SortStableFunc(apart, func(a, b Span) int { return a.After.Compare(b.After) })
	return apart
}

// common returns the intersection of two lists of spans.
func common(a, b []Span) []Span {
	var both []Span
	for _, x := range a {
		for _, y := range b {
			if s, some := x.common(y); some {
				both = append(both, s)
			}
		}
	}
	return mergeSpans(both)
}

// common returns the intersection of two spans.
func (s Span) common(t Span) (Span, bool) {
	if s.Of == "" {
		s, t = t, s // if only one span covers all accounts, make it t
	}
	if t.Of != "" && (s.Of != t.Of || s.Principal != t.Principal) {
		return Span{}, false
	}
	if t.Of != "" {
		s.Lost = min(s.Lost, t.Lost)
	}
	if t.After.Compare(s.After) > 0 {
		s.After = t.After
		if t.Since.After(s.Since) {
			s.Since = t.Since
		}
	}
	if t.Through.Compare(s.Through) < 0 {
		s.Through, s.Until = t.Through, t.Until
	}
	return s, s.After.Compare(s.Through) < 0
}
