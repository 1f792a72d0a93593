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

// federationState holds a cluster's routing state. It is immutable.
type federationState struct {
	// table is the routing table. Its LastToken field is filled in only when an operator reads it.
	table *routes.Table
	drain ActiveDrain
	// copyFences records the highest CopyValues.FencingNumber seen for each range, so that stale
	// copies can be rejected.
	copyFences []rangeCopyFence
	// appliedCopyRequestCount counts the CopyValues commands applied to pending ranges. See AcceptRange.
	appliedCopyRequestCount uint64
}

// rangeMoveRetryAfter is the RetryAfter value used during a drain. It is roughly the time needed to
// move an idle range.
const rangeMoveRetryAfter = 50 * time.Millisecond

// Routes returns the routing table with LastToken unset, or nil for a standalone cluster. It returns the
// same pointer until the table changes.
func (st *state) Routes() *routes.Table {
	if st.federation == nil {
		return nil
	}
	return st.federation.table
}

// Routes returns the routing table, omitting namespaces that the principal cannot read. It returns nil
// for a standalone cluster.
func (v *FilteredView) Routes() *routes.Table {
	if v.view.federation == nil {
		return nil
	}
	table := *v.view.Routes()
	if v.permissions.IsOperator() {
		table.LastToken = uint64(v.view.lastToken)
		return &table
	}
	table.Routes = table.Routes.Redact(v.CanReadAnyBelow)
	return &table
}

// ServesPrefix reports whether the cluster serves all paths at and below a prefix.
func (v *FilteredView) ServesPrefix(prefix string) bool { return v.view.Routes().ServesPrefix(prefix) }

// ActiveDrain is like View.ActiveDrain, but returns the zero value to non-operators.
func (v *FilteredView) ActiveDrain() ActiveDrain {
	if !v.permissions.IsOperator() {
		return ActiveDrain{}
	}
	return v.view.ActiveDrain()
}

// CheckReadRoute returns a rejection if this cluster does not serve prefix. Any active cluster accepts
// reads of "/" or a spread namespace and returns the part that it serves.
func (v *FilteredView) CheckReadRoute(prefix string) *Rejected {
	table := v.view.Routes()
	switch {
	case table == nil:
		return nil
	case prefix != routes.Root && !table.Routes.IsSpread(prefix):
		return v.view.checkPathServed(prefix)
	case !table.Active:
		return newRouteRejection(ReasonMoving, Cause{Inactive: true}, DefaultRetryAfter)
	}
	return nil
}

func newRouteRejection(reason Reason, cause Cause, retryAfter time.Duration) *Rejected {
	detail := Limits{}.rejectionDetail(reason, cause) // routing messages mention no limit
	return &Rejected{Reason: reason, Detail: detail, Cause: cause, RetryAfter: retryAfter}
}

func (st *state) checkPathServed(path string) *Rejected {
	table := st.Routes()
	if table.ServesPath(path) {
		return nil
	}
	if owner := table.Routes.Find(path).Cluster; owner != "" && owner != table.Cluster {
		return newRouteRejection(ReasonMoved, Cause{Cluster: owner}, 0)
	}
	if table.Active { // the route is pending
		return newRouteRejection(ReasonMoving, Cause{}, rangeMoveRetryAfter)
	}
	return newRouteRejection(ReasonMoving, Cause{Inactive: true}, DefaultRetryAfter)
}

type pathAccess struct {
	path string
	// mayAcquire is set if the command could acquire a lock in a range that is otherwise idle.
	mayAcquire bool
	// mayWrite is set if the command could change the data of an idle range.
	mayWrite bool
}

