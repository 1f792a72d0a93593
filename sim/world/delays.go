package world

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"lockstep/chaos/random"
)

// The streams of random.StreamIODelays.
const rngIODelays, rngMutexDelays = 0, 1

// ioDelayInjector inserts small random delays before network and disk operations, to vary how operations
// interleave between runs.
type ioDelayInjector struct {
	probabilityPPM int
	maxDelay       time.Duration

	mu  sync.Mutex
	rng *rand.Rand
}

func (d *ioDelayInjector) maybeSleep() { d.sleepWithProbability(d.probabilityPPM, d.maxDelay) }

// sleepWithProbability sleeps for a random duration below limit, with probability ppm/1,000,000.
func (d *ioDelayInjector) sleepWithProbability(ppm int, limit time.Duration) {
	if ppm == 0 || limit == 0 {
		return
	}
	d.mu.Lock()
	var wait time.Duration
	if d.rng.IntN(million) < ppm {
		wait = time.Duration(d.rng.Int64N(int64(limit)))
	}
	d.mu.Unlock()
	if wait > 0 {
		time.Sleep(wait) //nolint:forbidigo // runs in virtual time
	}
}

// mutexDelayState is guarded by world.mu.
type mutexDelayState struct {
	rng                   *rand.Rand
	cooldownEndByCallSite map[uint32]time.Duration
	sleepingCount         atomic.Int32
}

// delayAtMutex implements tunable.MutexDelayHook. The seed determines which delay points are active. Each delay is
// followed by a much longer cooldown, so rare paths are almost always delayed while hot paths barely slow down.
func (w *World) delayAtMutex(point uint32) {
	const cooldownFactor, minCooldown = 50, 20 * time.Millisecond
	s, d := &w.plan.Settings, &w.mutexDelays
	if random.SplitMix64(w.plan.Seed^uint64(point))%million >= uint64(s.MutexDelayPPM) {
		return
	}
	if !w.mu.TryLock() {
		return // the caller may be the simulator, whose actions must be instantaneous
	}
	var wait time.Duration
	if now := w.Now(); now >= d.cooldownEndByCallSite[point] {
		wait = random.Between(d.rng, 0, s.MutexDelay)
		d.cooldownEndByCallSite[point] = now + random.Between(d.rng, 0, 2*max(cooldownFactor*wait, minCooldown))
	}
	w.mu.Unlock()
	d.sleepingCount.Add(1)
	defer d.sleepingCount.Add(-1)
	time.Sleep(wait) //nolint:forbidigo // runs in virtual time
}

// chargedCPUTime implements tunable.CPUTimeHook. Computation takes no virtual time, so elapsed consists of
// injected delays. One busy delay point sleeps 2% of the time, which is a principal's entire CPU
// budget for watches. That exercises throttling, but like any other overload it must end at healing.
func (w *World) chargedCPUTime(elapsed time.Duration) time.Duration {
	select {
	case <-w.faultsHealedCh:
		return 0
	default:
		return elapsed
	}
}
