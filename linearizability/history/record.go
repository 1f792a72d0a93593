package history

import (
	"sync"
	"time"
)

// Recorder records events as they happen, assigning each a sequence number and a timestamp.
// Implementations must be fast and safe for concurrent use.
type Recorder interface {
	Record(e Event)
}

// Sink receives the lines of a recording in order, one at a time.
type Sink interface {
	WriteLine(l Line) error
}

// SequencingRecorder assigns sequence numbers and timestamps to events and passes them to its sinks.
type SequencingRecorder struct {
	now       func() time.Duration
	lineSinks []Sink

	mu       sync.Mutex
	lastSeq  uint64
	lastTime time.Duration
	err      error
}

var _ Recorder = (*SequencingRecorder)(nil)

// NewSequencingRecorder returns a recorder that writes to sinks. now returns the true time since the
// start of the run. Timestamps never decrease, even if now does.
func NewSequencingRecorder(now func() time.Duration, sinks ...Sink) *SequencingRecorder {
	return &SequencingRecorder{now: now, lineSinks: sinks}
}

// Record implements Recorder. Recording stops at the first sink error, which is available from Err.
func (r *SequencingRecorder) Record(e Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.err != nil {
		return
	}
	r.lastSeq++
	r.lastTime = max(r.lastTime, r.now())
	l := Line{Seq: r.lastSeq, At: r.lastTime}
	l.Cluster, l.Event = UnwrapClusterEvent(e)
	for _, s := range r.lineSinks {
		if err := s.WriteLine(l); err != nil {
			r.err = err
			return
		}
	}
}

// Len returns the number of recorded events.
func (r *SequencingRecorder) Len() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lastSeq
}

// Err returns the first sink error, or nil.
func (r *SequencingRecorder) Err() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.err
}

// Log is a history in memory. The zero Log is empty and ready for use. A SequencingRecorder may use it as a
// sink; no other concurrent use is safe. Read Lines only after the recording has ended.
type Log struct {
	Lines []Line
}

var _ Sink = (*Log)(nil)

// WriteLine implements Sink. It never fails.
func (log *Log) WriteLine(l Line) error {
	log.Lines = append(log.Lines, l)
	return nil
}

// Header returns the header in the first line, or the zero Header.
func (log *Log) Header() Header {
	if len(log.Lines) == 0 {
		return Header{}
	}
	h, _ := log.Lines[0].Event.(Header)
	return h
}
