package engine

import (
	"time"

	"lockstep/api/lockpath"
	"lockstep/engine/authz"
	"lockstep/engine/cow"
	"lockstep/engine/mode"
	"lockstep/engine/queue"
)

const (
	// MaxBlockersListed is the maximum number of blockers that Explain reports per request.
	MaxBlockersListed = 8
	// maxLocksScannedForDelays limits how many descendant locks are searched for lock delays.
	maxLocksScannedForDelays = 1000
)

// ExplainedWaiter describes a waiting request and what is blocking it.
type ExplainedWaiter struct {
	Waiter   Waiter
	Blockers []Blocker
	// HasMoreBlockers is set if there are more blockers than are listed in Blockers.
	HasMoreBlockers bool
	// HasHiddenBlockers is set if FilteredView omitted blockers that the caller cannot read.
	HasHiddenBlockers bool
	// LockIsMoving is set if the request cannot be granted because one of its locks is moving to another cluster.
	LockIsMoving bool
}

// Blocker describes something that blocks a request on the lock at Path. Exactly one of Holder,
// LockDelay and WaiterAhead is set. Mode is the mode in which the request is queued there, or 0 if Path is a
// descendant of the requested lock.
type Blocker struct {
	Path   string
	Mode   Mode
	Holder *Grant
	// WaitsFor is the path that the holder is itself waiting for, if any. NestedSessionWaits is set if that wait
	// comes from a nested session.
	WaitsFor           string
	NestedSessionWaits bool
	LockDelay          *LockDelay
	// WaiterAhead is the first conflicting request that is earlier in the queue.
	WaiterAhead *Waiter
}

// Explain returns up to limit waiters for a lock, in queue order, along with their blockers.
func (st *state) Explain(path string, limit int) []ExplainedWaiter {
	lr := lockReader{state: *st, searchStepsLeft: SearchStepsPerEntry}
	return lr.explainWaiters(path, limit)
}

func (lr *lockReader) explainWaiters(path string, limit int) (all []ExplainedWaiter) {
	l, found := cow.Get(&lr.locks, path)
	if !found || l.queue == nil {
		return nil
	}
	ahead := 0
	for _, w := range queue.All(&l.queue.waiters) {
		if len(all) == limit || !lr.spendSearchStep() {
			break
		}
		if w.lockRequestFor(path) != nil {
			all = append(all, lr.explainWaiter(w, path, ahead))
		}
		ahead++
	}
	return all
}

func (lr *lockReader) explainWaiter(queued *waiter, path string, ahead int) ExplainedWaiter {
	x := ExplainedWaiter{Waiter: queued.info(path, ahead), LockIsMoving: queued.parkedByDrain || lr.mustParkForDrain(queued)}
	report := func(o Blocker) bool {
		x.HasMoreBlockers = len(x.Blockers) == MaxBlockersListed
		if !x.HasMoreBlockers {
			x.Blockers = append(x.Blockers, o)
		}
		return !x.HasMoreBlockers
	}
	s, _ := cow.Get(&lr.sessions, queued.session)
	w := lr.copyWaiterForRead(queued)
	for _, p := range w.queueSlots {
		l, _ := cow.Get(&lr.locks, p.path)
		expired := l.expiredOwnGrant(s, w)
		if expired != nil && !report(lr.describeHolder(blocker{lock: l, grant: expired}, p.mode)) {
			return x
		}
		if w.overlappingOwnGrants > 0 {
			if _, own := lr.splitModesByOwner(l, s, w.owner); coversMode(own, p.mode) {
				continue
			}
		}
		reportHolder := func(o blocker) bool {
			if o.grant == expired {
				return true // already listed
			}
			want := w.lockRequestFor(p.path)
			// not a blocker if enough permits are free
			return o.isPermitHolder && l.usedPermits+want.Permits <= want.TotalPermits || report(lr.describeHolder(o, p.mode))
		}
		if !lr.yieldBlockingHolders(l, w, p.mode, reportHolder) {
			return x
		}
		if first := firstWaiterAhead(l, w, lr.blockingModesAhead(l, s, w, p.mode)); first != nil {
			info := first.info(l.path, queue.CountAhead(&l.queue.waiters, first.queueKey))
			if !report(Blocker{Path: p.path, Mode: p.mode, WaiterAhead: &info}) {
				return x
			}
		}
	}
	for i := range w.requestedLocks {
		if !lr.yieldDescendantBlockers(w, &w.requestedLocks[i], func(o blocker) bool { return report(lr.describeHolder(o, 0)) }) {
			return x
		}
	}
	lr.yieldBlockingLockDelays(w, report)
	return x
}

