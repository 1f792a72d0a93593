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
	coarsePreExpiryOffset = time.Millisecond
	finePreExpiryOffset   = 10 * time.Microsecond
	// An invalid grant is polled every fastPollInterval for fastPollDuration, and every
	// slowPollInterval after that.
	fastPollInterval = 20 * time.Millisecond
	fastPollDuration = 2 * time.Second
	slowPollInterval = 500 * time.Millisecond
	// A check that takes longer than maxValidityCheckDuration is retried, because the process was paused or busy.
	maxValidityCheckDuration = time.Millisecond
	maxValidityCheckAttempts = 50
)

type trackedGrant struct {
	grant      *client.Grant
	workerName string
	// willExpire is true if the server expires the grant automatically.
	willExpire      bool
	useAfterRelease bool
	// stopContextWatch stops monitoring the grant's context. It is called before the grant is released.
	stopContextWatch     func() bool
	descendantWriteCount atomic.Int64

	// The fields below are guarded by validityTracker.mu.

	// invalidatedAt is when the grant was first found to be invalid.
	nextValidityCheckAt, invalidatedAt time.Time
	// firstGrantCtx is the grant's first context, or nil. validUntil is its expected cancellation time, and
	// checksPastExpiry counts the later checks that found it still active.
	firstGrantCtx             context.Context
	validUntil                time.Time
	checksPastExpiry          int
	lossRecorded, isUntracked bool
	// lastToken and lastMode come from the last response; conversions change them.
	lastToken client.Token
	lastMode  client.Mode
}

// validityTracker records which grants this process considers valid. It checks a grant on acquisition, on
// each write, just before expiry, repeatedly after expiry, and whenever the process resumes.
type validityTracker struct {
	process *clientProcess
	wakeCh  chan struct{}

	mu sync.Mutex
	// trackedGrants holds the acquisitions that are checked, oldest first.
	trackedGrants []*trackedGrant
}

func newValidityTracker(p *clientProcess) *validityTracker {
	return &validityTracker{process: p, wakeCh: make(chan struct{}, 1)}
}

// track starts tracking a grant. It checks the grant's validity and schedules the next check.
func (t *validityTracker) track(g *client.Grant, worker string, timed bool) *trackedGrant {
	tracked := &trackedGrant{grant: g, workerName: worker, willExpire: timed, stopContextWatch: func() bool { return false }}
	if t.checkValidity(tracked) {
		t.watchGrantContext(tracked)
	}
	return tracked
}

// watchGrantContext records the cancellation of the grant's context.
func (t *validityTracker) watchGrantContext(tracked *trackedGrant) {
	grantCtx := tracked.grant.Context()
	if grantCtx.Err() != nil {
		return // canceled since the last check; the next check records it
	}
	t.mu.Lock()
	tracked.firstGrantCtx = grantCtx
	t.mu.Unlock()
	tracked.stopContextWatch = context.AfterFunc(grantCtx, func() {
		_, state, _ := t.sampleValidity(tracked.grant)
		check := t.newValidityCheckEvent(tracked, state)
		check.Ended = true
		t.process.recorder.Record(check)
	})
}

// scheduleCheckSoon schedules a validity check to run while a release or conversion is in flight.
func (t *validityTracker) scheduleCheckSoon(tracked *trackedGrant) {
	now := t.process.monoClock.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	tracked.nextValidityCheckAt = now.Add(finePreExpiryOffset)
	t.scheduleCheckLocked(tracked)
}

// recordContextAlivePastExpiry records a grant as valid if its context is still active three checks after expiry, because
// applications may rely on the context alone. It skips real processes, whose timers can be arbitrarily late.
func (t *validityTracker) recordContextAlivePastExpiry(tracked *trackedGrant) {
	const maxOverdue = 3
	now := t.process.monoClock.Now()
	t.mu.Lock()
	grantCtx := tracked.firstGrantCtx
	if grantCtx != nil && grantCtx.Err() == nil && !now.Before(tracked.validUntil) {
		tracked.checksPastExpiry++
	}
	outlived := tracked.checksPastExpiry == maxOverdue && grantCtx.Err() == nil && t.process.backdatingRecorder == nil
	t.mu.Unlock()
	if outlived && tracked.grant.Context() == grantCtx { // after a release, the context belongs to the owner's other acquisitions
		check := t.newValidityCheckEvent(tracked, tracked.grant.State())
		check.Held = true
		t.process.recorder.Record(check)
	}
}

