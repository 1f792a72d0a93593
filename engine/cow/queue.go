package cow

import (
	"iter"
	"slices"
)

// chunkItems is how many items a Queue allocates at once.
const chunkItems = 256

// Queue is a first-in, first-out queue. Like a Tree, it is a value: a copy of it is a view, and must not be changed. It needs no
// generations, because it writes only behind the end of each view. The zero Queue is empty.
type Queue[T any] struct {
	chunks []*[chunkItems]T
	// first and end are the numbers of the oldest item and of the next one.
	first, end uint64
}

// Len returns the number of items.
func (q *Queue[T]) Len() int { return int(q.end - q.first) }

// Push adds an item, and returns its number.
func (q *Queue[T]) Push(item T) (number uint64) {
	if q.end%chunkItems == 0 {
		q.chunks = append(q.chunks, new([chunkItems]T))
	}
	q.end++
	*q.At(q.end - 1) = item
	return q.end - 1
}

// At returns the item with a number, which must be in the queue. The caller must not change it.
func (q *Queue[T]) At(number uint64) *T {
	return &q.chunks[number/chunkItems-q.first/chunkItems][number%chunkItems]
}

// Oldest returns the first item of a queue that is not empty.
func (q *Queue[T]) Oldest() *T { return q.At(q.first) }

// Pop removes the first item of a queue that is not empty.
func (q *Queue[T]) Pop() {
	q.first++
	if q.first%chunkItems == 0 {
		q.chunks = slices.Clone(q.chunks[1:]) // the old array would keep the chunk alive
	}
}

// All yields the items with their numbers, the oldest first.
func (q *Queue[T]) All() iter.Seq2[uint64, *T] {
	return func(yield func(uint64, *T) bool) {
		for n := q.first; n < q.end; n++ {
			if !yield(n, q.At(n)) {
				return
			}
		}
	}
}
