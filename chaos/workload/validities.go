package workload

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lockstep/client"
	"lockstep/client/validity"
	"lockstep/linearizability/history"
)

const (
	// A grant is checked at these two offsets before its validity expires, on the local clock.
	sharp   = time.Millisecond
	sharper = 10 * time.Microsecond
	// An invalid grant is polled every lostPoll until lostTimeout, and every seldomPoll after that.
	lostPoll    = 20 * time.Millisecond
	lostTimeout = 2 * time.Second
	seldomPoll  = 500 * time.Millisecond
	// A check that takes longer than stoppedFor is retried, because the process was paused or busy.
	stoppedFor = time.Millisecond
	// maxTries is the maximum number of attempts for one validity check.
	maxTries = 50
)

// heldLock tracks a current or past acquisition.
type heldLock struct {
	grant  *client.Grant
	worker string
	// timed is true if the server expires the grant automatically.
	timed bool
	// late is plan.Acquire.UseAfterRelease.
	late bool
	// unwatch stops monitoring the grant's context. It is called before the grant is released.
	unwatch func() bool
	// acts counts the writes to the resources of the lock's descendants.
	acts atomic.Int64

	// The fields below are guarded by validities.mu.

	// due is the time of the next check. lostAt is when the grant was first found to be invalid.
	due, lostAt time.Time
	// context is the grant's first context, or nil. until is its expected cancellation time, and overdue
	// counts the later checks that found it still active.
	context context.Context
	until   time.Time
	overdue int
	// told is set once the loss of validity is recorded. left is set once checking stops.
	told, left bool
	// token and mode come from the last response; conversions change them.
	token client.Token
	mode  client.Mode
}

// validities records which grants this process considers valid. It checks a grant on acquisition, on
// each write, just before expiry, repeatedly after expiry, and whenever the process resumes.
type validities struct {
	p    *process
	poke chan struct{}

	mu sync.Mutex
	// followed holds the acquisitions that are checked, oldest first.
	followed []*heldLock
}

func newValidities(p *process) *validities { return &validities{p: p, poke: make(chan struct{}, 1)} }

// follow starts tracking a grant. It checks the grant's validity and schedules the next check.
func (b *validities) follow(g *client.Grant, worker string, timed bool) *heldLock {
	h := &heldLock{grant: g, worker: worker, timed: timed, unwatch: func() bool { return false }}
	if b.ask(h) {
		b.watch(h)
	}
	return h
}

// watch records the cancellation of the grant's context.
func (b *validities) watch(h *heldLock) {
	held := h.grant.Context()
	if held.Err() != nil {
		return // canceled since the last check; the next check records it
	}
	b.mu.Lock()
	h.context = held
	b.mu.Unlock()
	h.unwatch = context.AfterFunc(held, func() {
		_, st, _ := b.sample(h.grant)
		said := b.validityRecord(h, st)
		said.Ended = true
		b.p.record.Record(said)
	})
}

// askSoon schedules a validity check to run while a release or conversion is in flight.
func (b *validities) askSoon(h *heldLock) {
	now := b.p.mono.Now()
	b.mu.Lock()
	defer b.mu.Unlock()
	h.due = now.Add(sharper)
	b.scheduleLocked(h)
}

// checkContext records a grant as valid if its context is still active three checks after expiry, because
// applications may rely on the context alone. It skips real processes, whose timers can be arbitrarily late.
func (b *validities) checkContext(h *heldLock) {
	const checks = 3
	now := b.p.mono.Now()
	b.mu.Lock()
	held := h.context
	if held != nil && held.Err() == nil && !now.Before(h.until) {
		h.overdue++
	}
	outlived := h.overdue == checks && held.Err() == nil && b.p.backdating == nil
	b.mu.Unlock()
	if outlived && h.grant.Context() == held { // after a release, the context belongs to the owner's other acquisitions
		said := b.validityRecord(h, h.grant.State())
		said.Held = true
		b.p.record.Record(said)
	}
}

// leave checks a grant's validity one last time and stops tracking it.
func (b *validities) leave(h *heldLock) {
	b.ask(h)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.forgetLocked(h)
}

func (b *validities) forgetLocked(h *heldLock) {
	h.left = true
	b.followed = slices.DeleteFunc(b.followed, func(one *heldLock) bool { return one == h })
}

// ask checks whether the grant is held, records the response, and schedules the next check.
func (b *validities) ask(h *heldLock) bool {
	asked := b.moment()
	at, st, left := b.sample(h.grant)
	if !b.known(h, st) {
		// The grant may have been converted during the check, so take a new sample and timestamp.
		asked = b.moment()
		at, st, left = b.sample(h.grant)
	}
	now := at.Mono
	b.mu.Lock()
	defer b.mu.Unlock()
	b.noteLocked(h, asked, at.Boot, st, left)
	if left > 0 {
		h.until, h.overdue = now.Add(left), 0
	}
	switch {
	case left > sharp:
		h.due, h.lostAt = now.Add(left-sharp), time.Time{}
	case left > sharper:
		h.due, h.lostAt = now.Add(left-sharper), time.Time{}
	case left > 0:
		h.due, h.lostAt = now.Add(left), time.Time{}
	default:
		b.lostLocked(h, now)
	}
	b.scheduleLocked(h)
	return left > 0
}

