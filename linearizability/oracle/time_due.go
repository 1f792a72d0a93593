package oracle

import (
	"maps"
	"slices"
	"sort"
	"time"

	"lockstep/linearizability/history"
)

// delays tracks lock delays and deadlines. It uses the requested lock delay rather than trusting the
// value reported by the server.
type delays struct {
	*Assessment
	limit int
	now   time.Duration
	// byToken and byWaiter hold the requested lock delays.
	byToken, byWaiter map[uint64]time.Duration
	keys              keyLeases
	// closed holds ended grants with a lock delay, by path.
	closed map[string][]deadGrant
	// current contains the active deadlines. pending is sorted by time and may also contain obsolete ones.
	current map[deadlineName]time.Duration
	pending []pendingDeadline
}

// deadGrant is a former grant whose lock delay is still in effect.
type deadGrant struct {
	seq, token uint64
	mode       history.Mode
	until      time.Duration
}

func newDelays(log *history.Log, v *Assessment) *delays {
	return &delays{
		Assessment: v, byToken: map[uint64]time.Duration{}, byWaiter: map[uint64]time.Duration{}, keys: keysOf(log),
		closed: map[string][]deadGrant{}, current: map[deadlineName]time.Duration{},
	}
}

func (d *delays) entry(l history.Line, e history.Entry) {
	d.now = max(d.now, e.Time)
	if e.NotApplied {
		return
	}
	for i, c := range e.Commands {
		if (c.Kind == history.CommandAcquire || c.Kind == history.CommandAcquireLease) && i < len(e.Results) {
			d.asked(e.Index, c, e.Results[i])
		}
	}
	fired := 0
	for i, c := range e.Changes {
		sameWait := i > 0 && c.Kind == history.ChangeWaitEnded && e.Changes[i-1].Kind == c.Kind && e.Changes[i-1].Waiter == c.Waiter
		if d.change(l, c) && !sameWait { // a multi-lock wait has a single deadline
			fired++
		}
	}
	d.checkDeadlinesFired(l, e, fired)
}

// epoch handles a restore. It discards all wait deadlines and extends each grant's hold limit to the
// time given in kept.
func (d *delays) epoch(seq uint64, kept map[uint64]time.Duration) {
	for _, token := range slices.Sorted(maps.Keys(kept)) {
		if name, until := (deadlineName{holds, token}), kept[token]; d.current[name] != 0 && d.current[name] < until {
			d.expect(name, until, seq)
		}
	}
	maps.DeleteFunc(d.current, func(name deadlineName, _ time.Duration) bool { return name.what == waits })
}

// asked records the lock delay of a request that was just granted or queued.
func (d *delays) asked(index uint64, c history.Command, r history.Result) {
	switch {
	case hasGrants(r), r.Kind == history.ResultGranted && r.Grant.GrantedPosition.Index == index && r.Grant.HoldCount == 1:
		for _, g := range r.Grants() {
			d.byToken[g.Token] = c.LockDelay
		}
	case r.Kind == history.ResultLeased, r.Kind == history.ResultQueued && r.Position.Index == index:
		d.byWaiter[r.Waiter] = c.LockDelay
	}
}

