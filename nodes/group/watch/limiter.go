package watch

import (
	"sync"
	"time"

	"lockstep/internal/ratelimit"
)

const (
	// cpuCostPerTimeSlice is the estimated CPU overhead of scheduling a stream for one time slice.
	// cpuCostPerByte is the estimated CPU time needed to send one byte.
	cpuCostPerTimeSlice = 2 * time.Microsecond
	cpuCostPerByte      = 5 * time.Nanosecond
	// maxCPUCostPerTimeSlice is the maximum CPU time charged for one time slice. It prevents overcharging if the
	// process is paused while a stream is running.
	maxCPUCostPerTimeSlice = 10 * time.Millisecond
	// principalCPUShare is the fraction of a CPU that one principal's watches may use when no other principal
	// is being throttled. The total across principals is twice that.
	principalCPUShare = 0.02
	// cpuCreditPerEvent is the extra CPU time that a principal is allowed for each event. It is enough to send
	// every event once, regardless of the event rate.
	cpuCreditPerEvent = 2 * time.Microsecond
	// cpuTimeBurst is how much CPU time a previously idle principal can use before it is throttled.
	cpuTimeBurst = 100 * time.Millisecond
	// maxConcurrentListings limits how many initial snapshots a principal can receive concurrently. Each snapshot
	// pins an old version of the state in memory while the client is reading it, which could take hours.
	maxConcurrentListings   = 4
	principalPruneThreshold = 1024
)

// cpuLimiter throttles a principal's watches when they exceed their CPU share, so that they cannot
// slow down other clients. Throttling also batches events, which makes them cheaper to send.
type cpuLimiter struct {
	mu                   sync.Mutex
	throttlesByPrincipal map[string]*principalThrottle
	throttledPrincipals  map[*principalThrottle]struct{}
}

type principalThrottle struct {
	// activeStreamMutex is a mutex that lets only one of the principal's streams run at a time. A stream also
	// holds it while being throttled.
	activeStreamMutex chan struct{}
	// listingSem is a semaphore that limits how many initial snapshots are sent concurrently.
	listingSem chan struct{}
	// cpuLimiter.mu guards the remaining fields.
	streamCount int
	// cpuBudget holds the principal's CPU budget, in seconds. lastCreditedEventSeq is the sequence
	// number up to which the per-event allowance (cpuCreditPerEvent) has been credited.
	cpuBudget            ratelimit.TokenBucket
	lastCreditedEventSeq uint64
}

func newCPULimiter() *cpuLimiter {
	return &cpuLimiter{throttlesByPrincipal: map[string]*principalThrottle{}, throttledPrincipals: map[*principalThrottle]struct{}{}}
}

// registerStream returns the principal's throttle. The caller must call unregisterStream.
func (l *cpuLimiter) registerStream(principal string) *principalThrottle {
	l.mu.Lock()
	defer l.mu.Unlock()
	w := l.throttlesByPrincipal[principal]
	if w == nil {
		if len(l.throttlesByPrincipal) >= principalPruneThreshold {
			for other, w := range l.throttlesByPrincipal {
				if w.streamCount == 0 && !w.cpuBudget.IsOverdrawn() {
					delete(l.throttlesByPrincipal, other)
				}
			}
		}
		w = &principalThrottle{activeStreamMutex: make(chan struct{}, 1), listingSem: make(chan struct{}, maxConcurrentListings)}
		l.throttlesByPrincipal[principal] = w
	}
	w.streamCount++
	return w
}

func (l *cpuLimiter) unregisterStream(w *principalThrottle) {
	l.mu.Lock()
	defer l.mu.Unlock()
	w.streamCount--
	if w.streamCount == 0 {
		delete(l.throttledPrincipals, w)
	}
}

// chargeCPU charges CPU time to a principal and returns how long its streams must pause. event is the
// sequence number of the calling stream's next event.
func (l *cpuLimiter) chargeCPU(w *principalThrottle, work time.Duration, now time.Time, event uint64) (pause time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.throttledPrincipals, w)
	share := 2 * principalCPUShare / float64(2+len(l.throttledPrincipals)) // always leave a share for another principal
	if event > w.lastCreditedEventSeq {
		work -= time.Duration(event-w.lastCreditedEventSeq) * cpuCreditPerEvent
		w.lastCreditedEventSeq = event
	}
	pause = w.cpuBudget.Take(ratelimit.Limit{PerSecond: share, Burst: cpuTimeBurst.Seconds()}, work.Seconds(), now)
	if pause > 0 {
		l.throttledPrincipals[w] = struct{}{}
	}
	return pause
}
