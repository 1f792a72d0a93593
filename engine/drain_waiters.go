package engine

import (
	"slices"
	"strings"

	"lockstep/api/lockpath"
	"lockstep/engine/cow"
	"lockstep/engine/queue"
)

// During a drain, requesters that already hold a lock in the range move to the front of their queues, because
// the range cannot become idle until they finish. All other waiters in the range are parked, which means that
// they stay queued but cannot be granted. Their order is preserved in case the move is aborted.

// maxDrainScan limits the number of paths that nestedInDrain and affectedByDrain examine. Missing a path
// can cause a move to time out, but does not affect safety.
const maxDrainScan = 256

// isDraining reports whether a path is in the draining range.
func (st *state) isDraining(path string) bool {
	f := st.federation
	return f != nil && f.drain.DrainNumber != 0 && f.table.Routes.Contains(f.drain.Range, path)
}

// nestedInDrain reports whether an owner or any of its outer owners has a grant in the draining range.
// Only "/" and slot ranges require a scan, because their paths are not contiguous.
func (st *state) nestedInDrain(id SessionID, owner OwnerID) bool {
	if st.federation == nil || st.federation.drain.DrainNumber == 0 {
		return false
	}
	s, _ := cow.Get(&st.sessions, id)
	prefix, examined := st.federation.drain.Range.Prefix, 0
	for _, o := range append([]EnclosingOwner{{id, owner}}, s.outers()...) {
		holder, found := cow.Get(&st.sessions, o.Session)
		if !found {
			continue
		}
		if holder.holdsAny(o.Owner, prefix) && st.isDraining(prefix) {
			return true
		}
		for _, intent := range [...]Mode{IntentShared, IntentExclusive} {
			for k := range holder.ownedFrom(ownKey{o.Owner, intent, strings.TrimSuffix(prefix, "/") + "/"}) {
				if k.owner != o.Owner || k.intent != intent || !lockpath.Contains(prefix, k.path) || examined == maxDrainScan {
					break
				}
				if st.isDraining(k.path) {
					return true
				}
				examined++
			}
		}
	}
	return false
}

func (st *state) needsDrainingRange(w *waiter) bool {
	return slices.ContainsFunc(w.requested, func(r LockRequest) bool { return st.isDraining(r.Path) })
}

// affectedByDrain reports whether w needs a lock in the draining range, or conflicts with another
// waiter that does.
func (lr *lockReader) affectedByDrain(w *waiter) bool {
	if lr.needsDrainingRange(w) {
		return true
	}
	examined := 0
	for _, p := range w.places {
		l, found := lr.findLock(p.path)
		if !found || l.line == nil {
			continue
		}
		for m := range queue.Blockers(p.mode).All() {
			for other := range queue.InMode(&l.line.waiters, m, queue.Last) {
				if lr.needsDrainingRange(other) {
					return true
				}
				examined += len(other.requested)
				if examined >= maxDrainScan {
					return false
				}
			}
		}
	}
	return false
}

// mustPark reports whether the drain forbids granting a waiter.
func (st *state) mustPark(w *waiter) bool {
	return st.needsDrainingRange(w) && w.convert == 0 && !st.nestedInDrain(w.session, w.owner)
}

// hasMoved reports whether a waiter needs a lock that the cluster no longer serves. Conversions are
// exempt because their grants remain in this cluster.
func (st *state) hasMoved(w *waiter) bool {
	return w.convert == 0 && slices.ContainsFunc(w.requested, func(r LockRequest) bool { return !st.Routes().Serves(r.Path) })
}

// park prevents w from being granted during a drain by replacing it with a copy that settle ignores.
func (e *Engine) park(w *waiter) {
	parked := *w
	parked.parked = true
	e.queueAgain(e.dequeue(w), &parked)
	e.reexamine(&parked)
	if w.key.Nested { // it no longer holds a lock in the range, so it loses its priority
		e.requeued.from(1)
	}
}

// reroute starts updating all waiters after the drain or the routes have changed.
func (e *Engine) reroute() {
	if cow.Len(&e.waiting) > 0 {
		e.requeued.from(1)
		e.requeue(requeuedAtOnce)
	}
}

// waitersFollowRoutes checks that, once requeueing has finished, no request is waiting for another
// cluster's lock, and waiters are parked or promoted only during a drain.
func waitersFollowRoutes(e *Engine, w *waiter) error {
	switch {
	case e.requeued.next != 0:
	case e.hasMoved(w):
		return violated("its lock has moved")
	case (w.parked || w.key.Nested) && e.Draining().DrainNumber == 0:
		return violated("parked: %v, nested: %v, without a drain", w.parked, w.key.Nested)
	}
	return nil
}
