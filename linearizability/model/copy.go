package model

import (
	"cmp"
	"maps"
	"slices"

	"lockstep/linearizability/history"
)

// copyRangeValues writes or deletes copied values in a range owned by another cluster.
func (s *Service) copyRangeValues(_ *session, c *history.Command) history.Result {
	if !s.routingTable.isConfirmed() || s.isStaleRangeCopy(c) {
		return s.reject(history.ReasonRouteConflict)
	}
	lockCount, valueBytes := len(s.locks), s.sumUsage(func(string) bool { return true }).ValueBytes
	for _, v := range c.Values.Items() {
		if v.Kind != 0 {
			continue
		}
		if s.locks[v.Path] == nil && v.Data != "" {
			lockCount++
		}
		valueBytes += len(v.Data) - len(cmp.Or(s.locks[v.Path], &lock{}).value.Data)
	}
	switch {
	case lockCount > int(s.limits.Locks):
		return s.rejectExhausted(limitNameLocks)
	case valueBytes > int(s.limits.ValueBytes):
		return s.rejectExhausted(limitNameValueBytes)
	}
	if limit := s.limitExceededByCopiedValues(c.Values.Items()); limit != "" {
		return s.rejectExhausted(limit)
	}
	if s.routingTable.awaitsHandoff(c.Range, c.FencingNumber) {
		s.routingTable.handoffCopyCount++
	}
	s.lastCopyDrainIDs[c.Range] = c.FencingNumber
	s.pruneFinishedRangeCopies()
	for _, v := range c.Values.Items() {
		if v.Kind != 0 {
			s.storeCopiedLimiterOrRun(v)
			continue
		}
		l := s.getOrCreateLock(v.Path)
		l.value = history.Value{Data: v.Data, Version: v.Version}
		l.valueWriter = v.Principal
		s.lastToken = max(s.lastToken, v.Version)
		s.deleteLockIfUnused(l)
	}
	return s.doneResult()
}

// isStaleRangeCopy reports whether a CopyValues command is stale, either because its range has since moved or
// because a newer copy includes one of its paths.
func (s *Service) isStaleRangeCopy(c *history.Command) bool {
	routes := s.routingTable.routes
	if s.routingTable.awaitsHandoff(c.Range, c.FencingNumber) {
		return slices.ContainsFunc(c.Values.Items(), func(v history.CopiedValue) bool { return !routes.rangeContains(c.Range, v.Path) })
	}
	for _, v := range c.Values.Items() {
		if !routes.rangeContains(c.Range, v.Path) {
			return true
		}
		for r, version := range s.lastCopyDrainIDs {
			if version > c.FencingNumber && routes.rangeContains(r, v.Path) {
				return true
			}
		}
	}
	return s.lastCopyDrainIDs[c.Range] > c.FencingNumber ||
		slices.ContainsFunc(routes.ownersInRange(c.Range),
			func(o RouteSlotOwner) bool { return s.routingTable.storesRouteData(o) || o.Version > c.FencingNumber })
}

// pruneFinishedRangeCopies stops tracking a range's copy once all routes in the range are at least as new as the copy.
func (s *Service) pruneFinishedRangeCopies() {
	maps.DeleteFunc(s.lastCopyDrainIDs, func(r history.Range, version uint64) bool {
		return !slices.ContainsFunc(s.routingTable.routes.ownersInRange(r), func(o RouteSlotOwner) bool { return o.Version < version })
	})
}
