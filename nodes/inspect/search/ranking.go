package search

import "slices"

// pageRange selects a page of the sorted matches.
type pageRange struct{ skip, limit int }

// ResultPage is the result of a search.
type ResultPage[T any] struct {
	Items []T
	// TotalMatches counts all pages. HasMore is set if there are more matches after this page.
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

func (r *topMatches[T]) addCandidate(item T, key sortKey) {
	r.seenCount++
	if r.cutoffKey != nil && slices.Compare(key[:], r.cutoffKey[:]) >= 0 {
		return
	}
	r.candidates = append(r.candidates, rankedMatch[T]{key, r.seenCount - 1, item})
	if needed := max(1, r.page.skip+r.page.limit); len(r.candidates) == 2*needed {
		r.sort()
		r.candidates = r.candidates[:needed]
		r.cutoffKey = new(r.candidates[needed-1].key)
	}
}

func (r *topMatches[T]) sort() {
	slices.SortFunc(r.candidates, func(a, b rankedMatch[T]) int {
		if c := slices.Compare(a.key[:], b.key[:]); c != 0 {
			return c
		}
		return a.scanOrder - b.scanOrder
	})
}

func (r *topMatches[T]) resultPage(total int) ResultPage[T] {
	r.sort()
	end := r.page.skip + r.page.limit
	f := ResultPage[T]{TotalMatches: total, HasMore: r.seenCount > end}
	for i := r.page.skip; i < min(end, len(r.candidates)); i++ {
		f.Items = append(f.Items, r.candidates[i].item)
	}
	return f
}
