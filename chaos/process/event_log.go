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
func (l *eventLog) Record(e history.Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	at := l.now()
	for at <= l.lastTimestamp {
		at = l.now()
	}
	l.lastTimestamp = at
	l.events = append(l.events, timedEvent{at, e})
}

func (l *eventLog) recordAt(at time.Duration, e history.Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.events = append(l.events, timedEvent{at, e})
}

func (l *eventLog) eventsSoFar() []timedEvent {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.events
}
