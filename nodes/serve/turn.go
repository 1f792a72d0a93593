package serve

import (
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/nodes/fairshare"
)

const (
	// maxTurn is how long a search keeps its slot for large replies before other principals may use it.
	maxTurn = 25 * time.Millisecond
	// stepsPerLook is the number of steps after which a turn looks at the clock.
	stepsPerLook = 1024
)

// turn is the use of a slot for large replies. Long work is charged and interrupted piece by piece, so its principal pays for all
// of it, and others wait for one piece only.
type turn struct {
	slots     *fairshare.FairSemaphore
	clock     clockwork.Clock
	principal string
	// account is nil for an operator, who is not charged.
	account *fairshare.Account
	// began is the start of the current piece, and counted what was charged for it in advance.
	began   time.Time
	counted time.Duration
	steps   int
}

// step notes a small piece of work, and may wait while others use the slot. It does not wait for the principal's share, because the
// request holds on to a view meanwhile. The principal's next requests wait instead.
func (t *turn) step() {
	t.steps++
	if t.steps%stepsPerLook == 0 && t.clock.Since(t.began) >= maxTurn {
		t.charge()
		t.slots.Yield(t.principal)
		t.began, t.counted = t.clock.Now(), 0
	}
}

// end charges the current piece, and releases the slot.
func (t *turn) end() {
	t.charge()
	t.slots.Release()
}

func (t *turn) charge() {
	if t.account != nil {
		now := t.clock.Now()
		t.account.SettleWork(now.Sub(t.began), t.counted, now)
	}
}
