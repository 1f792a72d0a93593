package oracle

import (
	"maps"
	"slices"
	"sort"
	"time"

	"lockstep/linearizability/history"
)

// dueDeadlineChecker checks that due deadlines fire and that lock delays are enforced. It uses the
// requested lock delay rather than trusting the value reported by the server.
type dueDeadlineChecker struct {
	*Assessment
	maxFiredPerEntry int
	logTime          time.Duration
	// lockDelayByToken and lockDelayByWaiter hold the requested lock delays.
	lockDelayByToken, lockDelayByWaiter map[uint64]time.Duration
	keyLeases                           keyLeaseIDs
	// activeLockDelays is keyed by path.
	activeLockDelays map[string][]activeLockDelay
	// deadlineQueue is sorted by time, and may contain deadlines that are no longer in activeDeadlines.
	activeDeadlines map[deadlineKey]time.Duration
	deadlineQueue   []pendingDeadline
}

type activeLockDelay struct {
	seq, token uint64
	mode       history.Mode
	expiresAt  time.Duration
}

func newDueDeadlineChecker(log *history.Log, result *Assessment) *dueDeadlineChecker {
	return &dueDeadlineChecker{
		Assessment: result, lockDelayByToken: map[uint64]time.Duration{}, lockDelayByWaiter: map[uint64]time.Duration{},
		keyLeases:        collectKeyLeaseIDs(log),
		activeLockDelays: map[string][]activeLockDelay{}, activeDeadlines: map[deadlineKey]time.Duration{},
	}
}

func (d *dueDeadlineChecker) checkEntry(l history.Line, e history.Entry) {
	d.logTime = max(d.logTime, e.Time)
	if e.NotApplied {
		return
	}
	for i, c := range e.Commands {
		if (c.Kind == history.CommandAcquire || c.Kind == history.CommandAcquireLease) && i < len(e.Results) {
			d.recordRequestedLockDelay(e.Index, c, e.Results[i])
		}
	}
	firedCount := 0
	for i, c := range e.Changes {
		isSameWait := i > 0 && c.Kind == history.ChangeWaitEnded && e.Changes[i-1].Kind == c.Kind && e.Changes[i-1].Waiter == c.Waiter
		if d.applyChange(l, c) && !isSameWait { // a multi-lock wait has a single deadline
			firedCount++
		}
	}
	d.checkDeadlinesFired(l, e, firedCount)
}

// applyRestore discards all wait deadlines and extends each grant's hold limit to the time given in
// minDeadlines.
func (d *dueDeadlineChecker) applyRestore(seq uint64, minDeadlines map[uint64]time.Duration) {
	for _, token := range slices.Sorted(maps.Keys(minDeadlines)) {
		if key, deadline := (deadlineKey{deadlineKindHold, token}), minDeadlines[token]; d.activeDeadlines[key] != 0 &&
			d.activeDeadlines[key] < deadline {
			d.addDeadline(key, deadline, seq)
		}
	}
	maps.DeleteFunc(d.activeDeadlines, func(key deadlineKey, _ time.Duration) bool { return key.kind == deadlineKindWait })
}

func (d *dueDeadlineChecker) recordRequestedLockDelay(index uint64, c history.Command, r history.Result) {
	switch {
	case isLeaseGranted(r), r.Kind == history.ResultGranted && r.Grant.GrantedPosition.Index == index && r.Grant.HoldCount == 1:
		for _, g := range r.Grants() {
			d.lockDelayByToken[g.Token] = c.LockDelay
		}
	case r.Kind == history.ResultLeased, r.Kind == history.ResultQueued && r.Position.Index == index:
		d.lockDelayByWaiter[r.Waiter] = c.LockDelay
	}
}

