package engine

import (
	"fmt"
	"slices"
	"time"

	"lockstep/api/lockpath"
	"lockstep/api/routes"
	"lockstep/engine/authz"
)

// In a federation, each cluster serves only the paths assigned to it by its routing table. Table
// updates are specified in tla/Move.tla.

// federation holds a cluster's routing state. It is immutable.
type federation struct {
	// table is the routing table. Its Counter field is filled in only when an operator reads it.
	table *routes.Table
	drain ActiveDrain
	// copies records the highest CopyValues.FencingNumber seen for each range, so that stale copies can be rejected.
	copies []copyMark
	// recopies counts the CopyValues commands applied to pending ranges. See AcceptRange.
	recopies uint64
}

// movingHint is the RetryAfter value used during a drain. It is roughly the time needed to move an idle range.
const movingHint = 50 * time.Millisecond

// Routes returns the routing table with Counter unset, or nil for a standalone cluster. It returns the
// same pointer until the table changes.
func (st *state) Routes() *routes.Table {
	if st.federation == nil {
		return nil
	}
	return st.federation.table
}

// Routes returns the routing table, omitting namespaces that the principal cannot read. It returns nil
// for a standalone cluster.
func (s *FilteredView) Routes() *routes.Table {
	if s.view.federation == nil {
		return nil
	}
	table := *s.view.Routes()
	if s.of.Operator() {
		table.LastToken = uint64(s.view.lastToken)
		return &table
	}
	table.Routes = table.Routes.Redact(s.ReadsAnyBelow)
	return &table
}

// ServesAll reports whether the cluster serves all paths at and below a prefix.
func (s *FilteredView) ServesAll(prefix string) bool { return s.view.Routes().ServesAll(prefix) }

// Draining is like View.Draining, but returns the zero value to non-operators.
func (s *FilteredView) Draining() ActiveDrain {
	if !s.of.Operator() {
		return ActiveDrain{}
	}
	return s.view.Draining()
}

// RejectRead returns a rejection if this cluster does not serve prefix. Any active cluster accepts
// reads of "/" or a spread namespace and returns the part that it serves.
func (s *FilteredView) RejectRead(prefix string) *Rejected {
	table := s.view.Routes()
	switch {
	case table == nil:
		return nil
	case prefix != routes.Root && !table.Routes.IsSpread(prefix):
		return s.view.rejectForeign(prefix)
	case !table.Active:
		return routeRejection(ReasonMoving, Cause{Inactive: true}, RetryHint)
	}
	return nil
}

func routeRejection(reason Reason, cause Cause, retryAfter time.Duration) *Rejected {
	return &Rejected{Reason: reason, Detail: detail(reason, cause), Cause: cause, RetryAfter: retryAfter}
}

// rejectForeign returns a rejection if this cluster does not serve path.
func (st *state) rejectForeign(path string) *Rejected {
	table := st.Routes()
	if table.Serves(path) {
		return nil
	}
	if owner := table.Routes.Find(path).Cluster; owner != "" && owner != table.Cluster {
		return routeRejection(ReasonMoved, Cause{Cluster: owner}, 0)
	}
	if table.Active { // the route is pending
		return routeRejection(ReasonMoving, Cause{}, movingHint)
	}
	return routeRejection(ReasonMoving, Cause{Inactive: true}, RetryHint)
}

// use describes how a command accesses a path.
type use struct {
	path string
	// isNew is set if the command could acquire a lock in a range that is otherwise idle.
	isNew bool
	// writes is set if the command could change the data of an idle range.
	writes bool
}

// usesOf returns the paths that this cluster must own to execute c. Commands on existing grants need
// none, because held locks never move. s is nil for sessionless commands.
func (lr *lockReader) usesOf(s *session, c Command) (uses []use) {
	switch c := c.(type) {
	case *Acquire:
		nested := s != nil && (s.holdsAny(c.Owner, c.Path) && len(c.AdditionalLocks) == 0 || lr.nestedInDrain(s.id, c.Owner))
		for _, want := range c.appendRequested(nil) {
			uses = append(uses, use{path: want.Path, isNew: !nested})
		}
	case *SetValue:
		uses = append(uses, use{path: c.Path, writes: c.Token == 0})
	case *ChangeKeys:
		for _, k := range c.Keys {
			uses = append(uses, use{path: k.Path, isNew: k.Action == KeyPut && k.ExpectedToken == 0})
		}
	case *Revoke:
		// A restored cluster may have grants in other clusters' ranges. Allow those to be revoked.
		if l, found := lr.findLock(c.Path); !found || l.holders.len() == 0 {
			uses = append(uses, use{path: c.Path})
		}
	}
	return uses
}

// checkRoutes returns a rejection if this cluster cannot currently serve the command's paths. Callers
// must check for a cached response and check permissions first.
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

func (st *state) rejectUses(uses []use) *Rejected {
	table, drain, first := st.federation.table, st.federation.drain, uses[0].path
	if rejection := st.rejectForeign(first); rejection != nil {
		return rejection // only the cluster that owns the first path can check the others
	}
	for _, u := range uses {
		if table.Routes.IsSpread(u.path) {
			return routeRejection(ReasonSpreadRoot, Cause{}, 0)
		}
		if u.path != first && (!table.Serves(u.path) || !moveTogether(table.Routes, first, u.path)) {
			return routeRejection(ReasonCrossShard, Cause{}, 0)
		}
	}
	for _, u := range uses {
		if (u.isNew || u.writes && !drain.Writable) && st.isDraining(u.path) {
			return routeRejection(ReasonMoving, Cause{}, movingHint)
		}
	}
	return nil
}

