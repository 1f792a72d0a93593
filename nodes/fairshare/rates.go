package fairshare

import (
	"maps"
	"sync/atomic"
	"time"

	"lockstep/internal/ratelimit"
)

const (
	// arrivingPerSecond is how many bytes of large requests a principal may send to a node in a second, unless it is an
	// operator. Only changes of permissions are large. The packets of somebody who sends faster would delay those of all others.
	arrivingPerSecond = 1 << 20
	// workShare is the inverse of the CPU fraction that a node spends on large answers for one principal.
	workShare = 20
	// workBurst is the CPU time that an idle principal may use without waiting.
	workBurst = 200 * time.Millisecond
	// smallWork is the CPU time up to which a response is free.
	smallWork = 100 * time.Microsecond
	// MaxChargedWork is the highest single charge, because the process may have been stopped meanwhile.
	// Longer work must be split.
	MaxChargedWork = 100 * time.Millisecond
	// maxEstimate is the highest advance charge for a response. A page of a listing takes less. A search of the history
	// can take much longer, but says nothing about the next reads.
	maxEstimate = 2 * time.Millisecond
)

var (
	// arrivalLimit counts bytes.
	arrivalLimit = ratelimit.Limit{PerSecond: arrivingPerSecond, Burst: arrivingPerSecond}
	// overheadLimit counts bytes of input that belongs to no request. It takes a few per cent of a core.
	overheadLimit = ratelimit.Limit{PerSecond: 2 << 20, Burst: 8 << 20}
	// workLimit counts seconds of CPU time.
	workLimit = ratelimit.Limit{PerSecond: 1.0 / workShare, Burst: workBurst.Seconds()}
)

// pruneThreshold is the number of principals at which the node forgets those without connections or debt.
const pruneThreshold = 1024

// spent holds the token buckets of a principal. They outlive its connections.
type spent struct {
	arrived, overhead, worked ratelimit.TokenBucket
	// done is like worked, without what is only expected.
	done ratelimit.TokenBucket
	// usual is how long the node usually works for a large answer, in nanoseconds. Small ones lower it slowly.
	usual atomic.Int64
}

func (s *spent) overdrawn() bool {
	return s.arrived.Overdrawn() || s.overhead.Overdrawn() || s.done.Overdrawn()
}

// spentBy is called with t.mu held.
func (t *Table) spentBy(principal string) *spent {
	s := t.spent[principal]
	if s == nil {
		if len(t.spent) >= pruneThreshold {
			maps.DeleteFunc(t.spent, func(principal string, s *spent) bool { return t.of[principal] == nil && !s.overdrawn() })
		}
		s = new(spent)
		t.spent[principal] = s
	}
	return s
}

// ChargeBytes returns how long to wait before the node reads n more bytes of a large request.
func (a *Account) ChargeBytes(n int, now time.Time) (wait time.Duration) {
	if a.table.operator(a.principal) {
		return 0
	}
	return a.arrived.Take(arrivalLimit, float64(n), now)
}

// ChargeOverhead returns how long to wait after n bytes of input that belongs to no request.
func (a *Account) ChargeOverhead(n int, now time.Time) (wait time.Duration) {
	return a.overhead.Take(overheadLimit, float64(n), now)
}

// ReserveWork returns how long to wait before the node works on another large answer. It charges an estimate, which SettleWork
// corrects.
func (a *Account) ReserveWork(now time.Time) (wait, counted time.Duration) {
	counted = time.Duration(a.usual.Load())
	return a.worked.Take(workLimit, counted.Seconds(), now), counted
}

// SettleWork replaces the estimate of ReserveWork with the actual time, which is 0 if the node did not answer.
func (a *Account) SettleWork(took, counted time.Duration, now time.Time) {
	if took <= smallWork {
		took = 0
	}
	took = min(took, MaxChargedWork)
	usual := a.usual.Load()
	a.usual.Store(max(int64(min(took, maxEstimate)), usual-usual/8))
	a.worked.Take(workLimit, (took - counted).Seconds(), now)
	a.done.Take(workLimit, took.Seconds(), now)
}

// WorkDebt returns how long to wait before the node begins with a large answer, because earlier ones took more work than was
// expected. Otherwise a principal could ask for thousands at once after many that took none.
func (a *Account) WorkDebt(now time.Time) (wait time.Duration) {
	return a.done.Take(workLimit, 0, now)
}
