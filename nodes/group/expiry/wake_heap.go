package expiry

import "container/heap"

// wakeHeap orders sessions by wake time. Ties are broken by session ID for determinism.
type wakeHeap []*sessionTimer

func (o wakeHeap) Len() int { return len(o) }

func (o wakeHeap) Less(i, j int) bool {
	if o[i].wakeAt != o[j].wakeAt {
		return o[i].wakeAt < o[j].wakeAt
	}
	return o[i].id < o[j].id
}

func (o wakeHeap) Swap(i, j int) {
	o[i], o[j] = o[j], o[i]
	o[i].heapIndex, o[j].heapIndex = i, j
}

// Push implements heap.Interface.
func (o *wakeHeap) Push(x any) {
	row := x.(*sessionTimer)
	row.heapIndex = len(*o)
	*o = append(*o, row)
}

// Pop implements heap.Interface.
func (o *wakeHeap) Pop() any {
	last := len(*o) - 1
	row := (*o)[last]
	(*o)[last] = nil
	*o = (*o)[:last]
	return row
}

func (t *Table) addTimer(row *sessionTimer) {
	t.timersBySession[row.id] = row
	row.wakeAt = row.nextWakeTime()
	heap.Push(&t.wakeQueue, row)
}

func (t *Table) removeTimer(row *sessionTimer) {
	delete(t.timersBySession, row.id)
	heap.Remove(&t.wakeQueue, row.heapIndex)
}

func (t *Table) rescheduleTimer(row *sessionTimer) {
	row.wakeAt = row.nextWakeTime()
	heap.Fix(&t.wakeQueue, row.heapIndex)
}