// lostLocked schedules the next check of a grant that is not valid.
func (b *validities) lostLocked(h *heldLock, now time.Time) {
	if h.lostAt.IsZero() {
		h.lostAt = now
	}
	h.due = now.Add(lostPoll)
	if now.Sub(h.lostAt) > lostTimeout {
		h.due = now.Add(seldomPoll)
	}
}

func (b *validities) scheduleLocked(h *heldLock) {
	if h.left {
		return
	}
	if !slices.Contains(b.followed, h) {
		b.followed = append(b.followed, h)
	}
	if slices.MinFunc(b.followed, byDue) == h {
		select {
		case b.poke <- struct{}{}:
		default:
		}
	}
}

// stateReporter is a grant or a lease.
type stateReporter interface{ State() client.GrantState }

// sample returns the grant's remaining validity. It reads now.Boot before querying the client and
// now.Mono afterward. No fault can pause the process after the last clock read, so the result is
// accurate if the caller records it immediately.
func (b *validities) sample(g stateReporter) (now validity.Reading, st client.GrantState, left time.Duration) {
	clocks := b.p.deps.Clocks
	for range maxTries {
		now.Boot = clocks.Boot()
		before := clocks.Mono.Now()
		st = g.State()
		now.Mono = clocks.Mono.Now()
		stopped := now.Mono.Sub(before) > stoppedFor || clocks.Boot()-now.Boot > stoppedFor
		if st.HeldUntil.IsZero() {
			return now, st, 0
		}
		left = st.HeldUntil.Sub(now.Mono)
		if !stopped {
			return now, st, max(left, 0)
		}
	}
	return now, st, 0 // too busy to get a reliable sample
}

// known reports whether a grant is unchanged since the last check.
func (b *validities) known(h *heldLock, st client.GrantState) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	same := h.token == st.Token && h.mode == st.Mode
	h.token, h.mode = st.Token, st.Mode
	return same
}

// moment returns the true time for backdating a check, or 0 if backdating is off.
func (b *validities) moment() time.Duration {
	if b.p.backdating == nil {
		return 0
	}
	return b.p.backdating.Moment()
}

// noteLocked records the result of a validity check. If consecutive checks find the grant invalid,
// only the first is recorded.
func (b *validities) noteLocked(h *heldLock, asked, boot time.Duration, st client.GrantState, left time.Duration) {
	if left <= 0 && (h.told || !st.HeldUntil.IsZero()) {
		return // already recorded, or the sample is unreliable
	}
	h.told = left <= 0
	said := b.validityRecord(h, st)
	said.Held, said.ValidFor = left > 0, left
	said.BootTime = boot
	if b.p.backdating != nil && left > 0 && st.Token == h.token && st.Mode == h.mode {
		b.p.backdating.RecordAt(asked, said)
		return
	}
	b.p.record.Record(said)
}

// validityRecord builds the history record for a check, with the result left blank.
func (b *validities) validityRecord(h *heldLock, st client.GrantState) history.ValidityCheck {
	g := h.grant
	return history.ValidityCheck{
		Client: b.p.cfg.Client, Worker: h.worker, Session: uint64(g.Session().ID()),
		Owner: uint64(g.Owner()), Path: g.Path(), Mode: history.Mode(st.Mode), Token: uint64(st.Token),
	}
}

// pollAll checks every acquisition.
func (b *validities) pollAll() {
	for _, h := range b.all() {
		b.ask(h)
	}
}

// all returns the tracked grants, oldest first.
func (b *validities) all() []*heldLock {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.followed)
}

// run performs the scheduled checks until ctx is done.
func (b *validities) run(ctx context.Context) {
	for {
		wait := seldomPoll
		if next, due := b.next(); next != nil {
			wait = due.Sub(b.p.mono.Now())
			if wait <= 0 {
				b.again(next)
				continue
			}
		}
		timer := b.p.mono.NewTimer(wait)
		select {
		case <-timer.Chan():
		case <-b.poke:
		case <-ctx.Done():
			timer.Stop()
			return
		}
		timer.Stop()
	}
}

// next returns the acquisition with the earliest check, or nil.
func (b *validities) next() (*heldLock, time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.followed) == 0 {
		return nil, time.Time{}
	}
	h := slices.MinFunc(b.followed, byDue)
	return h, h.due
}

func byDue(a, b *heldLock) int { return a.due.Compare(b.due) }

// again runs a scheduled check, and stops tracking the grant if it is permanently lost.
func (b *validities) again(h *heldLock) {
	if b.ask(h) {
		return
	}
	b.checkContext(h)
	b.mu.Lock()
	defer b.mu.Unlock()
	old := h.due.Sub(h.lostAt) > lostTimeout
	if h.grant.Session().Context().Err() != nil || h.timed && old {
		b.forgetLocked(h)
	}
}