// pathAccessesOf returns the paths that this cluster must own to execute c. Commands on existing grants need
// none, because held locks never move. s is nil for sessionless commands.
func (lr *lockReader) pathAccessesOf(s *session, c Command) (uses []pathAccess) {
	switch c := c.(type) {
	case *Acquire:
		nested := s != nil && (s.ownerHoldsLock(c.Owner, c.Path) && len(c.AdditionalLocks) == 0 || lr.holdsDrainingLock(s.id, c.Owner))
		for _, want := range c.appendRequestedLocks(nil) {
			uses = append(uses, pathAccess{path: want.Path, mayAcquire: !nested})
		}
	case *SetValue:
		uses = append(uses, pathAccess{path: c.Path, mayWrite: c.Token == 0})
	case *ChangeKeys:
		for _, k := range c.Keys {
			uses = append(uses, pathAccess{path: k.Path, mayAcquire: k.Action == KeyPut && k.ExpectedToken == 0})
		}
	case *Revoke:
		// A restored cluster may have grants in other clusters' ranges. Allow those to be revoked.
		if l, found := lr.findLock(c.Path); !found || l.holders.len() == 0 {
			uses = append(uses, pathAccess{path: c.Path})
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
	uses := e.pathAccessesOf(s, c)
	if len(uses) == 0 {
		return nil
	}
	rejection := e.checkPathAccesses(uses)
	if rejection == nil {
		return nil
	}
	rejection.Position = e.position()
	return rejection
}

func (st *state) checkPathAccesses(uses []pathAccess) *Rejected {
	table, drain, first := st.federation.table, st.federation.drain, uses[0].path
	if rejection := st.checkPathServed(first); rejection != nil {
		return rejection // only the cluster that owns the first path can check the others
	}
	for _, u := range uses {
		if table.Routes.IsSpread(u.path) {
			return newRouteRejection(ReasonSpreadRoot, Cause{}, 0)
		}
		if u.path != first && (!table.ServesPath(u.path) || !areAlwaysColocated(table.Routes, first, u.path)) {
			return newRouteRejection(ReasonCrossShard, Cause{}, 0)
		}
	}
	for _, u := range uses {
		if (u.mayAcquire || u.mayWrite && !drain.Writable) && st.isPathDraining(u.path) {
			return newRouteRejection(ReasonMoving, Cause{}, rangeMoveRetryAfter)
		}
	}
	return nil
}

// areAlwaysColocated reports whether two paths always stay in the same cluster when slots are moved.
func areAlwaysColocated(all routes.Routes, a, b string) bool {
	if !all.IsSpread(lockpath.Namespace(a)) && !all.IsSpread(lockpath.Namespace(b)) {
		return true
	}
	return lockpath.Namespace(a) == lockpath.Namespace(b) && routes.SlotForPath(a) == routes.SlotForPath(b)
}

// checkLeaseRoutes is like checkRoutes for a new lease. The rejection is not cached, so the caller can
// retry with the same secret.
func (e *Engine) checkLeaseRoutes(principal string, request *Acquire) Result {
	rejection := e.checkRoutes(nil, request)
	if rejection == nil {
		return nil
	}
	permissions := e.PermissionsOf(principal)
	if slices.ContainsFunc(request.appendRequestedLocks(nil),
		func(want LockRequest) bool { return !permissions.Allows(authz.Acquire, want.Path) }) {
		return nil // let the permission check reject it without revealing routes
	}
	return rejection
}

// routeTokenFloor returns the minimum floor for grants on path. It fences out tokens that other clusters
// issued for the path, which the local lock record does not reflect.
func (st *state) routeTokenFloor(path string) Token {
	if st.federation == nil {
		return 0
	}
	return Token(st.federation.table.Routes.Find(path).Version)
}

// cloneAsInactive returns the inactive routing state for a new epoch. A restored table cannot be trusted,
// because ranges may have moved since the backup.
func (f *federationState) cloneAsInactive(first Token) *federationState {
	if f == nil {
		return nil
	}
	table := *f.table
	table.Active = false
	table.Clusters = table.Clusters.Merge(routes.Cluster{Name: table.Cluster, Epoch: uint64(first)})
	return &federationState{table: &table}
}

func (tx *applyContext) rejectRouteConflict(format string, args ...any) *Rejected {
	return &Rejected{Reason: ReasonRouteConflict, Detail: fmt.Sprintf(format, args...), Position: tx.position()}
}

// checkRoutingTable checks that the table is valid, that no Route.Version or drain number exceeds the
// token counter, and that any draining range is served by this cluster.
func checkRoutingTable(e *Engine) error {
	f := e.federation
	if f == nil {
		return nil
	}
	if err := f.table.Validate(); err != nil {
		return err
	}
	if highest := max(Token(f.table.MaxToken()), f.drain.DrainNumber); highest > e.lastToken {
		return violationf("number %d after the last token, %d", highest, e.lastToken)
	}
	if f.drain != (ActiveDrain{}) && (f.drain.Range.Validate() != nil || e.checkDrain(f.drain.Range, f.drain.TargetCluster) != nil) {
		return violationf("%v cannot be drained for %q", f.drain.Range, f.drain.TargetCluster)
	}
	return nil
}

// Minimum encoded sizes.
const (
	minRouteBytes          = 8
	minClusterBytes        = 6
	minCopiedValueBytes    = 11
	minRangeCopyFenceBytes = 4
)

func (x codec) pathRange(r *routes.Range) codec {
	return x.string(&r.Prefix).uint32(&r.FirstSlot).uint32(&r.SlotCount)
}

func (x codec) clusters(all *routes.Clusters) codec {
	x = encodeOrDecodeLength(x, (*[]routes.Cluster)(all), minClusterBytes)
	for i := range *all {
		c := &(*all)[i]
		x = x.string(&c.Name).uint(&c.Epoch).uint32(&c.StateChanges).uint32(&c.AddressRevision).
			addresses(&c.Addresses).addresses(&c.FormerAddresses)
	}
	return x
}

func (x codec) addresses(all *[]string) codec {
	x = encodeOrDecodeLength(x, all, 1)
	for i := range *all {
		x = x.string(&(*all)[i])
	}
	return x
}

func (x codec) table(t *routes.Table) codec {
	x = x.string(&t.Federation).string(&t.Cluster).bool(&t.Active).uint(&t.LastToken).clusters(&t.Clusters)
	x = encodeOrDecodeLength(x, (*[]routes.Route)(&t.Routes), minRouteBytes)
	for i := range t.Routes {
		r := &t.Routes[i]
		x = x.pathRange(&r.Range).string(&r.Cluster).uint(&r.Version).string(&r.SourceCluster).uint(&r.Digest).uint(&r.AcceptedVersion)
	}
	return x
}

func (x codec) copiedValue(v *CopiedValue) codec {
	x = x.string(&v.Path).string(&v.Data).version(&v.Version).string(&v.Principal).byte((*byte)(&v.Kind)).string(&v.ID)
	x = encodeOrDecodeOptional(x, &v.Bucket, codec.bucket)
	x = encodeOrDecodeOptional(x, &v.Run, codec.jobRun)
	return x.string(&v.NonceHash).duration(&v.ExpiresIn).string(&v.Floor)
}

func (x codec) copiedValues(values *[]CopiedValue) codec {
	x = encodeOrDecodeLength(x, values, minCopiedValueBytes)
	for i := range *values {
		x = x.copiedValue(&(*values)[i])
	}
	return x
}

// federation encodes the last section of the snapshot header. The section is omitted for standalone clusters.
func (x codec) federation(st *state) codec {
	if !x.isEncoding() && len(x.data) > 0 {
		st.federation = &federationState{table: new(routes.Table)}
	}
	f := st.federation
	if f == nil {
		return x
	}
	x = x.table(f.table).pathRange(&f.drain.Range).string(&f.drain.TargetCluster).token(&f.drain.DrainNumber).logTime(&f.drain.ExpiresAt)
	x = x.bool(&f.drain.Writable)
	x = encodeOrDecodeLength(x.uint(&f.appliedCopyRequestCount), &f.copyFences, minRangeCopyFenceBytes)
	for i := range f.copyFences {
		x = x.pathRange(&f.copyFences[i].Range).token(&f.copyFences[i].fencingNumber)
	}
	return x
}
