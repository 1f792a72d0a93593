package engine

import (
	"fmt"
	"slices"
	"time"

	"lockstep/api/lockpath"
	"lockstep/api/routes"
	"lockstep/engine/authz"
)

// A cluster of a federation serves only the paths that its table routes to it. tla/Move.tla specifies how the table changes.

// federation is the state of a cluster that has a table. It is immutable.
type federation struct {
	// table has no Counter.
	table *routes.Table
	drain Draining
	// copies has the highest number of a CopyValues for each range, until the range's routes have reached that number.
	copies []copyMark
	// recopies counts the CopyValues in pending ranges. See AcceptRange.
	recopies uint64
}

// movingHint is the RetryAfter of rejections during a drain. An idle range moves in about this time.
const movingHint = 50 * time.Millisecond

// Routes returns the cluster's table without its Counter, or nil if the cluster belongs to no federation. It returns the same
// pointer until the table changes.
func (st *state) Routes() *routes.Table {
	if st.federation == nil {
		return nil
	}
	return st.federation.table
}

// Routes returns the table as the principal may see it, or nil. The namespaces in which it may read nothing seem to have no route.
func (s *FilteredView) Routes() *routes.Table {
	if s.view.federation == nil {
		return nil
	}
	table := *s.view.Routes()
	if s.of.Operator() {
		table.Counter = uint64(s.view.lastToken)
		return &table
	}
	table.Routes = table.Routes.Redact(s.ReadsAnyBelow)
	return &table
}

// ServesAll reports whether the cluster serves all paths at and below a prefix.
func (s *FilteredView) ServesAll(prefix string) bool { return s.view.Routes().ServesAll(prefix) }

// Draining is like View.Draining, for operators only.
func (s *FilteredView) Draining() Draining {
	if !s.of.Operator() {
		return Draining{}
	}
	return s.view.Draining()
}

// RejectRead returns the rejection of a read of a prefix that the cluster does not serve, and otherwise nil. Every confirmed
// cluster answers for "/" and for a spread namespace, with the part that it serves.
func (s *FilteredView) RejectRead(prefix string) *Rejected {
	table := s.view.Routes()
	switch {
	case table == nil:
		return nil
	case prefix != routes.Root && !table.Routes.IsSpread(prefix):
		return s.view.rejectForeign(prefix)
	case !table.Confirmed:
		return routeRejection(ReasonMoving, Cause{Unconfirmed: true}, RetryHint)
	}
	return nil
}

func routeRejection(reason Reason, cause Cause, retryAfter time.Duration) *Rejected {
	return &Rejected{Reason: reason, Detail: detail(reason, cause), Cause: cause, RetryAfter: retryAfter}
}

// rejectForeign rejects a path that the cluster does not serve, and otherwise returns nil.
func (st *state) rejectForeign(path string) *Rejected {
	table := st.Routes()
	if table.Serves(path) {
		return nil
	}
	if owner := table.Routes.Find(path).Cluster; owner != "" && owner != table.Cluster {
		return routeRejection(ReasonMoved, Cause{Cluster: owner}, 0)
	}
	if table.Confirmed { // the route is pending
		return routeRejection(ReasonMoving, Cause{}, movingHint)
	}
	return routeRejection(ReasonMoving, Cause{Unconfirmed: true}, RetryHint)
}

// use is a path that a command needs.
type use struct {
	path string
	// isNew is set if the command could make an idle range busy, or change its extent.
	isNew bool
	// writes is set if the command could change the data of an idle range.
	writes bool
}

// usesOf returns the paths of a command that must be routed here. Commands that only act on existing grants have none, because a held
// lock never moves. s is nil for a command without a session.
func (e *Engine) usesOf(s *session, c Command) (uses []use) {
	switch c := c.(type) {
	case *Acquire:
		nested := s != nil && (s.holdsAny(c.Owner, c.Path) && len(c.And) == 0 || e.nestedInDrain(s.id, c.Owner))
		for _, want := range c.appendRequested(nil) {
			uses = append(uses, use{path: want.Path, isNew: !nested})
		}
	case *SetValue:
		uses = append(uses, use{path: c.Path, writes: c.Token == 0})
	case *ChangeKeys:
		for _, k := range c.Keys {
			uses = append(uses, use{path: k.Path, isNew: k.Action == KeyPut && k.Token == 0})
		}
	case *Revoke:
		// A restored cluster may have grants in the ranges of others, which only a Revoke ends.
		if l, found := e.findLock(c.Path); !found || l.holders.len() == 0 {
			uses = append(uses, use{path: c.Path})
		}
	}
	return uses
}

