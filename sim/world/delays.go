package world

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"lockstep/chaos/random"
)

// The streams of random.ForDelays.
const streamIODelays, streamMutexDelays = 0, 1

// delays inserts small random delays before network and disk operations, to vary how operations
// interleave between runs.
type delays struct {
	share int
	limit time.Duration

	mu     sync.Mutex
	chance *rand.Rand
}

// here sleeps for a short random time, with the configured probability.
func (d *delays) here() { d.draw(d.share, d.limit) }

// draw sleeps for a random duration below limit, with probability share/1,000,000.
func (d *delays) draw(share int, limit time.Duration) {
	if share == 0 || limit == 0 {
		return
	}
	d.mu.Lock()
	var wait time.Duration
	if d.chance.IntN(million) < share {
		wait = time.Duration(d.chance.Int64N(int64(limit)))
	}
	d.mu.Unlock()
	if wait > 0 {
		time.Sleep(wait) //nolint:forbidigo // runs in virtual time
	}
}

// mutexDelays is the state of the delays between critical sections. It is guarded by world.mu.
type mutexDelays struct {
	chance *rand.Rand
	// next is when each delay point may sleep again.
	next map[uint32]time.Duration
	// sleeping counts the delayed goroutines.
	sleeping atomic.Int32
}

// delayAtMutex implements tunable.Delay. The seed determines which delay points are active. Each delay is
// followed by a much longer cooldown, so rare paths are almost always delayed while hot paths barely slow down.
func (w *World) delayAtMutex(point uint32) {
	const restFactor, minRest = 50, 20 * time.Millisecond
	s, d := &w.plan.Settings, &w.mutexDelays
	if random.Mix(w.plan.Seed^uint64(point))%million >= uint64(s.MutexShare) {
		return
	}
	if !w.mu.TryLock() {
		return // the caller may be the simulator, whose actions must be instantaneous
	}
	var wait time.Duration
	if now := w.Now(); now >= d.next[point] {
		wait = random.Between(d.chance, 0, s.MutexDelay)
		d.next[point] = now + random.Between(d.chance, 0, 2*max(restFactor*wait, minRest))
	}
	w.mu.Unlock()
	d.sleeping.Add(1)
	defer d.sleeping.Add(-1)
	time.Sleep(wait) //nolint:forbidigo // runs in virtual time
}

// cpuTime implements tunable.CPUTime. Computation takes no virtual time, so elapsed consists of
// injected delays. One busy delay point sleeps 2% of the time, which is a principal's entire CPU
// budget for watches. That exercises throttling, but like any other overload it must end at healing.
func (w *World) cpuTime(elapsed time.Duration) time.Duration {
	select {
	case <-w.healed:
		return 0
	default:
		return elapsed
	}
}
