package engine

import (
	"slices"

	"lockstep/api/routes"
	"lockstep/engine/authz"
)

// AcceptRange makes the target of a pending route serve it, if its copy has the route's digest.
//
// A range may be too large to hash in one entry. So the leader verifies Digest and Recopies with
// View.RejectAccept, and the entry checks that no page has changed the copy since then.
//
//lockstep:command 41
type AcceptRange struct {
	Request
	// Range and Number identify the pending route.
	Range  routes.Range
	Number Token
	// Digest and Recopies come from the target's RangeSummary.
	Digest   uint64
	Recopies uint64
	// AllowLoss accepts a copy with a different digest. It asserts that the source has lost its copy too.
	AllowLoss bool
}

const (
	notPending  = "the range is not waiting for this cluster to accept it: see `lockstep routes`"
	copyChanged = "the copy of the range has changed since its digest was read: run `lockstep routes sync`"
)

func (*AcceptRange) lock() (string, authz.Permissions) { return everything, authz.Admin }

func (c *AcceptRange) check() string { return firstOf(c.checkHeader(), textOf(c.Range.Validate())) }

// awaitedRoute returns the pending route to this active cluster with exactly this range and number.
func (st *state) awaitedRoute(r routes.Range, number Token) (routes.Route, bool) {
	table := st.Routes()
	if table == nil || !table.Confirmed {
		return routes.Route{}, false
	}
	for _, route := range table.Routes {
		if route.Range == r && Token(route.Number) == number {
			return route, table.Awaits(route)
		}
	}
	return routes.Route{}, false
}

// RejectAccept returns why an AcceptRange must not be proposed, or nil. A stale view is safe: only
// CopyValues changes a pending range without holders, and the engine detects that. It takes time in
// proportion to the locks of the namespace.
func (v *View) RejectAccept(c *AcceptRange) *Rejected {
	isLater := func(r routes.Route) bool { return Token(r.Number) > c.Number }
	if table := v.Routes(); table != nil && slices.ContainsFunc(table.Routes.In(c.Range), isLater) {
		return nil // the engine rejects it, unless it is the retry of a successful request
	}
	if _, pending := v.awaitedRoute(c.Range, c.Number); !pending {
		return &Rejected{Reason: ReasonRoutes, Detail: notPending}
	}
	for l := range v.inRange(c.Range, "") {
		if l.holders.len() > 0 { // the end of a grant may change a value or a run record
			return &Rejected{Reason: ReasonRoutes, Detail: "the range still has grants from a backup: run `lockstep routes sync`"}
		}
	}
	if summary := v.Summarize(c.Range); summary.Digest != c.Digest || summary.Recopies != c.Recopies {
		return &Rejected{Reason: ReasonRoutes, Detail: copyChanged}
	}
	return nil
}

func (e *Engine) acceptRange(s *session, c *AcceptRange) Result {
	switch route, pending := e.awaitedRoute(c.Range, c.Number); {
	case !pending:
		return e.rejectRoutes(notPending)
	case c.Recopies != e.federation.recopies:
		return e.rejectRoutes(copyChanged)
	case c.Digest != route.Digest && !c.AllowLoss:
		return e.rejectRoutes("the copy of %v differs from what cluster %s sent: run `lockstep routes sync`", c.Range, route.Source)
	}
	// The source's number is not enough: a second restore may bring back a move that the first had undone.
	next, number := *e.Routes(), uint64(e.lastToken+1)
	next.Routes = next.Routes.With(routes.Route{Range: c.Range, Cluster: next.Cluster, Number: number, Arrival: number})
	return e.putTable(s, c.Range.Prefix, next)
}
