package engine

import (
	"lockstep/api/lockpath"
	"lockstep/engine/cow"
)

// checkCapacity rejects a request that would exceed a limit. Waiters reserve capacity when they are
// queued, so granting them later cannot fail.
func (e *Engine) checkCapacity(s *session, w *waiter, waits bool) Result {
	missing := 0
	for i := range w.places {
		if _, found := e.findLock(w.places[i].path); !found {
			missing++
		}
	}
	if missing > 0 {
		own := s.user.share + totalShare(w.requested)
		if rejection := e.exceeded(e.permissionsOf(s), limitLocks, uint64(e.limits.Locks), cow.Len(&e.locks)+missing, own); rejection != nil {
			return rejection
		}
	}
	namespace := ""
	for i := range w.requested {
		if next := lockpath.Namespace(w.requested[i].Path); e.acl != nil && missing > 0 && next != namespace {
			namespace = next
			if rejection := e.overNamespaceQuota(namespace, func() int { return e.missingIn(w, namespace) }); rejection != nil {
				return rejection
			}
		}
		if l, found := e.findLock(w.requested[i].Path); found && l.requests() >= int(e.limits.RequestsPerLock) {
			return e.exhausted(limitRequests)
		}
	}
	freeWaits := int(e.limits.WaitsPerSession) - int(s.waiters) - len(s.endedWaits)
	switch {
	case int(s.grants+s.wanted)+len(w.requested) > int(e.limits.HoldingsPerSession):
		return e.exhausted(limitHoldings)
	case waits && freeWaits <= 0:
		return e.exhausted(limitWaits)
	case waits && s.mostWaitersOn(w.requested) >= freeWaits: // a hot lock leaves capacity for other locks
		return e.exhausted(limitWaitsOnLock)
	case waits && s.lease != nil && s.user.unclaimed >= e.limits.WaitingLeases():
		return e.exhausted(limitLeases)
	}
	if rejection := e.overMemory(s, w.takes(waits)); rejection != nil {
		return rejection
	}
	return e.overQuota(s, w, waits)
}

// missingIn returns the number of new lock records that w needs in a namespace.
func (lr *lockReader) missingIn(w *waiter, namespace string) (n int) {
	missing := func(p place) {
		if _, found := lr.findLock(p.path); !found {
			n++
		}
	}
	if i, stands := w.standsAt(namespace); stands {
		missing(w.places[i])
	}
	for i, _ := w.standsAt(namespace + "/"); i < len(w.places) && lockpath.IsAncestor(namespace, w.places[i].path); i++ {
		missing(w.places[i])
	}
	return n
}
