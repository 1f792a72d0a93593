package eventqueue

import (
	"sync"
	"time"

	"github.com/jonboulle/clockwork"
)

// Queue holds scheduled events. Callers of its methods must hold the lock that was passed to New.
type Queue[T any] struct {
	clock     clockwork.Clock
	createdAt time.Time
	ownerMu   sync.Locker
	onEvent   func(T)

	heap         []scheduledEvent[T]
	lastSequence uint64
	// timerDueAt is when the timer fires, or negative if the timer is not running.
	timerDueAt time.Duration
	timer      clockwork.Timer
}

// scheduledEvent is ordered by dueAt, and then by sequence.
type scheduledEvent[T any] struct {
	dueAt    time.Duration
	sequence uint64
	event    T
}

// New returns an empty Queue. It calls onEvent for each event that is due, with lock held. onEvent may
// add more events.
func New[T any](clock clockwork.Clock, lock sync.Locker, onEvent func(T)) *Queue[T] {
	return &Queue[T]{clock: clock, createdAt: clock.Now(), ownerMu: lock, onEvent: onEvent, timerDueAt: -1}
}

// Now returns the time since the Queue was created.
func (q *Queue[T]) Now() time.Duration { return q.clock.Now().Sub(q.createdAt) }

// Add schedules an event. due is measured from the creation of the Queue. If that time has already
// passed, the event runs soon after the lock is released, or on the next call to RunDue.
func (q *Queue[T]) Add(due time.Duration, event T) {
	q.lastSequence++
	q.push(scheduledEvent[T]{due, q.lastSequence, event})
	q.armTimer()
}

// RunDue runs all events that are due.
func (q *Queue[T]) RunDue() {
	for now := q.Now(); len(q.heap) > 0; {
		if q.heap[0].dueAt > now {
			now = q.Now()
			if q.heap[0].dueAt > now {
				break
			}
		}
		q.onEvent(q.pop())
	}
	q.armTimer()
}

// armTimer sets the timer for the earliest event.
func (q *Queue[T]) armTimer() {
	if len(q.heap) == 0 {
		return
	}
	due := max(q.heap[0].dueAt, 0)
	if q.timerDueAt >= 0 && q.timerDueAt <= due {
		return // the timer will fire earlier and be rearmed
	}
	q.timerDueAt = due
	left := due - q.Now()
	if q.timer == nil {
		q.timer = q.clock.AfterFunc(left, q.handleTimer)
	} else {
		q.timer.Reset(left)
	}
}

func (q *Queue[T]) handleTimer() {
	q.ownerMu.Lock()
	defer q.ownerMu.Unlock()
	q.timerDueAt = -1
	q.RunDue()
}

func (e *scheduledEvent[T]) isBefore(f *scheduledEvent[T]) bool {
	return e.dueAt < f.dueAt || e.dueAt == f.dueAt && e.sequence < f.sequence
}

func (q *Queue[T]) push(e scheduledEvent[T]) {
	q.heap = append(q.heap, e)
	for i := len(q.heap) - 1; i > 0; {
		parent := (i - 1) / 2
		if !q.heap[i].isBefore(&q.heap[parent]) {
			return
		}
		q.heap[i], q.heap[parent] = q.heap[parent], q.heap[i]
		i = parent
	}
}

func (q *Queue[T]) pop() T {
	top, last := q.heap[0].event, len(q.heap)-1
	q.heap[0], q.heap[last] = q.heap[last], scheduledEvent[T]{}
	q.heap = q.heap[:last]
	for i := 0; ; {
		first := i
		for _, child := range [2]int{2*i + 1, 2*i + 2} {
			if child < last && q.heap[child].isBefore(&q.heap[first]) {
				first = child
			}
		}
		if first == i {
			return top
		}
		q.heap[i], q.heap[first] = q.heap[first], q.heap[i]
		i = first
	}
}
