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

// In a federation, a watch covers the paths that the cluster served at its start, and ends when these change. Values move without
// events, so only a new listing can tell a watcher what has come or gone.

// routesBefore returns the table that the cluster had before the event with a number, or nil if it had none.
func (h *Hub) routesBefore(number uint64) *routes.Table {
	h.mu.RLock()
	defer h.mu.RUnlock()
	if h.routes.Removed() {
		return h.routes // it does not replay its history
	}
	for n := max(number, h.first); n < h.rerouted; n++ {
		if change := h.at(n).Routes; change != nil {
			return change.Before
		}
	}
	return h.routes
}

// served reports whether the cluster answers for the prefix. As with reads, each confirmed one does for "/" and a spread namespace.
func (w *watch) served() bool {
	if w.routes != nil && (w.prefix == lockpath.Root || w.routes.Routes.IsSpread(w.prefix)) {
		return w.routes.Confirmed && !w.routes.Removed()
	}
	return w.routes.Serves(w.prefix)
}

// isForeign reports whether an event is about a path of another cluster. A restored cluster ends its old grants there.
func (w *watch) isForeign(e *engine.Event) bool {
	return len(e.Path) > len(lockpath.Root) && !w.routes.Serves(e.Path)
}

// reroute applies an event that changes the table, and reports whether the watch goes on. The event counts even if it precedes the
// position of a watcher that is ahead of this node, because WatchStarted has described the paths before it.
func (w *watch) reroute(e *engine.Event) bool {
	w.routes = e.Routes.After
	return w.served() && !e.Routes.Concerns(w.prefix)
}

// reroute ends the watches that a change of the table concerns. It ignores permissions, because the watcher may get more of them later.
// No watch may have unsent events.
func (p *pump) reroute(number uint64, e *engine.Event) {
	for _, id := range p.ids() {
		if w := p.watches[id]; number >= w.from && !w.reroute(e) {
			p.remove(id)
			p.moved(w)
		}
	}
}

// rejectForeign answers the start of a watch that is not served.
func (p *pump) rejectForeign(w *watch) {
	if p.hub.Head().Index < w.after.Index {
		p.ended(w.id, lockstepv1.WatchEnded_REASON_STOPPED, "this node has not reached the position, and does not serve the prefix: try again")
		return
	}
	p.moved(w)
}

// moved tells the watcher that the routes have ended a watch, or kept it from starting.
func (p *pump) moved(w *watch) {
	end := &lockstepv1.WatchEnded{Reason: lockstepv1.WatchEnded_REASON_MOVED, Oldest: protoconv.Position(p.hub.Oldest())}
	switch {
	case !w.routes.Confirmed:
		end.Detail = routes.InactiveDetail
	case w.served(), w.routes.Awaits(w.routes.Routes.Find(w.prefix)):
		end.Detail = "paths of the watch have moved between clusters: start over with a listing"
	default:
		owner, _ := w.routes.Clusters.Find(w.routes.Routes.Find(w.prefix).Cluster)
		end.Cluster, end.Addresses = owner.Name, owner.Addresses
		end.Detail = fmt.Sprintf("cluster %s owns the path: start over there, with a listing (%s)",
			owner.Name, strings.Join(owner.Addresses, ", "))
	}
	p.send(&lockstepv1.WatchFrame{Watch: w.id, Body: &lockstepv1.WatchFrame_Ended{Ended: end}})
}

// partialRoutes is protoconv.PartialRoutes for the start of a watch, of which there may be no view any more.
func (p *pump) partialRoutes(w *watch) *lockstepv1.RouteTable {
	if w.routes == nil || w.prefix != lockpath.Root && w.routes.ServesAll(w.prefix) {
		return nil
	}
	table := *w.routes
	table.Routes = table.Routes.Redact(func(namespace string) bool { return p.covers(namespace, false /* exact */) })
	return protoconv.RouteTable(&table)
}

func routesBytes(change *routes.Change) int {
	if change == nil {
		return 0
	}
	return routeRecord * (len(change.After.Routes) + len(change.After.Clusters))
}
