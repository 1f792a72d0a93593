package cow

import (
	"iter"
	"slices"
)

const itemsPerChunk = 256

// Queue is a FIFO queue. As with Tree, copying a Queue creates a read-only view. It needs no generations because
// Push only writes past the end of existing views. The zero value is an empty queue.
type Queue[T any] struct {
	chunks []*[itemsPerChunk]T
	// firstSeq is the sequence number of the oldest item, and nextSeq is the next number to assign.
	firstSeq, nextSeq uint64
}

// Len returns the number of items.
func (q *Queue[T]) Len() int { return int(q.nextSeq - q.firstSeq) }

// Push appends an item and returns its sequence number.
func (q *Queue[T]) Push(item T) (number uint64) {
	if q.nextSeq%itemsPerChunk == 0 {
		q.chunks = append(q.chunks, new([itemsPerChunk]T))
	}
	q.nextSeq++
	*q.At(q.nextSeq - 1) = item
	return q.nextSeq - 1
}

// At returns the item with the given sequence number, which must be in the queue. The caller must not modify it.
func (q *Queue[T]) At(number uint64) *T {
	return &q.chunks[number/itemsPerChunk-q.firstSeq/itemsPerChunk][number%itemsPerChunk]
}

// Oldest returns the first item. The queue must not be empty.
func (q *Queue[T]) Oldest() *T { return q.At(q.firstSeq) }

// Pop removes the first item. The queue must not be empty.
func (q *Queue[T]) Pop() {
	q.firstSeq++
	if q.firstSeq%itemsPerChunk == 0 {
		q.chunks = slices.Clone(q.chunks[1:]) // the old array would keep the chunk alive
	}
}

// All yields the items and their sequence numbers, oldest first.
func (q *Queue[T]) All() iter.Seq2[uint64, *T] {
	return func(yield func(uint64, *T) bool) {
		for n := q.firstSeq; n < q.nextSeq; n++ {
			if !yield(n, q.At(n)) {
				return
			}
		}
	}
}