// checkAndUntrack checks a grant's validity one last time and stops tracking it.
func (t *validityTracker) checkAndUntrack(tracked *trackedGrant) {
	t.checkValidity(tracked)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.untrackLocked(tracked)
}

func (t *validityTracker) untrackLocked(tracked *trackedGrant) {
	tracked.isUntracked = true
	t.trackedGrants = slices.DeleteFunc(t.trackedGrants, func(other *trackedGrant) bool { return other == tracked })
}

// checkValidity reports whether the grant is held, records the result, and schedules the next check.
func (t *validityTracker) checkValidity(tracked *trackedGrant) bool {
	checkedAt := t.backdateTimestamp()
	reading, state, remaining := t.sampleValidity(tracked.grant)
	if !t.refreshTokenAndMode(tracked, state) {
		// The grant may have been converted during the check, so take a new sample and timestamp.
		checkedAt = t.backdateTimestamp()
		reading, state, remaining = t.sampleValidity(tracked.grant)
	}
	now := reading.Mono
	t.mu.Lock()
	defer t.mu.Unlock()
	t.recordCheckLocked(tracked, checkedAt, reading.Boot, state, remaining)
	if remaining > 0 {
		tracked.validUntil, tracked.checksPastExpiry = now.Add(remaining), 0
	}
	switch {
	case remaining > coarsePreExpiryOffset:
		tracked.nextValidityCheckAt, tracked.invalidatedAt = now.Add(remaining-coarsePreExpiryOffset), time.Time{}
	case remaining > finePreExpiryOffset:
		tracked.nextValidityCheckAt, tracked.invalidatedAt = now.Add(remaining-finePreExpiryOffset), time.Time{}
	case remaining > 0:
		tracked.nextValidityCheckAt, tracked.invalidatedAt = now.Add(remaining), time.Time{}
	default:
		t.markInvalidLocked(tracked, now)
	}
	t.scheduleCheckLocked(tracked)
	return remaining > 0
}

// markInvalidLocked schedules the next check of a grant that is not valid.
func (t *validityTracker) markInvalidLocked(tracked *trackedGrant, now time.Time) {
	if tracked.invalidatedAt.IsZero() {
		tracked.invalidatedAt = now
	}
	tracked.nextValidityCheckAt = now.Add(fastPollInterval)
	if now.Sub(tracked.invalidatedAt) > fastPollDuration {
		tracked.nextValidityCheckAt = now.Add(slowPollInterval)
	}
}

func (t *validityTracker) scheduleCheckLocked(tracked *trackedGrant) {
	if tracked.isUntracked {
		return
	}
	if !slices.Contains(t.trackedGrants, tracked) {
		t.trackedGrants = append(t.trackedGrants, tracked)
	}
	if slices.MinFunc(t.trackedGrants, compareByNextCheckTime) == tracked {
		select {
		case t.wakeCh <- struct{}{}:
		default:
		}
	}
}

// grantStateReporter is a grant or a lease.
type grantStateReporter interface{ State() client.GrantState }

// sampleValidity returns the grant's remaining validity. It reads now.Boot before querying the client and
// now.Mono afterward. No fault can pause the process after the last clock read, so the result is
// accurate if the caller records it immediately.
func (t *validityTracker) sampleValidity(g grantStateReporter) (now validity.ClockReading,
	state client.GrantState, remaining time.Duration,
) {
	clocks := t.process.deps.Clocks
	for range maxValidityCheckAttempts {
		now.Boot = clocks.Boot()
		before := clocks.Mono.Now()
		state = g.State()
		now.Mono = clocks.Mono.Now()
		wasPaused := now.Mono.Sub(before) > maxValidityCheckDuration || clocks.Boot()-now.Boot > maxValidityCheckDuration
		if state.HeldUntil.IsZero() {
			return now, state, 0
		}
		remaining = state.HeldUntil.Sub(now.Mono)
		if !wasPaused {
			return now, state, max(remaining, 0)
		}
	}
	return now, state, 0 // too busy to get a reliable sample
}

