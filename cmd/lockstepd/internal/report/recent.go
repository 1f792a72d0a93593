package report

import (
	"slices"
	"strings"
	"sync"
	"time"

	"lockstep/engine"
	"lockstep/nodes/group/replica"
)

const (
	// eventHistoryWindow is how much event history a report includes. It is long enough that a report taken
	// just after an alert fires includes the grant that caused the alert.
	eventHistoryWindow = 15 * time.Minute
	// maxBufferedEvents is the capacity of each of the two event buffers.
	maxBufferedEvents = 8192
	// maxLogLines is the number of log lines kept in memory.
	maxLogLines, maxLogLineBytes = 1000, 8 << 10
)

type timedEvent struct {
	time  time.Time
	event engine.Event
}

type ringBuffer[T any] struct {
	items       []T
	oldestIndex int
}

func (r *ringBuffer[T]) add(item T, capacity int) {
	if len(r.items) < capacity {
		r.items = append(r.items, item)
		return
	}
	r.items[r.oldestIndex] = item
	r.oldestIndex = (r.oldestIndex + 1) % capacity
}

// copyItems returns the items, oldest first.
func (r *ringBuffer[T]) copyItems() []T {
	return slices.Concat(r.items[r.oldestIndex:], r.items[:r.oldestIndex])
}

// LogBuffer retains the most recent log lines. The zero value is ready to use and safe for concurrent use.
type LogBuffer struct {
	mu    sync.Mutex
	lines ringBuffer[string]
}

// Write records one line. It never fails.
func (l *LogBuffer) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines.add(strings.TrimSuffix(string(line[:min(len(line), maxLogLineBytes)]), "\n"), maxLogLines)
	return len(line), nil
}

func (l *LogBuffer) copyLines() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lines.copyItems()
}

// eventBuffer retains recently applied events. Routine events have a separate buffer, because a busy node
// produces thousands per second and they would displace the notable ones.
type eventBuffer struct {
	mu                           sync.Mutex
	routineEvents, notableEvents ringBuffer[timedEvent]
}

var _ replica.ApplySink = (*eventBuffer)(nil)

// OnApply implements replica.ApplySink.
func (e *eventBuffer) OnApply(_ *engine.Engine, a *replica.AppliedEntry) {
	at := a.ProposedAt
	if at.IsZero() {
		at = time.Now()
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, event := range a.Outcome.Events {
		event.Value = nil
		buffer := &e.routineEvents
		if isNotableEvent(&event) {
			buffer = &e.notableEvents
		}
		buffer.add(timedEvent{at, event}, maxBufferedEvents)
	}
}

// OnRestore implements replica.ApplySink.
func (*eventBuffer) OnRestore(*engine.Engine) {}

func isNotableEvent(e *engine.Event) bool {
	switch e.Kind { //nolint:exhaustive // the others are routine
	case engine.EventGrantEnded:
		return e.Reason != engine.EndReleased && e.Reason != engine.EndSessionEnded
	case engine.EventWaitEnded, engine.EventRevoking, engine.EventOrphaned, engine.EventLeadershipBegan,
		engine.EventSessionJeopardy, engine.EventSessionAlive, engine.EventSessionExpired:
		return true
	default:
		return false
	}
}

// copyEvents returns a copy of r, which must be e.routineEvents or e.notableEvents.
func (e *eventBuffer) copyEvents(r *ringBuffer[timedEvent]) []timedEvent {
	e.mu.Lock()
	defer e.mu.Unlock()
	return r.copyItems()
}
