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
	lock      sync.Locker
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
	return &Queue[T]{clock: clock, createdAt: clock.Now(), lock: lock, onEvent: onEvent, timerDueAt: -1}
}

// Now returns the time since the Queue was created.
func (a *Queue[T]) Now() time.Duration { return a.clock.Now().Sub(a.createdAt) }

// Add schedules an event. due is measured from the creation of the Queue. If that time has already
// passed, the event runs soon after the lock is released, or on the next call to RunDue.
func (a *Queue[T]) Add(due time.Duration, event T) {
	a.lastSequence++
	a.push(scheduledEvent[T]{due, a.lastSequence, event})
	a.armTimer()
}

// RunDue runs all events that are due.
func (a *Queue[T]) RunDue() {
	for now := a.Now(); len(a.heap) > 0; {
		if a.heap[0].dueAt > now {
			now = a.Now()
			if a.heap[0].dueAt > now {
				break
			}
		}
		a.onEvent(a.pop())
	}
	a.armTimer()
}

// armTimer sets the timer for the earliest event.
func (a *Queue[T]) armTimer() {
	if len(a.heap) == 0 {
		return
	}
	due := max(a.heap[0].dueAt, 0)
	if a.timerDueAt >= 0 && a.timerDueAt <= due {
		return // the timer will fire earlier and be rearmed
	}
	a.timerDueAt = due
	left := due - a.Now()
	switch {
	case left <= 0:
		// Use a goroutine instead of a zero-duration timer. In a testing/synctest bubble, two such timers firing
		// concurrently crash the race detector (Go 1.26), because they share the bubble's race context.
		if a.timer != nil {
			a.timer.Stop()
		}
		go a.handleTimer()
	case a.timer == nil:
		a.timer = a.clock.AfterFunc(left, a.handleTimer)
	default:
		a.timer.Reset(left)
	}
}

func (a *Queue[T]) handleTimer() {
	a.lock.Lock()
	defer a.lock.Unlock()
	a.timerDueAt = -1
	a.RunDue()
}

func (e *scheduledEvent[T]) isBefore(f *scheduledEvent[T]) bool {
	return e.dueAt < f.dueAt || e.dueAt == f.dueAt && e.sequence < f.sequence
}

func (a *Queue[T]) push(e scheduledEvent[T]) {
	a.heap = append(a.heap, e)
	for i := len(a.heap) - 1; i > 0; {
		parent := (i - 1) / 2
		if !a.heap[i].isBefore(&a.heap[parent]) {
			return
		}
		a.heap[i], a.heap[parent] = a.heap[parent], a.heap[i]
		i = parent
	}
}

func (a *Queue[T]) pop() T {
	top, last := a.heap[0].event, len(a.heap)-1
	a.heap[0], a.heap[last] = a.heap[last], scheduledEvent[T]{}
	a.heap = a.heap[:last]
	for i := 0; ; {
		first := i
		for _, child := range [2]int{2*i + 1, 2*i + 2} {
			if child < last && a.heap[child].isBefore(&a.heap[first]) {
				first = child
			}
		}
		if first == i {
			return top
		}
		a.heap[i], a.heap[first] = a.heap[first], a.heap[i]
		i = first
	}
}