// refreshTokenAndMode stores the grant's token and mode, and reports whether they are unchanged since
// the last check.
func (t *validityTracker) refreshTokenAndMode(tracked *trackedGrant, state client.GrantState) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	unchanged := tracked.lastToken == state.Token && tracked.lastMode == state.Mode
	tracked.lastToken, tracked.lastMode = state.Token, state.Mode
	return unchanged
}

// backdateTimestamp returns the true time for backdating a check, or 0 if backdating is off.
func (t *validityTracker) backdateTimestamp() time.Duration {
	if t.process.backdatingRecorder == nil {
		return 0
	}
	return t.process.backdatingRecorder.Timestamp()
}

// recordCheckLocked records the result of a validity check. If consecutive checks find the grant invalid,
// only the first is recorded.
func (t *validityTracker) recordCheckLocked(
	tracked *trackedGrant, checkedAt, boot time.Duration, state client.GrantState, remaining time.Duration,
) {
	if remaining <= 0 && (tracked.lossRecorded || !state.HeldUntil.IsZero()) {
		return // already recorded, or the sample is unreliable
	}
	tracked.lossRecorded = remaining <= 0
	check := t.newValidityCheckEvent(tracked, state)
	check.Held, check.ValidFor = remaining > 0, remaining
	check.BootTime = boot
	if t.process.backdatingRecorder != nil && remaining > 0 && state.Token == tracked.lastToken && state.Mode == tracked.lastMode {
		t.process.backdatingRecorder.RecordAt(checkedAt, check)
		return
	}
	t.process.recorder.Record(check)
}

// newValidityCheckEvent builds the history record for a check, with the result left blank.
func (t *validityTracker) newValidityCheckEvent(tracked *trackedGrant, state client.GrantState) history.ValidityCheck {
	g := tracked.grant
	return history.ValidityCheck{
		Client: t.process.cfg.ClientName, Worker: tracked.workerName, Session: uint64(g.Session().ID()),
		Owner: uint64(g.Owner()), Path: g.Path(), Mode: history.Mode(state.Mode), Token: uint64(state.Token),
	}
}

func (t *validityTracker) checkAllGrants() {
	for _, tracked := range t.listGrants() {
		t.checkValidity(tracked)
	}
}

// listGrants returns the tracked grants, oldest first.
func (t *validityTracker) listGrants() []*trackedGrant {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.trackedGrants)
}

func (t *validityTracker) runScheduledChecks(ctx context.Context) {
	for {
		wait := slowPollInterval
		if next, due := t.nextGrantToCheck(); next != nil {
			wait = due.Sub(t.process.monoClock.Now())
			if wait <= 0 {
				t.runDueCheck(next)
				continue
			}
		}
		timer := t.process.monoClock.NewTimer(wait)
		select {
		case <-timer.Chan():
		case <-t.wakeCh:
		case <-ctx.Done():
			timer.Stop()
			return
		}
		timer.Stop()
	}
}

// nextGrantToCheck returns the acquisition with the earliest check, or nil.
func (t *validityTracker) nextGrantToCheck() (*trackedGrant, time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.trackedGrants) == 0 {
		return nil, time.Time{}
	}
	tracked := slices.MinFunc(t.trackedGrants, compareByNextCheckTime)
	return tracked, tracked.nextValidityCheckAt
}

func compareByNextCheckTime(a, b *trackedGrant) int {
	return a.nextValidityCheckAt.Compare(b.nextValidityCheckAt)
}

// runDueCheck runs a scheduled check, and stops tracking the grant if it is permanently lost.
func (t *validityTracker) runDueCheck(tracked *trackedGrant) {
	if t.checkValidity(tracked) {
		return
	}
	t.recordContextAlivePastExpiry(tracked)
	t.mu.Lock()
	defer t.mu.Unlock()
	lostLongAgo := tracked.nextValidityCheckAt.Sub(tracked.invalidatedAt) > fastPollDuration
	if tracked.grant.Session().Context().Err() != nil || tracked.willExpire && lostLongAgo {
		t.untrackLocked(tracked)
	}
}