// change processes one change, and reports whether a deadline has fired.
func (d *delays) change(l history.Line, c history.Change) (fired bool) {
	if d.keys[c.Token] != 0 && (c.Kind == history.ChangeGranted || c.Kind == history.ChangeExtended) {
		// A key's new TTL replaces the old one, even if it is shorter or unlimited.
		delete(d.current, deadlineName{holds, c.Token})
	}
	switch c.Kind { //nolint:exhaustive // in the other changes, Until is when a hold limit expires
	case history.ChangeQueued:
		d.expect(deadlineName{waits, c.Waiter}, c.ExpiresAt, l.Seq)
	case history.ChangeWaitEnded:
		delete(d.current, deadlineName{waits, c.Waiter})
		return c.Reason == history.EndWaitTimedOut || c.Reason == history.EndAbandoned
	case history.ChangeGranted:
		if c.Waiter != 0 {
			delete(d.current, deadlineName{waits, c.Waiter})
			d.byToken[c.Token] = d.byWaiter[c.Waiter]
		}
		d.expect(deadlineName{holds, c.Token}, c.ExpiresAt, l.Seq)
		d.checkLockDelay(l, c)
	case history.ChangeConverted:
		if c.Waiter != 0 {
			delete(d.current, deadlineName{waits, c.Waiter})
		}
		d.byToken[c.Token] = d.byToken[c.PreviousToken]
		delete(d.current, deadlineName{holds, c.PreviousToken})
		d.expect(deadlineName{holds, c.Token}, c.ExpiresAt, l.Seq)
		d.checkLockDelay(l, c)
	case history.ChangeGrantEnded:
		delete(d.current, deadlineName{holds, c.Token})
		d.ended(l, c)
		return c.Reason == history.EndHoldExpired || c.Reason == history.EndAbandoned
	case history.ChangeDelayStarted:
		d.expect(deadlineName{closings, c.Token}, c.ExpiresAt, l.Seq)
	case history.ChangeDelayEnded:
		delete(d.current, deadlineName{closings, c.Token})
		return true
	default:
		d.expect(deadlineName{holds, c.Token}, c.ExpiresAt, l.Seq)
	}
	return false
}

// ended records the expected lock delay when a grant expires or is force-released.
func (d *delays) ended(l history.Line, c history.Change) {
	delay := d.byToken[c.Token]
	if delay > 0 && (c.Reason == history.EndSessionExpired || c.Reason == history.EndHoldExpired || c.Reason == history.EndBroken) {
		d.closed[c.Path] = append(d.closed[c.Path], deadGrant{l.Seq, c.Token, c.Mode, d.now + delay})
	}
}

// checkLockDelay checks that no lock is granted during its lock delay.
func (d *delays) checkLockDelay(l history.Line, c history.Change) {
	d.closed[c.Path] = slices.DeleteFunc(d.closed[c.Path], func(g deadGrant) bool { return g.until <= d.now })
	for _, g := range d.closed[c.Path] {
		d.checked()
		if !history.Compatible(g.mode, c.Mode) {
			d.broke([]uint64{g.seq, l.Seq}, "%s is granted %v with token %d at log time %v, although the lock delay for token %d lasts until %v",
				c.Path, c.Mode, c.Token, d.now, g.token, g.until)
		}
	}
}

// checkDeadlinesFired checks that an entry fires all due deadlines, up to the per-entry limit.
func (d *delays) checkDeadlinesFired(l history.Line, e history.Entry, fired int) {
	for len(d.pending) > 0 && d.current[d.pending[0].deadlineName] != d.pending[0].at {
		d.pending = d.pending[1:]
	}
	if len(d.pending) == 0 {
		return
	}
	d.checked()
	if next := d.pending[0]; next.at <= d.now && fired < d.limit {
		d.broke([]uint64{next.seq, l.Seq}, "%v %d was due at log time %v; entry %d at %v fired %d deadlines but skipped this one",
			next.what, next.id, next.at, e.Index, d.now, fired)
		d.pending = d.pending[1:] // report it once
	}
}

func (d *delays) expect(name deadlineName, at time.Duration, seq uint64) {
	if at != 0 {
		d.current[name] = at
		i := sort.Search(len(d.pending), func(i int) bool { return d.pending[i].at > at })
		d.pending = slices.Insert(d.pending, i, pendingDeadline{name, at, seq})
	}
}

// deadlineKind describes a deadline in findings.
type deadlineKind string

const (
	waits    deadlineKind = "the timeout for waiter"
	holds    deadlineKind = "the hold for token"
	closings deadlineKind = "the lock delay for token"
)

type deadlineName struct {
	what deadlineKind
	id   uint64
}

type pendingDeadline struct {
	deadlineName
	at  time.Duration
	seq uint64
}
