package engine

import (
	"cmp"
	"slices"

	"lockstep/api/routes"
	"lockstep/engine/authz"
)

// AcceptRange completes a move. The target starts serving the range if its copy matches the pending
// route's digest.
//
// A range may be too large to hash while applying one entry. Instead, the leader verifies Digest and Recopies
// with View.RejectAccept before proposing, and Apply only checks that the copy has not changed since.
//
//lockstep:command 41
type AcceptRange struct {
	Request
	// Range and RouteVersion identify the pending route.
	Range        routes.Range
	RouteVersion Token
	// Digest and CopyRequests come from the target's RangeSummary.
	Digest       uint64
	CopyRequests uint64
	// AllowLoss accepts the copy even if its digest does not match. Use it only if the source has also
	// lost its copy.
	AllowLoss bool
}

const (
	notPending  = "the range is not waiting for this cluster to accept it: see `lockstep routes`"
	copyChanged = "the copy of the range has changed since its digest was read: run `lockstep routes sync`"
)

func (*AcceptRange) lock() (string, authz.Permissions) { return everything, authz.Admin }

func (c *AcceptRange) check() error { return cmp.Or(c.checkHeader(), c.Range.Validate()) }

// awaitedRoute looks up a pending route to this cluster by exact range and number. The cluster must be active.
func (st *state) awaitedRoute(r routes.Range, number Token) (routes.Route, bool) {
	table := st.Routes()
	if table == nil || !table.Active {
		return routes.Route{}, false
	}
	for _, route := range table.Routes {
		if route.Range == r && Token(route.Version) == number {
			return route, table.Awaits(route)
		}
	}
	return routes.Route{}, false
}

// RejectAccept validates an AcceptRange before it is proposed and returns nil if it may proceed. A
// stale view is safe because only CopyValues can modify a pending range with no holders, and Apply
// detects that. The cost is linear in the number of locks in the namespace.
func (v *View) RejectAccept(c *AcceptRange) *Rejected {
	isLater := func(r routes.Route) bool { return Token(r.Version) > c.RouteVersion }
	if table := v.Routes(); table != nil && slices.ContainsFunc(table.Routes.In(c.Range), isLater) {
		return nil // Apply rejects it unless it is a retry of a successful request
	}
	if _, pending := v.awaitedRoute(c.Range, c.RouteVersion); !pending {
		return &Rejected{Reason: ReasonRouteConflict, Detail: notPending}
	}
	for l := range v.inRange(c.Range, "") {
		if l.holders.len() > 0 { // ending a grant could still change a value or run record
			return &Rejected{Reason: ReasonRouteConflict, Detail: "the range still has grants from a backup: run `lockstep routes sync`"}
		}
	}
	if summary := v.Summarize(c.Range); summary.Digest != c.Digest || summary.CopyRequests != c.CopyRequests {
		return &Rejected{Reason: ReasonRouteConflict, Detail: copyChanged}
	}
	return nil
}

func (e *Engine) acceptRange(s *session, c *AcceptRange) Result {
	switch route, pending := e.awaitedRoute(c.Range, c.RouteVersion); {
	case !pending:
		return e.rejectRoutes(notPending)
	case c.CopyRequests != e.federation.recopies:
		return e.rejectRoutes(copyChanged)
	case c.Digest != route.Digest && !c.AllowLoss:
		return e.rejectRoutes("the copy of %v differs from what cluster %s sent: run `lockstep routes sync`", c.Range, route.SourceCluster)
	}
	// Allocate a new Route.Version instead of reusing the one that the source assigned. Otherwise,
	// restoring a backup could reinstate a move that an earlier restore rolled back.
	next, number := *e.Routes(), uint64(e.lastToken+1)
	next.Routes = next.Routes.With(routes.Route{Range: c.Range, Cluster: next.Cluster, Version: number, AcceptedVersion: number})
	return e.putTable(s, c.Range.Prefix, next)
}
