package watch

import (
	"sync"
	"time"

	"lockstep/internal/ratelimit"
)

const (
	// sliceWork and byteWork are the estimated overhead of one slice of a stream's work, and of one byte sent.
	sliceWork = 2 * time.Microsecond
	byteWork  = 5 * time.Nanosecond
	// maxSliceWork bounds the charge for one slice, because the process may have been stopped meanwhile.
	maxSliceWork = 10 * time.Millisecond
	// shareOfWork is the part of a CPU that the watches of one principal may use at a node while those of no
	// other principal have to pause. All together may use twice as much.
	shareOfWork = 0.02
	// eventWork comes in addition for each event of the log. It suffices to send each event once, at any rate.
	eventWork = 2 * time.Microsecond
	// workBurst is how much work a principal's watches may do without a pause after they have been idle.
	workBurst = 100 * time.Millisecond
	// maxListings is how many listings the watches of a principal may read at once. The node keeps the old version of
	// everything that changes while a client reads a listing, which may take hours.
	maxListings = 4
	// pruneThreshold is the number of principals at which those without streams or debt are forgotten.
	pruneThreshold = 1024
)

// workLimiter lets the watches of a principal pause when they have taken more work than their share, so that nobody else waits
// for them. After the pause, many events are sent together, which takes less work.
type workLimiter struct {
	mu sync.Mutex
	of map[string]*workload
	// pausing has the principals whose watches have to pause.
	pausing map[*workload]struct{}
}

// workload is the work for the watches of a principal.
type workload struct {
	// working is taken by the stream that works or pauses. The principal's other streams wait.
	working chan struct{}
	// listing has an element for each listing that a client reads.
	listing chan struct{}
	// workLimiter.mu guards the remaining fields.
	streams int
	// bucket counts seconds of CPU time. It has been credited with eventWork for all events before event.
	bucket ratelimit.TokenBucket
	event  uint64
}

func newWorkLimiter() *workLimiter {
	return &workLimiter{of: map[string]*workload{}, pausing: map[*workload]struct{}{}}
}

// enter returns the workload of a principal for another stream. The caller must call leave.
func (p *workLimiter) enter(principal string) *workload {
	p.mu.Lock()
	defer p.mu.Unlock()
	w := p.of[principal]
	if w == nil {
		if len(p.of) >= pruneThreshold {
			for other, w := range p.of {
				if w.streams == 0 && !w.bucket.Overdrawn() {
					delete(p.of, other)
				}
			}
		}
		w = &workload{working: make(chan struct{}, 1), listing: make(chan struct{}, maxListings)}
		p.of[principal] = w
	}
	w.streams++
	return w
}

func (p *workLimiter) leave(w *workload) {
	p.mu.Lock()
	defer p.mu.Unlock()
	w.streams--
	if w.streams == 0 {
		delete(p.pausing, w)
	}
}

// spend adds work. It returns how long the watches of the principal have to pause before they continue at an event.
func (p *workLimiter) spend(w *workload, work time.Duration, now time.Time, event uint64) (pause time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.pausing, w)
	share := 2 * shareOfWork / float64(2+len(p.pausing)) // so there is always a part left for the next one
	if event > w.event {
		work -= time.Duration(event-w.event) * eventWork
		w.event = event
	}
	pause = w.bucket.Take(ratelimit.Limit{PerSecond: share, Burst: workBurst.Seconds()}, work.Seconds(), now)
	if pause > 0 {
		p.pausing[w] = struct{}{}
	}
	return pause
}
