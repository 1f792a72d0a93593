package model

import (
	"cmp"
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// drain blocks new requests to a range that is about to move. The zero value means no drain is active.
type drain struct {
	of     history.Range
	to     string
	number uint64
	until  time.Duration
	// frozen is set once the range also rejects writes that do not require a grant.
	frozen bool
}

// use describes how a command accesses a path. A draining range rejects new acquires, and a frozen
// range also rejects writes.
type use struct {
	path          string
	isNew, writes bool
}

// misrouted returns a rejection if the cluster cannot currently serve the command's paths, and the
// zero Result otherwise. x is nil for sessionless commands.
func (s *Service) misrouted(x *session, c *history.Command) history.Result {
	if s.table == nil {
		return history.Result{}
	}
	var uses []use
	switch c.Kind { //nolint:exhaustive // the others have no path, or need a grant, which never moves
	case history.CommandAcquire:
		for _, want := range append([]history.LockRequest{{Path: c.Path}}, c.AdditionalLocks.Items()...) {
			uses = append(uses, use{path: want.Path, isNew: x == nil || !s.holdsUpDrain(x, c.Owner)})
		}
	case history.CommandSetACL, history.CommandSetRules, history.CommandSetClusters, history.CommandSetRoutes,
		history.CommandActivateCluster, history.CommandCopyValues:
		if clusterStateOf(s.table.clusters[s.table.cluster]) == clusterRemoved {
			return s.reject(history.ReasonRouteConflict)
		}
	case history.CommandSetValue:
		uses = append(uses, use{path: c.Path, writes: c.Token == 0})
	case history.CommandChangeKeys:
		for _, k := range c.Keys.Items() {
			uses = append(uses, use{path: k.Path, isNew: k.Action == history.KeyPut && k.ExpectedToken == 0})
		}
	case history.CommandRevoke:
		if len(cmp.Or(s.locks[c.Path], &lock{}).holders) == 0 {
			uses = append(uses, use{path: c.Path})
		}
	}
	return s.rejectUses(uses...)
}

// misroutedLease is like misrouted, but for a new lease. It does not reveal routes to unauthorized callers.
func (s *Service) misroutedLease(c *history.Command) history.Result {
	requested := append(c.AdditionalLocks.Items(), history.LockRequest{Path: c.Path})
	if !s.mayWait(&waiter{session: &session{principal: c.Principal}, requested: requested}) {
		return history.Result{}
	}
	return s.misrouted(nil, acquireOf(c))
}

func (s *Service) rejectUses(uses ...use) history.Result {
	t := s.table
	for i, u := range uses {
		first := uses[0].path
		slotted := t.routes.of(namespaceOf(first)).spread || t.routes.of(namespaceOf(u.path)).spread
		switch owner := t.routes.Find(u.path).Cluster; {
		case i == 0 && owner != "" && owner != t.cluster:
			r := s.reject(history.ReasonMoved)
			r.Cluster = owner
			return r
		case !t.confirmed:
			return s.moving(retryHint)
		case !t.serves(first):
			return s.moving(movingHint)
		case t.routes.of(u.path).spread:
			return s.reject(history.ReasonSpreadRoot)
		case !t.serves(u.path), slotted && (namespaceOf(first) != namespaceOf(u.path) || Slot(first) != Slot(u.path)):
			return s.reject(history.ReasonCrossShard)
		}
	}
	if slices.ContainsFunc(uses, func(u use) bool { return s.drains(u.path) && (u.isNew || u.writes && s.drain.frozen) }) {
		return s.moving(movingHint)
	}
	return history.Result{}
}

func (s *Service) moving(hint time.Duration) history.Result {
	r := s.reject(history.ReasonMoving)
	r.Inactive = !s.table.confirmed
	r.RetryAfter = hint
	return r
}

// mayGive reports whether this cluster owns all of r and can transfer it to the target cluster.
func (s *Service) mayGive(r history.Range, to string) bool {
	t := s.table
	if t == nil || to == t.cluster || t.routes.of(r.Prefix).spread != (r.SlotCount != 0) {
		return false
	}
	target, known := t.clusters[to]
	return known && clusterStateOf(target) == clusterActive && len(those(t.routes.in(r), t.owns)) == len(t.routes.in(r))
}

// keepDrain starts, renews or cancels a drain.
func (s *Service) keepDrain(_ *session, c *history.Command) history.Result {
	rejection := s.reject(history.ReasonRouteConflict)
	switch {
	case c.DrainNumber != 0 && c.DrainNumber != s.drain.number, !s.mayGive(c.Range, c.TargetCluster):
		return rejection
	case s.drain.number == 0:
		s.lastToken++
		s.drain = drain{of: c.Range, to: c.TargetCluster, number: s.lastToken}
		s.reroute()
	case s.drain.of != c.Range || s.drain.to != c.TargetCluster:
		rejection.RetryAfter = s.drain.until - s.now
		return rejection
	}
	number := s.drain.number
	s.drain.frozen = s.drain.frozen || !c.Writable
	s.drain.until = s.now + c.Timeout
	s.lapseDrain()
	return history.Result{Kind: history.ResultDrained, DrainNumber: number, Position: s.position()}
}

func (s *Service) lapseDrain() {
	if s.drain.number != 0 && s.drain.until <= s.now {
		s.drain = drain{}
		s.reroute()
	}
}

func (s *Service) drains(path string) bool {
	return s.drain.number != 0 && s.table.routes.contains(s.drain.of, path)
}

// holdsUpDrain reports whether an owner or one of its outer owners holds a lock in the draining range.
// The server checks only 256 grants, but no test workload holds more than that.
func (s *Service) holdsUpDrain(x *session, owner uint64) bool {
	return slices.ContainsFunc(append([]history.EnclosingOwner{{Session: x.id, Owner: owner}}, x.outers...),
		func(o history.EnclosingOwner) bool {
			holder := s.sessions[o.Session]
			inRange := func(g *grant) bool { return g.owner == o.Owner && s.drains(g.lock.path) }
			return holder != nil && slices.ContainsFunc(holder.grants, inRange)
		})
}

func (s *Service) needsDrainingRange(w *waiter) bool {
	return slices.ContainsFunc(w.requested, func(r history.LockRequest) bool { return s.drains(r.Path) })
}

// affectedByDrain reports whether w requests a draining lock or conflicts with a waiter that does.
func (s *Service) affectedByDrain(w *waiter) bool {
	return s.needsDrainingRange(w) || slices.ContainsFunc(those(s.waiting(), s.needsDrainingRange), func(o *waiter) bool {
		return slices.ContainsFunc(w.places, func(p place) bool { return o.at(p.path) != 0 && goesFirst(p.mode, o.at(p.path)) })
	})
}

// mustPark reports whether granting a request would give the draining range a new holder.
func (s *Service) mustPark(w *waiter) bool {
	return s.needsDrainingRange(w) && !s.holdsUpDrain(w.session, w.owner)
}

// hasMoved reports whether w is waiting for a lock that this cluster no longer serves.
func (s *Service) hasMoved(w *waiter) bool {
	return s.table != nil && w.converts == nil && slices.ContainsFunc(w.requested, func(r history.LockRequest) bool {
		return !s.table.owns(s.table.routes.Find(r.Path))
	})
}

// reroute reevaluates all waiters after the drain or routing table changes.
func (s *Service) reroute() {
	if len(s.waiting()) > 0 {
		s.requeueing.begin()
		s.requeue(s.limits.RequeuedAtOnce)
	}
}

// transferRange routes the drained range to its target. The leader verifies that the range is idle
// before proposing this command.
func (s *Service) transferRange(x *session, c *history.Command) history.Result {
	if c.DrainNumber != s.drain.number {
		return s.reject(history.ReasonRouteConflict)
	}
	next := s.table.clone()
	next.routes.put(s.drain.of, Owner{Cluster: s.drain.to, Number: s.lastToken + 1, Source: next.cluster, Digest: c.Digest})
	return s.putTable(x, s.drain.of.Prefix, next, 0 /* counter */)
}

// acceptRange starts serving a range that has been transferred to this cluster. The leader has already
// verified the command against the copied data.
func (s *Service) acceptRange(x *session, c *history.Command) history.Result {
	t := s.table
	if !t.awaits(c.Range, c.RouteVersion) || c.CopyRequests != t.recopies || c.Digest != t.routes.in(c.Range)[0].Digest && !c.AllowLoss {
		return s.reject(history.ReasonRouteConflict)
	}
	next := t.clone()
	next.routes.put(c.Range, Owner{Cluster: t.cluster, Number: s.lastToken + 1, Arrival: s.lastToken + 1})
	return s.putTable(x, c.Range.Prefix, next, 0 /* counter */)
}
