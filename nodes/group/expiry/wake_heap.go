package expiry

import "container/heap"

// wakeHeap orders sessions by wake time. Ties are broken by session ID for determinism.
type wakeHeap []*sessionTimer

func (h wakeHeap) Len() int { return len(h) }

func (h wakeHeap) Less(i, j int) bool {
	if h[i].wakeAt != h[j].wakeAt {
		return h[i].wakeAt < h[j].wakeAt
	}
	return h[i].id < h[j].id
}

func (h wakeHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].heapIndex, h[j].heapIndex = i, j
}

// Push implements heap.Interface.
func (h *wakeHeap) Push(x any) {
	row := x.(*sessionTimer)
	row.heapIndex = len(*h)
	*h = append(*h, row)
}

// Pop implements heap.Interface.
func (h *wakeHeap) Pop() any {
	last := len(*h) - 1
	row := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return row
}

func (t *DeadlineTable) addTimer(row *sessionTimer) {
	t.timersBySession[row.id] = row
	row.wakeAt = row.nextWakeTime()
	heap.Push(&t.wakeQueue, row)
}

func (t *DeadlineTable) removeTimer(row *sessionTimer) {
	delete(t.timersBySession, row.id)
	heap.Remove(&t.wakeQueue, row.heapIndex)
}

func (t *DeadlineTable) rescheduleTimer(row *sessionTimer) {
	row.wakeAt = row.nextWakeTime()
	heap.Fix(&t.wakeQueue, row.heapIndex)
}
