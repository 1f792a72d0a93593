package model

import (
	"cmp"
	"maps"
	"slices"

	"lockstep/linearizability/history"
)

// copyValues writes or deletes copied values in a range owned by another cluster.
func (s *Service) copyValues(_ *session, c *history.Command) history.Result {
	if !s.table.isConfirmed() || s.outdated(c) {
		return s.reject(history.ReasonRouteConflict)
	}
	locks, bytes := len(s.locks), s.usageBy(func(string) bool { return true }).Values
	for _, v := range c.Values.Items() {
		if v.Kind != 0 {
			continue
		}
		if s.locks[v.Path] == nil && v.Data != "" {
			locks++
		}
		bytes += len(v.Data) - len(cmp.Or(s.locks[v.Path], &lock{}).value.Data)
	}
	switch {
	case locks > int(s.limits.Locks):
		return s.exhausted(limitLocks)
	case bytes > int(s.limits.ValueBytes):
		return s.exhausted(limitValues)
	}
	if limit := s.limitForCopies(c.Values.Items()); limit != "" {
		return s.exhausted(limit)
	}
	if s.table.awaits(c.Range, c.FencingNumber) {
		s.table.recopies++
	}
	s.copies[c.Range] = c.FencingNumber
	s.forgetCopies()
	for _, v := range c.Values.Items() {
		if v.Kind != 0 {
			s.copyRecord(v)
			continue
		}
		l := s.lock(v.Path)
		l.value = history.Value{Data: v.Data, Version: v.Version}
		l.writer = v.Principal
		s.lastToken = max(s.lastToken, v.Version)
		s.collect(l)
	}
	return s.done()
}

// outdated reports whether a CopyValues command is stale, either because its range has since moved or
// because a newer copy includes one of its paths.
func (s *Service) outdated(c *history.Command) bool {
	all := s.table.routes
	if s.table.awaits(c.Range, c.FencingNumber) {
		return slices.ContainsFunc(c.Values.Items(), func(v history.CopiedValue) bool { return !all.contains(c.Range, v.Path) })
	}
	for _, v := range c.Values.Items() {
		if !all.contains(c.Range, v.Path) {
			return true
		}
		for r, number := range s.copies {
			if number > c.FencingNumber && all.contains(r, v.Path) {
				return true
			}
		}
	}
	return s.copies[c.Range] > c.FencingNumber ||
		slices.ContainsFunc(all.in(c.Range), func(o Owner) bool { return s.table.stores(o) || o.Number > c.FencingNumber })
}

// forgetCopies stops tracking a range's copy once all routes in the range are at least as new as the copy.
func (s *Service) forgetCopies() {
	maps.DeleteFunc(s.copies, func(r history.Range, number uint64) bool {
		return !slices.ContainsFunc(s.table.routes.in(r), func(o Owner) bool { return o.Number < number })
	})
}
