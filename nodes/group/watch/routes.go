package watch

import (
	"fmt"
	"strings"

	"lockstep/api/lockpath"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/api/routes"
	"lockstep/engine"
	"lockstep/nodes/protoconv"
)

// In a federation, a watch applies to the paths that the cluster served when the watch started, and is
// closed if that set changes. Moving values between clusters generates no events, so the watcher must
// restart with a new snapshot.

// routeTableBeforeEvent returns the routing table in effect just before the given event, or nil if there was none.
func (h *Hub) routeTableBeforeEvent(seq uint64) *routes.Table {
	h.mu.RLock()
	defer h.mu.RUnlock()
	if h.routes.IsClusterRemoved() {
		return h.routes // a removed cluster does not replay its history
	}
	for n := max(seq, h.firstSeq); n < h.seqAfterLastRouteChange; n++ {
		if change := h.eventAt(n).Routes; change != nil {
			return change.Before
		}
	}
	return h.routes
}

// isServedByCluster reports whether this cluster serves the watch's prefix. As with reads, every active cluster
// serves "/" and any namespace that is spread across clusters.
func (w *activeWatch) isServedByCluster() bool {
	if w.routes != nil && (w.prefix == lockpath.Root || w.routes.Routes.IsSpread(w.prefix)) {
		return w.routes.Active && !w.routes.IsClusterRemoved()
	}
	return w.routes.ServesPath(w.prefix)
}

// isOtherClusterEvent reports whether the event's path belongs to another cluster. This happens when a restored
// cluster releases old grants on paths that have since moved.
func (w *activeWatch) isOtherClusterEvent(e *engine.Event) bool {
	return len(e.Path) > len(lockpath.Root) && !w.routes.ServesPath(e.Path)
}

// applyRouteChange applies a routing change and reports whether the watch can continue. The change
// applies even if the watcher resumed from a later position, because WatchStarted described the
// routes before the change.
func (w *activeWatch) applyRouteChange(e *engine.Event) bool {
	w.routes = e.Routes.After
	return w.isServedByCluster() && !e.Routes.AffectsPrefix(w.prefix)
}

// closeReroutedWatches closes the watches affected by a routing change. It does so even if the watcher cannot read
// the moved paths, since it may be granted access later. All pending events must have been sent.
func (p *eventPump) closeReroutedWatches(seq uint64, e *engine.Event) {
	for _, id := range p.sortedWatchIDs() {
		if w := p.watchesByID[id]; seq >= w.startSeq && !w.applyRouteChange(e) {
			p.removeWatch(id)
			p.sendWatchMoved(w)
		}
	}
}

// rejectUnservedWatch rejects a new watch on a prefix that this cluster does not serve.
func (p *eventPump) rejectUnservedWatch(w *activeWatch) {
	if p.hub.HeadPosition().Index < w.startAfterPosition.Index {
		p.sendWatchEnded(w.id, lockstepv1.WatchEnded_REASON_STOPPED,
			"this node is behind the requested position and does not serve the prefix; retry")
		return
	}
	p.sendWatchMoved(w)
}

func (p *eventPump) sendWatchMoved(w *activeWatch) {
	end := &lockstepv1.WatchEnded{Reason: lockstepv1.WatchEnded_REASON_MOVED, OldestPosition: protoconv.Position(p.hub.OldestPosition())}
	switch {
	case !w.routes.Active:
		end.Detail = routes.ClusterInactiveMessage
	case w.isServedByCluster(), w.routes.IsMoveTarget(w.routes.Routes.Find(w.prefix)):
		end.Detail = "watched paths have moved between clusters; restart the watch with a listing"
	default:
		owner, _ := w.routes.Clusters.Find(w.routes.Routes.Find(w.prefix).Cluster)
		end.Cluster, end.Addresses = owner.Name, owner.Addresses
		end.Detail = fmt.Sprintf("cluster %s owns the path; restart the watch there with a listing (%s)",
			owner.Name, strings.Join(owner.Addresses, ", "))
	}
	p.bufferFrame(&lockstepv1.WatchFrame{Watch: w.id, Body: &lockstepv1.WatchFrame_Ended{Ended: end}})
}

// routesIfPartiallyServed returns the routing table to send to the watcher if other clusters may serve some of
// the watched paths, and nil otherwise. Unlike protoconv.RoutesIfPartiallyServed, it uses the table saved in the
// watch, because the state at the watch's starting position may no longer be available.
func (p *eventPump) routesIfPartiallyServed(w *activeWatch) *lockstepv1.RouteTable {
	if w.routes == nil || w.prefix != lockpath.Root && w.routes.ServesPrefix(w.prefix) {
		return nil
	}
	table := *w.routes
	table.Routes = table.Routes.Redact(func(namespace string) bool { return p.canReadAnyWatchedPath(namespace, false /* exact */) })
	return protoconv.RouteTable(&table)
}

func routeChangeSize(change *routes.TableChange) int {
	if change == nil {
		return 0
	}
	return routeEntryBytes * (len(change.After.Routes) + len(change.After.Clusters))
}
