//go:build unix

package process

import (
	"sync"
	"time"

	"lockstep/linearizability/history"
)

// timedEvent is an event with its true time.
type timedEvent struct {
	timestamp time.Duration
	event     history.Event
}

// eventLog collects events from a single source. It also serves as the parent process's
// history.Recorder. It is safe for concurrent use.
type eventLog struct {
	now func() time.Duration

	mu            sync.Mutex
	lastTimestamp time.Duration
	events        []timedEvent
}

var _ history.Recorder = (*eventLog)(nil)

// Record adds an event with the current time.
func (b *eventLog) Record(e history.Event) {
	b.mu.Lock()
	defer b.mu.Unlock()
	at := b.now()
	for at <= b.lastTimestamp {
		at = b.now()
	}
	b.lastTimestamp = at
	b.events = append(b.events, timedEvent{at, e})
}

// recordAt adds an event that happened at the given time.
func (b *eventLog) recordAt(at time.Duration, e history.Event) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.events = append(b.events, timedEvent{at, e})
}

// snapshotEvents returns the events so far.
func (b *eventLog) snapshotEvents() []timedEvent {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.events
}
