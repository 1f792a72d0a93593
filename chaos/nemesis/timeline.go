package nemesis

import (
	"cmp"
	"container/heap"
	"time"
)

// timeline is a queue of actions ordered by time. Actions due at the same time keep the order of
// their insertion.
type timeline struct {
	moments moments
	last    uint64
}

type moment struct {
	at    time.Duration
	order uint64
	do    func()
}

func (t *timeline) put(at time.Duration, do func()) {
	t.last++
	heap.Push(&t.moments, moment{at, t.last, do})
}

// next returns when the earliest action is due. The timeline must not be empty.
func (t *timeline) next() time.Duration { return t.moments[0].at }

func (t *timeline) take() func() { return heap.Pop(&t.moments).(moment).do }

// moments implements heap.Interface.
type moments []moment

func (m moments) Len() int { return len(m) }
func (m moments) Less(i, j int) bool {
	return cmp.Or(cmp.Compare(m[i].at, m[j].at), cmp.Compare(m[i].order, m[j].order)) < 0
}
func (m moments) Swap(i, j int) { m[i], m[j] = m[j], m[i] }
func (m *moments) Push(x any)   { *m = append(*m, x.(moment)) }
func (m *moments) Pop() any {
	last := len(*m) - 1
	x := (*m)[last]
	*m = (*m)[:last]
	return x
}
