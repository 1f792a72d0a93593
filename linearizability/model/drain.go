package model

import (
	"cmp"
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// rangeDrain blocks new requests to a range that is about to move. The zero value means no drain is active.
type rangeDrain struct {
	pathRange     history.Range
	targetCluster string
	id            uint64
	expiresAt     time.Duration
	// blocksWrites is set once the range also rejects writes that do not require a grant.
	blocksWrites bool
}

// pathAccess describes how a command accesses a path. A draining range rejects new acquires, and a frozen
// range also rejects writes.
type pathAccess struct {
	path               string
	isAcquire, isWrite bool
}

// checkRouting returns a rejection if the cluster cannot currently serve the command's paths, and the
// zero Result otherwise. sess is nil for sessionless commands.
func (s *Service) checkRouting(sess *session, c *history.Command) history.Result {
	if s.routingTable == nil {
		return history.Result{}
	}
	var accesses []pathAccess
	switch c.Kind { //nolint:exhaustive // the others have no path, or need a grant, which never moves
	case history.CommandAcquire:
		for _, req := range append([]history.LockRequest{{Path: c.Path}}, c.AdditionalLocks.Items()...) {
			accesses = append(accesses, pathAccess{path: req.Path, isAcquire: sess == nil || !s.holdsDrainingLock(sess, c.Owner)})
		}
	case history.CommandSetACL, history.CommandSetRules, history.CommandSetClusters, history.CommandSetRoutes,
		history.CommandActivateCluster, history.CommandCopyValues, history.CommandRaiseRestoreTime:
		if clusterStateOf(s.routingTable.clusters[s.routingTable.localCluster]) == clusterRemoved {
			return s.reject(history.ReasonRouteConflict)
		}
	case history.CommandSetValue:
		accesses = append(accesses, pathAccess{path: c.Path, isWrite: c.Token == 0})
	case history.CommandChangeKeys:
		for _, k := range c.Keys.Items() {
			accesses = append(accesses, pathAccess{path: k.Path, isAcquire: k.Action == history.KeyPut && k.ExpectedToken == 0})
		}
	case history.CommandRevoke:
		if len(cmp.Or(s.locks[c.Path], &lock{}).holders) == 0 {
			accesses = append(accesses, pathAccess{path: c.Path})
		}
	}
	return s.checkPathsServed(accesses...)
}

// checkLeaseRouting is like checkRouting, but for a new lease. It does not reveal routes to
// unauthorized callers.
func (s *Service) checkLeaseRouting(c *history.Command) history.Result {
	requested := append(c.AdditionalLocks.Items(), history.LockRequest{Path: c.Path})
	if !s.isAllowedToWait(&waiter{session: &session{principal: c.Principal}, requestedLocks: requested}) {
		return history.Result{}
	}
	return s.checkRouting(nil, leaseAcquireCommand(c))
}

func (s *Service) checkPathsServed(accesses ...pathAccess) history.Result {
	t := s.routingTable
	for i, a := range accesses {
		firstPath := accesses[0].path
		anySpread := t.routes.forNamespace(namespaceOf(firstPath)).isSpread || t.routes.forNamespace(namespaceOf(a.path)).isSpread
		switch owner := t.routes.PathOwner(a.path).Cluster; {
		case i == 0 && owner != "" && owner != t.localCluster:
			r := s.reject(history.ReasonMoved)
			r.Cluster = owner
			return r
		case !t.routesConfirmed:
			return s.rejectRangeMoving(defaultRetryAfter)
		case !t.servesPath(firstPath):
			return s.rejectRangeMoving(rangeMovingRetryAfter)
		case t.routes.forNamespace(a.path).isSpread:
			return s.reject(history.ReasonSpreadRoot)
		case !t.servesPath(a.path), anySpread && (namespaceOf(firstPath) != namespaceOf(a.path) || HashSlot(firstPath) != HashSlot(a.path)):
			return s.reject(history.ReasonCrossShard)
		}
	}
	if slices.ContainsFunc(accesses, func(a pathAccess) bool {
		return s.isDraining(a.path) && (a.isAcquire || a.isWrite && s.activeDrain.blocksWrites)
	}) {
		return s.rejectRangeMoving(rangeMovingRetryAfter)
	}
	return history.Result{}
}

func (s *Service) rejectRangeMoving(retryAfter time.Duration) history.Result {
	r := s.reject(history.ReasonMoving)
	r.Inactive = !s.routingTable.routesConfirmed
	r.RetryAfter = retryAfter
	return r
}

// canTransferRange reports whether this cluster owns all of r and can transfer it to the target cluster.
func (s *Service) canTransferRange(r history.Range, cluster string) bool {
	t := s.routingTable
	if t == nil || cluster == t.localCluster || t.routes.forNamespace(r.Prefix).isSpread != (r.SlotCount != 0) {
		return false
	}
	target, known := t.clusters[cluster]
	return known && clusterStateOf(target) == clusterActive &&
		len(filter(t.routes.ownersInRange(r), t.ownsRoute)) == len(t.routes.ownersInRange(r))
}

// updateDrain starts, renews or cancels a drain.
func (s *Service) updateDrain(_ *session, c *history.Command) history.Result {
	rejection := s.reject(history.ReasonRouteConflict)
	switch {
	case c.DrainNumber != 0 && c.DrainNumber != s.activeDrain.id, !s.canTransferRange(c.Range, c.TargetCluster):
		return rejection
	case s.activeDrain.id == 0:
		s.lastToken++
		s.activeDrain = rangeDrain{pathRange: c.Range, targetCluster: c.TargetCluster, id: s.lastToken}
		s.requeueForRouteChange()
	case s.activeDrain.pathRange != c.Range || s.activeDrain.targetCluster != c.TargetCluster:
		rejection.RetryAfter = s.activeDrain.expiresAt - s.now
		return rejection
	}
	drainID := s.activeDrain.id
	s.activeDrain.blocksWrites = s.activeDrain.blocksWrites || !c.Writable
	s.activeDrain.expiresAt = s.now + c.Timeout
	s.expireDrainIfDue()
	return history.Result{Kind: history.ResultDrained, DrainNumber: drainID, Position: s.currentPosition()}
}

func (s *Service) expireDrainIfDue() {
	if s.activeDrain.id != 0 && s.activeDrain.expiresAt <= s.now {
		s.activeDrain = rangeDrain{}
		s.requeueForRouteChange()
	}
}

func (s *Service) isDraining(path string) bool {
	return s.activeDrain.id != 0 && s.routingTable.routes.rangeContains(s.activeDrain.pathRange, path)
}

// holdsDrainingLock reports whether an owner or one of its outer owners holds a lock in the draining range.
// The server checks only 256 grants, but no test workload holds more than that.
func (s *Service) holdsDrainingLock(sess *session, owner uint64) bool {
	return slices.ContainsFunc(append([]history.EnclosingOwner{{Session: sess.id, Owner: owner}}, sess.enclosingOwners...),
		func(outer history.EnclosingOwner) bool {
			holder := s.sessions[outer.Session]
			inRange := func(g *grant) bool { return g.ownerID == outer.Owner && s.isDraining(g.lock.path) }
			return holder != nil && slices.ContainsFunc(holder.grants, inRange)
		})
}

func (s *Service) requestsDrainingPath(w *waiter) bool {
	return slices.ContainsFunc(w.requestedLocks, func(r history.LockRequest) bool { return s.isDraining(r.Path) })
}

// isAffectedByDrain reports whether w requests a draining lock or conflicts with a waiter that does.
func (s *Service) isAffectedByDrain(w *waiter) bool {
	return s.requestsDrainingPath(w) || slices.ContainsFunc(filter(s.allWaiters(), s.requestsDrainingPath), func(other *waiter) bool {
		return slices.ContainsFunc(w.pathModes, func(p pathMode) bool {
			return other.modeForPath(p.path) != 0 && isBlockedByMode(p.mode, other.modeForPath(p.path))
		})
	})
}

// mustWaitForDrain reports whether granting a request would give the draining range a new holder.
func (s *Service) mustWaitForDrain(w *waiter) bool {
	return s.requestsDrainingPath(w) && !s.holdsDrainingLock(w.session, w.ownerID)
}

func (s *Service) waitsForMovedLock(w *waiter) bool {
	return s.routingTable != nil && w.convertingGrant == nil && slices.ContainsFunc(w.requestedLocks, func(r history.LockRequest) bool {
		return !s.routingTable.ownsRoute(s.routingTable.routes.PathOwner(r.Path))
	})
}

func (s *Service) requeueForRouteChange() {
	if len(s.allWaiters()) > 0 {
		s.requeueScan.start()
		s.continueRequeue(s.limits.RequeuedAtOnce)
	}
}

// transferRange routes the drained range to its target. The leader verifies that the range is idle
// before proposing this command.
func (s *Service) transferRange(sess *session, c *history.Command) history.Result {
	if c.DrainNumber != s.activeDrain.id {
		return s.reject(history.ReasonRouteConflict)
	}
	next := s.routingTable.clone()
	next.routes.setOwner(s.activeDrain.pathRange,
		RouteSlotOwner{Cluster: s.activeDrain.targetCluster, Version: s.lastToken + 1, SourceCluster: next.localCluster, HandoffDigest: c.Digest})
	return s.installRoutingTable(sess, s.activeDrain.pathRange.Prefix, next, 0 /* counter */)
}

// acceptRange starts serving a range that has been transferred to this cluster. The leader has already
// verified the command against the copied data.
func (s *Service) acceptRange(sess *session, c *history.Command) history.Result {
	t := s.routingTable
	if !t.awaitsHandoff(c.Range, c.RouteVersion) || c.CopyRequests != t.handoffCopyCount ||
		c.Digest != t.routes.ownersInRange(c.Range)[0].HandoffDigest && !c.AllowLoss {
		return s.reject(history.ReasonRouteConflict)
	}
	next := t.clone()
	next.routes.setOwner(c.Range, RouteSlotOwner{Cluster: t.localCluster, Version: s.lastToken + 1, AcceptedVersion: s.lastToken + 1})
	return s.installRoutingTable(sess, c.Range.Prefix, next, 0 /* counter */)
}
