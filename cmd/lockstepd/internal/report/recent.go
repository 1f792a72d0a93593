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
	// eventWindow is how much event history a report includes. It is long enough that a report taken
	// just after an alert fires includes the grant that caused the alert.
	eventWindow = 15 * time.Minute
	// maxEvents is the capacity of each of the two event buffers.
	maxEvents = 8192
	// maxLines is the number of log lines kept in memory, and maxLine is the maximum line length in bytes.
	maxLines, maxLine = 1000, 8 << 10
)

type timedEvent struct {
	at    time.Time
	value engine.Event
}

// ring is a ring buffer of the most recent items.
type ring[T any] struct {
	items  []T
	oldest int
}

func (r *ring[T]) add(item T, capacity int) {
	if len(r.items) < capacity {
		r.items = append(r.items, item)
		return
	}
	r.items[r.oldest] = item
	r.oldest = (r.oldest + 1) % capacity
}

// all returns a copy, oldest first.
func (r *ring[T]) all() []T { return slices.Concat(r.items[r.oldest:], r.items[:r.oldest]) }

// Log retains the most recent log lines. The zero value is ready to use and safe for concurrent use.
type Log struct {
	mu    sync.Mutex
	lines ring[string]
}

// Write records one line. It never fails.
func (l *Log) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines.add(strings.TrimSuffix(string(line[:min(len(line), maxLine)]), "\n"), maxLines)
	return len(line), nil
}

func (l *Log) all() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lines.all()
}

// events retains recently applied events. Routine events have a separate buffer, because a busy node
// produces thousands per second and they would displace the notable ones.
type events struct {
	mu               sync.Mutex
	routine, notable ring[timedEvent]
}

var _ replica.Sink = (*events)(nil)

// OnApply implements replica.Sink.
func (e *events) OnApply(_ *engine.Engine, a *replica.AppliedEntry) {
	at := a.ProposedAt
	if at.IsZero() {
		at = time.Now()
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, event := range a.Outcome.Events {
		event.Value = nil
		to := &e.routine
		if isNotable(&event) {
			to = &e.notable
		}
		to.add(timedEvent{at, event}, maxEvents)
	}
}

// OnRestore implements replica.Sink.
func (*events) OnRestore(*engine.Engine) {}

func isNotable(e *engine.Event) bool {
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

// of returns a copy of the events in r, which must be e.routine or e.notable.
func (e *events) of(r *ring[timedEvent]) []timedEvent {
	e.mu.Lock()
	defer e.mu.Unlock()
	return r.all()
}