// moveTogether reports whether two paths always stay in the same cluster when slots are moved.
func moveTogether(all routes.Routes, a, b string) bool {
	if !all.IsSpread(lockpath.Namespace(a)) && !all.IsSpread(lockpath.Namespace(b)) {
		return true
	}
	return lockpath.Namespace(a) == lockpath.Namespace(b) && routes.Slot(a) == routes.Slot(b)
}

// checkLeaseRoutes is like checkRoutes for a new lease. The rejection is not cached, so the caller can
// retry with the same secret.
func (e *Engine) checkLeaseRoutes(principal string, request *Acquire) Result {
	rejection := e.checkRoutes(nil, request)
	if rejection == nil {
		return nil
	}
	of := e.PermissionsOf(principal)
	if slices.ContainsFunc(request.appendRequested(nil), func(want LockRequest) bool { return !of.May(authz.Acquire, want.Path) }) {
		return nil // let the permission check reject it without revealing routes
	}
	return rejection
}

// routeFloor returns the minimum floor for grants on path. It fences out tokens that other clusters
// issued for the path, which the local lock record does not reflect.
func (st *state) routeFloor(path string) Token {
	if st.federation == nil {
		return 0
	}
	return Token(st.federation.table.Routes.Find(path).Version)
}

// unconfirm returns the inactive routing state for a new epoch. A restored table cannot be trusted,
// because ranges may have moved since the backup.
func (f *federation) unconfirm(first Token) *federation {
	if f == nil {
		return nil
	}
	table := *f.table
	table.Active = false
	table.Clusters = table.Clusters.Merge(routes.Cluster{Name: table.Cluster, Epoch: uint64(first)})
	return &federation{table: &table}
}

// rejectRoutes returns a ReasonRouteConflict rejection with a formatted message.
func (es *entryState) rejectRoutes(format string, args ...any) *Rejected {
	return &Rejected{Reason: ReasonRouteConflict, Detail: fmt.Sprintf(format, args...), Position: es.position()}
}

// routesWellFormed checks that the table is valid, that no Route.Version or drain number exceeds the
// token counter, and that any draining range is served by this cluster.
func routesWellFormed(e *Engine) error {
	f := e.federation
	if f == nil {
		return nil
	}
	if err := f.table.Validate(); err != nil {
		return err
	}
	if highest := max(Token(f.table.Highest()), f.drain.DrainNumber); highest > e.lastToken {
		return violated("number %d after the last token, %d", highest, e.lastToken)
	}
	if f.drain != (ActiveDrain{}) && (f.drain.Range.Validate() != nil || e.checkDrain(f.drain.Range, f.drain.TargetCluster) != nil) {
		return violated("%v cannot be drained for %q", f.drain.Range, f.drain.TargetCluster)
	}
	return nil
}

// Minimum encoded sizes.
const (
	minRouteBytes       = 8
	minClusterBytes     = 6
	minCopiedValueBytes = 11
	minCopyMarkBytes    = 4
)

func (x codec) pathRange(r *routes.Range) codec {
	return x.string(&r.Prefix).uint32(&r.FirstSlot).uint32(&r.SlotCount)
}

func (x codec) clusters(all *routes.Clusters) codec {
	x = elements(x, (*[]routes.Cluster)(all), minClusterBytes)
	for i := range *all {
		c := &(*all)[i]
		x = x.string(&c.Name).uint(&c.Epoch).uint32(&c.StateChanges).uint32(&c.AddressRevision).
			addresses(&c.Addresses).addresses(&c.FormerAddresses)
	}
	return x
}

func (x codec) addresses(all *[]string) codec {
	x = elements(x, all, 1)
	for i := range *all {
		x = x.string(&(*all)[i])
	}
	return x
}

func (x codec) table(t *routes.Table) codec {
	x = x.string(&t.Federation).string(&t.Cluster).bool(&t.Active).uint(&t.LastToken).clusters(&t.Clusters)
	x = elements(x, (*[]routes.Route)(&t.Routes), minRouteBytes)
	for i := range t.Routes {
		r := &t.Routes[i]
		x = x.pathRange(&r.Range).string(&r.Cluster).uint(&r.Version).string(&r.SourceCluster).uint(&r.Digest).uint(&r.AcceptedVersion)
	}
	return x
}

func (x codec) copiedValue(v *CopiedValue) codec {
	x = x.string(&v.Path).string(&v.Data).version(&v.Version).string(&v.Principal).byte((*byte)(&v.Kind)).string(&v.ID)
	x = optional(x, &v.Bucket, codec.bucket)
	x = optional(x, &v.Run, codec.run)
	return x.string(&v.NonceHash).duration(&v.ExpiresIn).string(&v.Floor)
}

func (x codec) copiedValues(values *[]CopiedValue) codec {
	x = elements(x, values, minCopiedValueBytes)
	for i := range *values {
		x = x.copiedValue(&(*values)[i])
	}
	return x
}

// federation encodes the last section of the snapshot header. The section is omitted for standalone clusters.
func (x codec) federation(st *state) codec {
	if !x.writes() && len(x.data) > 0 {
		st.federation = &federation{table: new(routes.Table)}
	}
	f := st.federation
	if f == nil {
		return x
	}
	x = x.table(f.table).pathRange(&f.drain.Range).string(&f.drain.TargetCluster).token(&f.drain.DrainNumber).logTime(&f.drain.ExpiresAt)
	x = x.bool(&f.drain.Writable)
	x = elements(x.uint(&f.recopies), &f.copies, minCopyMarkBytes)
	for i := range f.copies {
		x = x.pathRange(&f.copies[i].Range).token(&f.copies[i].number)
	}
	return x
}
