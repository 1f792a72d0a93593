package search

import "slices"

type pageRange struct{ skip, limit int }

// ResultPage is the result of a search.
type ResultPage[T any] struct {
	Items []T
	// TotalMatches counts all pages, unless the search omits it. HasMore is set if there are more matches after this page.
	TotalMatches int
	HasMore      bool
}

// sortKey is an ascending sort key. Ties keep the order in which the matches were found.
type sortKey [3]int64

type rankedMatch[T any] struct {
	key       sortKey
	scanOrder int
	item      T
}

// topMatches keeps the top-ranked matches in bounded memory. Whenever it holds twice as many as it needs,
// it sorts them and discards the bottom half.
type topMatches[T any] struct {
	page       pageRange
	candidates []rankedMatch[T]
	seenCount  int
	// cutoffKey is the key that a match must beat to be kept. It is nil until the first matches are
	// dropped.
	cutoffKey *sortKey
}

func (m *topMatches[T]) addCandidate(item T, key sortKey) {
	m.seenCount++
	if m.cutoffKey != nil && slices.Compare(key[:], m.cutoffKey[:]) >= 0 {
		return
	}
	m.candidates = append(m.candidates, rankedMatch[T]{key, m.seenCount - 1, item})
	if needed := max(1, m.page.skip+m.page.limit); len(m.candidates) == 2*needed {
		m.sort()
		m.candidates = m.candidates[:needed]
		m.cutoffKey = new(m.candidates[needed-1].key)
	}
}

// hasMore reports whether a match has been found beyond the page.
func (m *topMatches[T]) hasMore() bool { return m.seenCount > m.page.skip+m.page.limit }

func (m *topMatches[T]) sort() {
	slices.SortFunc(m.candidates, func(a, b rankedMatch[T]) int {
		if c := slices.Compare(a.key[:], b.key[:]); c != 0 {
			return c
		}
		return a.scanOrder - b.scanOrder
	})
}

func (m *topMatches[T]) resultPage(total int) ResultPage[T] {
	m.sort()
	end := m.page.skip + m.page.limit
	f := ResultPage[T]{TotalMatches: total, HasMore: m.hasMore()}
	for i := m.page.skip; i < min(end, len(m.candidates)); i++ {
		f.Items = append(f.Items, m.candidates[i].item)
	}
	return f
}