// applyChange processes one change, and reports whether a deadline has fired.
func (d *dueDeadlineChecker) applyChange(l history.Line, c history.Change) (fired bool) {
	if d.keyLeases[c.Token] != 0 && (c.Kind == history.ChangeGranted || c.Kind == history.ChangeExtended) {
		// A key's new TTL replaces the old one, even if it is shorter or unlimited.
		delete(d.activeDeadlines, deadlineKey{deadlineKindHold, c.Token})
	}
	switch c.Kind { //nolint:exhaustive // in the other changes, ExpiresAt is when a hold limit expires
	case history.ChangeQueued:
		d.addDeadline(deadlineKey{deadlineKindWait, c.Waiter}, c.ExpiresAt, l.Seq)
	case history.ChangeWaitEnded:
		delete(d.activeDeadlines, deadlineKey{deadlineKindWait, c.Waiter})
		return c.Reason == history.EndWaitTimedOut || c.Reason == history.EndAbandoned
	case history.ChangeGranted:
		if c.Waiter != 0 {
			delete(d.activeDeadlines, deadlineKey{deadlineKindWait, c.Waiter})
			d.lockDelayByToken[c.Token] = d.lockDelayByWaiter[c.Waiter]
		}
		d.addDeadline(deadlineKey{deadlineKindHold, c.Token}, c.ExpiresAt, l.Seq)
		d.checkLockDelay(l, c)
	case history.ChangeConverted:
		if c.Waiter != 0 {
			delete(d.activeDeadlines, deadlineKey{deadlineKindWait, c.Waiter})
		}
		d.lockDelayByToken[c.Token] = d.lockDelayByToken[c.PreviousToken]
		delete(d.activeDeadlines, deadlineKey{deadlineKindHold, c.PreviousToken})
		d.addDeadline(deadlineKey{deadlineKindHold, c.Token}, c.ExpiresAt, l.Seq)
		d.checkLockDelay(l, c)
	case history.ChangeGrantEnded:
		delete(d.activeDeadlines, deadlineKey{deadlineKindHold, c.Token})
		d.startLockDelay(l, c)
		return c.Reason == history.EndHoldExpired || c.Reason == history.EndAbandoned
	case history.ChangeDelayStarted:
		d.addDeadline(deadlineKey{deadlineKindLockDelay, c.Token}, c.ExpiresAt, l.Seq)
	case history.ChangeDelayEnded:
		delete(d.activeDeadlines, deadlineKey{deadlineKindLockDelay, c.Token})
		return true
	default:
		d.addDeadline(deadlineKey{deadlineKindHold, c.Token}, c.ExpiresAt, l.Seq)
	}
	return false
}

func (d *dueDeadlineChecker) startLockDelay(l history.Line, c history.Change) {
	delay := d.lockDelayByToken[c.Token]
	if delay > 0 && (c.Reason == history.EndSessionExpired || c.Reason == history.EndHoldExpired || c.Reason == history.EndBroken) {
		d.activeLockDelays[c.Path] = append(d.activeLockDelays[c.Path], activeLockDelay{l.Seq, c.Token, c.Mode, d.logTime + delay})
	}
}

func (d *dueDeadlineChecker) checkLockDelay(l history.Line, c history.Change) {
	d.activeLockDelays[c.Path] = slices.DeleteFunc(d.activeLockDelays[c.Path],
		func(delay activeLockDelay) bool { return delay.expiresAt <= d.logTime })
	for _, delay := range d.activeLockDelays[c.Path] {
		d.countCheck()
		if !history.Compatible(delay.mode, c.Mode) {
			d.reportViolation([]uint64{delay.seq, l.Seq},
				"%s is granted %v with token %d at log time %v, although the lock delay for token %d lasts until %v",
				c.Path, c.Mode, c.Token, d.logTime, delay.token, delay.expiresAt)
		}
	}
}

// checkDeadlinesFired checks that an entry fires all due deadlines, up to the per-entry limit.
func (d *dueDeadlineChecker) checkDeadlinesFired(l history.Line, e history.Entry, firedCount int) {
	for len(d.deadlineQueue) > 0 && d.activeDeadlines[d.deadlineQueue[0].deadlineKey] != d.deadlineQueue[0].at {
		d.deadlineQueue = d.deadlineQueue[1:]
	}
	if len(d.deadlineQueue) == 0 {
		return
	}
	d.countCheck()
	if next := d.deadlineQueue[0]; next.at <= d.logTime && firedCount < d.maxFiredPerEntry {
		d.reportViolation([]uint64{next.seq, l.Seq}, "%v %d was due at log time %v; entry %d at %v fired %d deadlines but skipped this one",
			next.kind, next.tokenOrWaiterID, next.at, e.Index, d.logTime, firedCount)
		d.deadlineQueue = d.deadlineQueue[1:] // report it once
	}
}

func (d *dueDeadlineChecker) addDeadline(key deadlineKey, at time.Duration, seq uint64) {
	if at != 0 {
		d.activeDeadlines[key] = at
		i := sort.Search(len(d.deadlineQueue), func(i int) bool { return d.deadlineQueue[i].at > at })
		d.deadlineQueue = slices.Insert(d.deadlineQueue, i, pendingDeadline{key, at, seq})
	}
}

// deadlineKind describes a deadline in findings.
type deadlineKind string

const (
	deadlineKindWait      deadlineKind = "the timeout for waiter"
	deadlineKindHold      deadlineKind = "the hold for token"
	deadlineKindLockDelay deadlineKind = "the lock delay for token"
)

type deadlineKey struct {
	kind            deadlineKind
	tokenOrWaiterID uint64
}

type pendingDeadline struct {
	deadlineKey
	at  time.Duration
	seq uint64
}