// checkRoutes rejects a command whose paths this cluster may not serve now, and otherwise returns nil. Callers look for the response
// to an earlier copy first, and check the permissions.
func (e *Engine) checkRoutes(s *session, c Command) Result {
	if e.federation == nil {
		return nil
	}
	if rejection := e.rejectIfRemoved(c); rejection != nil {
		return rejection
	}
	uses := e.usesOf(s, c)
	if len(uses) == 0 {
		return nil
	}
	rejection := e.rejectUses(uses)
	if rejection == nil {
		return nil
	}
	rejection.Position = e.position()
	return rejection
}

func (e *Engine) rejectUses(uses []use) *Rejected {
	table, drain, first := e.federation.table, e.federation.drain, uses[0].path
	if rejection := e.rejectForeign(first); rejection != nil {
		return rejection // only its owner knows whether it has the other paths
	}
	for _, u := range uses {
		if table.Routes.IsSpread(u.path) {
			return routeRejection(ReasonSpread, Cause{}, 0)
		}
		if u.path != first && (!table.Serves(u.path) || !moveTogether(table.Routes, first, u.path)) {
			return routeRejection(ReasonCrossShard, Cause{}, 0)
		}
	}
	for _, u := range uses {
		if (u.isNew || u.writes && !drain.Writable) && e.isDraining(u.path) {
			return routeRejection(ReasonMoving, Cause{}, movingHint)
		}
	}
	return nil
}

// moveTogether reports whether no move of slots can separate two paths.
func moveTogether(all routes.Routes, a, b string) bool {
	if !all.IsSpread(lockpath.Namespace(a)) && !all.IsSpread(lockpath.Namespace(b)) {
		return true
	}
	return lockpath.Namespace(a) == lockpath.Namespace(b) && routes.Slot(a) == routes.Slot(b)
}

// checkLeaseRoutes is checkRoutes for a new lease. Its rejection leaves no receipt, so that the caller can try again with the same secret.
func (e *Engine) checkLeaseRoutes(principal string, request *Acquire) Result {
	rejection := e.checkRoutes(nil, request)
	if rejection == nil {
		return nil
	}
	of := e.PermissionsOf(principal)
	if slices.ContainsFunc(request.appendRequested(nil), func(want LockRequest) bool { return !of.May(authz.Acquire, want.Path) }) {
		return nil // it is rejected as forbidden, and learns nothing of the routes
	}
	return rejection
}

// routeFloor returns the lowest floor of a grant on a path. The records of the path may be older than its last move.
func (st *state) routeFloor(path string) Token {
	if st.federation == nil {
		return 0
	}
	return Token(st.federation.table.Routes.Find(path).Number)
}

// unconfirm returns the state with which a new epoch begins. The saved table may claim ranges that have left since.
func (f *federation) unconfirm(first Token) *federation {
	if f == nil {
		return nil
	}
	table := *f.table
	table.Confirmed = false
	table.Clusters = table.Clusters.Merge(routes.Cluster{Name: table.Cluster, Epoch: uint64(first)})
	return &federation{table: &table}
}

// rejectRoutes rejects an operator's command for the table or for a move.
func (e *Engine) rejectRoutes(format string, args ...any) *Rejected {
	return &Rejected{Reason: ReasonRoutes, Detail: fmt.Sprintf(format, args...), Position: e.position()}
}

// routesWellFormed: the table is valid and has no number from the future, and only a range that the cluster serves is drained.
func routesWellFormed(e *Engine) error {
	f := e.federation
	if f == nil {
		return nil
	}
	if err := f.table.Validate(); err != nil {
		return err
	}
	if highest := max(Token(f.table.Highest()), f.drain.Number); highest > e.lastToken {
		return violated("number %d after the last token, %d", highest, e.lastToken)
	}
	if f.drain != (Draining{}) && (f.drain.Range.Validate() != nil || e.checkDrain(f.drain.Range, f.drain.To) != nil) {
		return violated("%v cannot be drained for %q", f.drain.Range, f.drain.To)
	}
	return nil
}
