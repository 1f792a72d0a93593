package serve

import (
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/nodes/fairshare"
)

const (
	// maxTimeSlice is how long a search can hold a large-reply slot before yielding to other principals.
	maxTimeSlice          = 25 * time.Millisecond
	workUnitsPerClockRead = 1024
)

// cpuTimeSlice tracks how long a request has held a slot in Server.largeReplySem. Long work is split into time
// slices, so that the principal is charged in full and other principals wait for at most one slice.
type cpuTimeSlice struct {
	largeReplySem *fairshare.FairSemaphore
	clock         clockwork.Clock
	principal     string
	// account is nil for an operator, who is not charged.
	account *fairshare.Account
	// startedAt is the start of the current slice, and prepaidCPUTime is the amount charged for it in
	// advance.
	startedAt      time.Time
	prepaidCPUTime time.Duration
	workUnitCount  int
}

// recordWorkAndMaybeYield records a unit of work and yields the slot if the time slice is used up. It does not pause to
// enforce the principal's CPU limit, because the request keeps a state snapshot in memory. Later
// requests are delayed instead.
func (t *cpuTimeSlice) recordWorkAndMaybeYield() {
	t.workUnitCount++
	if t.workUnitCount%workUnitsPerClockRead == 0 && t.clock.Since(t.startedAt) >= maxTimeSlice {
		t.chargeCPUTime()
		t.largeReplySem.Yield(t.principal)
		t.startedAt, t.prepaidCPUTime = t.clock.Now(), 0
	}
}

func (t *cpuTimeSlice) chargeAndRelease() {
	t.chargeCPUTime()
	t.largeReplySem.Release()
}

func (t *cpuTimeSlice) chargeCPUTime() {
	if t.account != nil {
		now := t.clock.Now()
		t.account.SettleCPUTime(now.Sub(t.startedAt), t.prepaidCPUTime, now)
	}
}
