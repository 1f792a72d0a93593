package engine

import (
	"slices"

	"lockstep/engine/authz"
	"lockstep/internal/testprobe"
)

// wound makes a newly queued request wait only for older owners. It asks younger owners to release
// the grants that block the request, and ends their waits ahead of it. For a counting lock it asks
// for as many permits as are missing, starting with the youngest owner. It reports whether the
// request still waits. Owners over which it may not prevail stay.
//
// A request wounds once, when it starts to wait, and only the owners that it finds before the entry
// runs out of search steps. A younger owner may still go ahead later, because of a policy or of grants
// that it already holds. Deadlocks that result are found as with Detect.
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
			if e.prevails(w.session, o.seniority().session, o.lock.path) {
				add(o)
			}
		}
		return true
	})
	if w.convert != 0 {
		// The search above may have run out of search steps, but upgradeConflict relies on these holders
		// being asked.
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
		switch l, _ := e.locks.Get(v.path); {
		case v.ahead != nil:
			if ahead, waits := e.waiting.Get(v.ahead.id); waits { // otherwise it was a conversion that ended with its grant
				testprobe.Reached(testprobe.EngineWoundedAWaiter)
				e.loseWait(ahead, EndWounded)
			}
		case !v.permit || l.lacks(w.wanted(v.path)):
			testprobe.Reached(testprobe.EngineWoundedAHolder)
			g, _ := l.holders.get(v.token)
			e.revocation(l, g, EndWounded, nil)
		}
	}
	e.settle()
	_, waits = e.waiting.Get(w.id)
	return waits
}

// stepsPerWound is the number of search steps that asking one owner costs.
const stepsPerWound = 8

// yields reports whether a blocker yields to an owner under the rules of its namespace. Persistent
// grants never yield: only their holder or an operator ends them.
func (e *Engine) yields(to seniority, o blocker) bool {
	return to.compare(o.seniority()) < 0 && (o.grant == nil || !o.grant.persistent && o.grant.terms().revocation == 0) &&
		e.rulesOf(o.lock.path).Scheme == WoundWait
}

// prevails reports whether an owner may make a younger one of another session give way at a lock. Between
// principals, only the permission to take locks away allows that. Otherwise the owner that keeps any lock forever
// would become older than all others, and could take everything from them.
func (e *Engine) prevails(elder, younger SessionID, path string) bool {
	if elder == younger {
		return true
	}
	e.spendSteps(stepsPerWound)
	s, lives := e.sessions.Get(elder)
	if !lives {
		return false // the grant was left behind: without an owner, it is in no deadlock
	}
	other, _ := e.sessions.Get(younger)
	return s.client.Principal == other.client.Principal || e.permissionsOf(s).May(authz.Force, path)
}

// lacks reports whether the lock would have too few permits for a request after all pending
// revocations and lock delays have ended.
func (l *lock) lacks(want *LockRequest) bool { return want.Permits+l.kept > want.Of }
