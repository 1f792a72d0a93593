package engine

import (
	"slices"

	"lockstep/engine/authz"
	"lockstep/engine/cow"
	"lockstep/internal/testprobe"
)

// wound implements wound-wait for a newly queued request. It revokes conflicting grants from younger
// owners and removes their earlier waiters, skipping owners that w may not preempt. For a semaphore,
// it revokes only as many grants as needed, youngest first. It reports whether w is still waiting.
//
// Preemption happens once, when the request is queued, and is limited by the search budget. A younger
// owner can still get ahead later through the queue policy or its existing grants. Regular deadlock
// detection handles any resulting cycles.
func (e *Engine) wound(w *waiter) (waits bool) {
	type victim struct {
		seniority
		path   string
		token  Token
		permit bool
		ahead  *waiter
	}
	var victims []victim
	add := func(o blocker) {
		v := victim{seniority: o.seniority(), path: o.lock.path, permit: o.permit, ahead: o.ahead}
		if o.grant != nil {
			v.token = o.grant.token
		}
		victims = append(victims, v)
	}
	e.obstacles(w, func(o blocker) bool {
		if e.yields(w.seniority(), o) {
			e.spendSteps(stepsPerWound)
			if e.canPreempt(w.session, o.seniority().session, o.lock.path) {
				add(o)
			}
		}
		return true
	})
	if w.convert != 0 {
		// The search above may have run out of steps before reaching the holders with conflicting
		// upgrades. Add them explicitly, because upgradeConflict assumes that they are always preempted.
		l, _ := e.findLock(w.path())
		for from, to := range upgradeConflicts(w.from, w.mode()) {
			for v := range l.conversions(from, to) {
				if g, _ := l.holders.get(v.convert); v != w {
					add(blocker{lock: l, grant: g})
				}
			}
		}
	}
	slices.SortStableFunc(victims, func(a, b victim) int { return b.compare(a.seniority) })
	for _, v := range victims {
		switch l, _ := cow.Get(&e.locks, v.path); {
		case v.ahead != nil:
			if ahead, waits := cow.Get(&e.waiting, v.ahead.id); waits { // a conversion may already have been canceled along with its grant
				testprobe.Reached(testprobe.EngineWoundedAWaiter)
				e.loseWait(ahead, EndWounded)
			}
		case !v.permit || l.lacksPermits(w.wanted(v.path)):
			testprobe.Reached(testprobe.EngineWoundedAHolder)
			g, _ := l.holders.get(v.token)
			e.revocation(l, g, EndWounded, nil)
		}
	}
	e.settle()
	_, waits = cow.Get(&e.waiting, w.id)
	return waits
}

// stepsPerWound is the number of search steps charged for preempting one owner.
const stepsPerWound = 8

// yields reports whether wound-wait allows an owner with the given seniority to preempt a blocker.
// Persistent grants are never preempted.
func (st *state) yields(to seniority, o blocker) bool {
	return to.compare(o.seniority()) < 0 && (o.grant == nil || !o.grant.persistent && o.grant.terms().revocation == 0) &&
		st.rulesOf(o.lock.path).DeadlockScheme == WoundWait
}

// canPreempt reports whether an owner in session elder may preempt an owner in session younger on path.
// Preempting another principal requires the force permission. Otherwise, a client could become the
// oldest by holding any lock indefinitely, and then preempt everyone else.
func (lr *lockReader) canPreempt(elder, younger SessionID, path string) bool {
	if elder == younger {
		return true
	}
	lr.spendSteps(stepsPerWound)
	s, lives := cow.Get(&lr.sessions, elder)
	if !lives {
		return false // an ownerless grant cannot be part of a deadlock
	}
	other, _ := cow.Get(&lr.sessions, younger)
	return s.client.Principal == other.client.Principal || lr.permissionsOf(s).May(authz.Force, path)
}

// lacksPermits reports whether the lock would have too few permits for a request after all pending
// revocations and lock delays have ended.
func (l *lock) lacksPermits(want *LockRequest) bool { return want.Permits+l.kept > want.TotalPermits }