// expiredOwnGrant returns the grant that w's owner still has on l, if w requests l. It blocks w in
// every mode until it is removed. s is w's session, and may be nil if the owner holds nothing.
func (l *lock) expiredOwnGrant(s *session, w *waiter) *grant {
	if s == nil || w.convertingToken != 0 || w.lockRequestFor(l.path) == nil {
		return nil
	}
	if g, held := l.grantOfOwner(s, w.owner); held {
		return g
	}
	return nil
}

// copyWaiterForRead copies a waiter without the fields that the engine changes concurrently.
func (st *state) copyWaiterForRead(queued *waiter) *waiter {
	s, _ := cow.Get(&st.sessions, queued.session)
	w := &waiter{
		queueKey: queued.queueKey, session: queued.session, owner: queued.owner,
		convertingToken: queued.convertingToken, requestedLocks: queued.requestedLocks, queueSlots: queued.queueSlots,
	}
	w.overlappingOwnGrants = st.countOverlappingOwnGrants(s, w)
	return w
}

func (lr *lockReader) describeHolder(o blocker, m Mode) Blocker {
	holder := o.lock.exportGrantWithSource(o.grant)
	described := Blocker{Path: o.lock.path, Mode: m, Holder: &holder}
	if s, exists := cow.Get(&lr.sessions, holder.Session); exists {
		described.WaitsFor, described.NestedSessionWaits = lr.pathAwaitedBy(s, holder.Owner)
	}
	return described
}

// pathAwaitedBy returns the path that an owner is waiting for, either directly or through a nested session.
func (lr *lockReader) pathAwaitedBy(s *session, owner OwnerID) (path string, nested bool) {
	if w := lr.eligibleWaiterOf(s.id, owner); w != nil {
		return w.firstPath(), false
	}
	if w := lr.nextNestedWaiter(EnclosingOwner{s.id, owner}, 0); w != nil && s.state != SessionExpired {
		return w.firstPath(), true
	}
	return "", false
}

// firstWaiterAhead returns the first waiter that is ahead of w in one of the given modes, or nil.
func firstWaiterAhead(l *lock, w *waiter, modes mode.Set) (first *waiter) {
	for otherMode := range modes.All() {
		for v := range queue.AheadInMode(&l.queue.waiters, otherMode, w.queueKey) {
			if first == nil || v.queueKey.Compare(first.queueKey) < 0 {
				first = v
			}
			break
		}
	}
	return first
}

// yieldBlockingLockDelays reports the lock delays that block w, including delays on ancestor and descendant locks.
func (st *state) yieldBlockingLockDelays(w *waiter, report func(Blocker) bool) {
	visitDelays := func(l *lock, slotMode Mode, wanted Mode, asIntent bool) bool {
		if l.queue == nil {
			return true
		}
		for _, delay := range cow.All(&l.queue.lockDelays) {
			c := delay.LockDelay
			delayMode := c.Mode
			if asIntent {
				delayMode = mode.Intent(delayMode)
			}
			if queue.BlockingModes(wanted).Has(delayMode) && !report(Blocker{Path: l.path, Mode: slotMode, LockDelay: &c}) {
				return false
			}
		}
		return true
	}
	for _, p := range w.queueSlots {
		if l, found := cow.Get(&st.locks, p.path); found && !visitDelays(l, p.mode, p.mode, false) {
			return
		}
	}
	for i := range w.requestedLocks {
		want := &w.requestedLocks[i]
		if !st.effectiveRules(want.Path).Hierarchy {
			continue
		}
		searchSteps := 0
		for path, l := range cow.AllFrom(&st.locks, want.Path+"/") {
			searchSteps++
			if searchSteps > maxLocksScannedForDelays || !lockpath.Contains(want.Path, path) || !visitDelays(l, 0, want.Mode, true) {
				break
			}
		}
	}
}

// MaxRelatedLocks is the maximum number of descendant locks that RelatedLocks scans, including locks
// that only store a value.
const MaxRelatedLocks = 2000

// RelatedLocks summarizes the ancestors and descendants that would block an exclusive request for a lock.
type RelatedLocks struct {
	// HeldPaths, DelayedPaths and AwaitedPaths list the paths with holders, lock delays and waiters.
	HeldPaths, DelayedPaths, AwaitedPaths []string
	// Holders lists the first few grants on the locks in HeldPaths.
	Holders []Grant
	// DelayedUntil is the log time by which all of the lock delays will have expired.
	DelayedUntil LogTime
	// Truncated is set if there are more than MaxRelatedLocks descendant locks.
	Truncated bool
}

// RelatedLocks returns a lock's readable ancestors and descendants, listing at most limit holders. The
// result is empty if hierarchy is off.
func (v *FilteredView) RelatedLocks(path string, limit int) (n RelatedLocks) {
	if !v.view.effectiveRules(path).Hierarchy {
		return n
	}
	for ancestor := range lockpath.Ancestors(path) {
		if l, found := cow.Get(&v.view.locks, ancestor); found && v.CanRead(ancestor) {
			n.addLock(l, limit, func(m Mode) bool { return m != mode.Intent(m) })
		}
	}
	examined := 0
	for _, l := range v.servedLocks(path, path+"/") {
		if examined == MaxRelatedLocks {
			n.Truncated = true
			break
		}
		examined++
		n.addLock(l, limit, func(Mode) bool { return true })
	}
	return n
}

func (r *RelatedLocks) addLock(l *lock, limit int, blocks func(Mode) bool) {
	held, delayed, info := false, false, l.infoWithoutHolders()
	for g := range l.holders.all() {
		if !blocks(g.mode) {
			continue
		}
		held = true
		if len(r.Holders) >= limit {
			break
		}
		r.Holders = append(r.Holders, l.exportGrantWithSource(g))
	}
	for _, d := range info.LockDelays {
		if blocks(d.Mode) {
			delayed = true
			r.DelayedUntil = max(r.DelayedUntil, d.ExpiresAt)
		}
	}
	if held {
		r.HeldPaths = append(r.HeldPaths, l.path)
	}
	if delayed {
		r.DelayedPaths = append(r.DelayedPaths, l.path)
	}
	if info.Waiters > 0 {
		r.AwaitedPaths = append(r.AwaitedPaths, l.path)
	}
}

// GrantDetails provides additional information about how a grant can end.
type GrantDetails struct {
	// LockDelay is how long the lock remains unavailable if the grant expires or is broken.
	LockDelay time.Duration
	// IsKey is set if the grant belongs to a key.
	IsKey bool
	// CannotExtend is set if the lease cannot be extended because it was restored from a backup, has lost a
	// grant, or is being revoked.
	CannotExtend bool
	// WaitsFor and NestedSessionWaits have the same meaning as in Blocker.
	WaitsFor           string
	NestedSessionWaits bool
	// MayRevoke is set if the access control list lets the principal revoke the grant.
	MayRevoke bool
}

// GrantDetails returns the details of a grant, or the zero value if there is no such grant.
func (v *FilteredView) GrantDetails(path string, token Token) (d GrantDetails) {
	l, found := cow.Get(&v.view.locks, path)
	if !found || !v.CanRead(path) {
		return d
	}
	g, found := l.holders.get(token)
	if !found {
		return d
	}
	creator, left := cow.Get(&v.view.orphanCreators, OrphanedResource{path, OrphanedGrant, token})
	d.LockDelay = g.extras().lockDelay
	d.MayRevoke = v.permissions.Allows(authz.Force, path) || left && creator == v.principal
	holder, exists := cow.Get(&v.view.sessions, g.session)
	if !exists {
		return d
	}
	lr := lockReader{state: v.view.state}
	if awaited, nested := lr.pathAwaitedBy(holder, g.owner); v.CanRead(awaited) {
		d.WaitsFor, d.NestedSessionWaits = awaited, nested
	}
	if holder.lease != nil {
		d.IsKey = holder.isKey()
		d.CannotExtend = holder.leaseLossReason != 0
		for _, other := range lr.grantsOf(holder) {
			d.CannotExtend = d.CannotExtend || other.extras().revocationNumber != 0
		}
	}
	return d
}
