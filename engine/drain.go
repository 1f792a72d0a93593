package engine

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"lockstep/api/lockpath"
	"lockstep/api/routes"
	"lockstep/engine/authz"
	"lockstep/engine/cow"
	"lockstep/engine/logtime"
	"lockstep/engine/queue"
)

// MaxDrainTimeout is the longest that a drain can last without being renewed.
const MaxDrainTimeout = time.Minute

// Drain starts, extends or cancels the drain of a range. During a drain, a lock in the range is granted only to
// requesters that already hold a lock there, directly or through an outer owner. Once the range becomes idle, it
// therefore stays idle. Other waiters remain queued, and other new requests are rejected with ReasonMoving.
//
// A cluster runs one drain at a time. Concurrent moves with the same range and target share it.
//
//lockstep:command 33
type Drain struct {
	Request
	Range         routes.Range
	TargetCluster string
	// DrainNumber identifies the drain to extend or cancel. Use 0 to start a new drain.
	DrainNumber Token
	// Timeout is the drain timeout, measured from now in log time. A value of 0 cancels the drain.
	Timeout time.Duration
	// Writable allows writes that do not require a grant to continue, because holders may need them to finish
	// their work. The first Drain without this flag makes the range read-only so that it can be copied.
	Writable bool
}

// Drained is the response to Drain.
//
//lockstep:response 17
type Drained struct {
	DrainNumber Token
	Position    Position
}

// TransferRange routes a drained range to the target cluster. This is the commit point of a move. The
// route remains pending, and the source keeps its copy, until the target applies AcceptRange.
//
// A range may be too large to scan while applying one entry, so the leader validates it with
// View.CheckTransferRange before proposing.
//
//lockstep:command 34
type TransferRange struct {
	Request
	DrainNumber Token
	// Digest is the digest of the target's copy. It must be read after the target has applied a
	// CopyValues command with this Number.
	Digest uint64
}

// ActiveDrain describes the drain in progress. The zero value means that there is none.
type ActiveDrain struct {
	Range         routes.Range
	TargetCluster string
	DrainNumber   Token
	ExpiresAt     LogTime
	// Writable is true until a Drain command freezes the range.
	Writable bool
}

const drainEndedDetail = "the drain has ended because it timed out, another move canceled it, " +
	"or the cluster list changed: retry the move"

func (*Drain) pathAndPermission() (string, authz.Permissions) { return rootPath, authz.Admin }

func (*TransferRange) pathAndPermission() (string, authz.Permissions) { return rootPath, authz.Admin }

func (d *Drain) validate() error {
	return cmp.Or(
		d.checkHeader(), d.Range.Validate(), routes.ValidateName("cluster", d.TargetCluster),
		checkDuration("drain", d.Timeout, 0, MaxDrainTimeout),
	)
}

func (r *TransferRange) validate() error {
	return cmp.Or(r.checkHeader(), checkRequiredField("drain number", r.DrainNumber > 0))
}

// ActiveDrain returns the drain in progress, if any.
func (st *state) ActiveDrain() ActiveDrain {
	if st.federation == nil {
		return ActiveDrain{}
	}
	return st.federation.drain
}

func (e *Engine) updateDrain(_ *session, c *Drain) Result {
	d := e.ActiveDrain()
	if c.DrainNumber != 0 && c.DrainNumber != d.DrainNumber {
		return e.rejectRouteConflict(drainEndedDetail)
	}
	if rejection := e.checkDrain(c.Range, c.TargetCluster); rejection != nil {
		return rejection
	}
	if d.DrainNumber == 0 {
		e.lastToken++
		d = ActiveDrain{Range: c.Range, TargetCluster: c.TargetCluster, DrainNumber: e.lastToken, Writable: true}
	}
	if d.Range != c.Range || d.TargetCluster != c.TargetCluster {
		rejection := e.rejectRouteConflict("%v is already being moved to %s: try again when that move has finished", d.Range, d.TargetCluster)
		rejection.RetryAfter = d.ExpiresAt.Sub(e.logTime)
		return rejection
	}
	d.ExpiresAt = logtime.Add(e.logTime, c.Timeout)
	d.Writable = d.Writable && c.Writable
	e.storeDrain(d)
	e.expireDrain()
	return &Drained{DrainNumber: d.DrainNumber, Position: e.position()}
}

// checkDrain returns a rejection if r cannot be moved to the given cluster.
func (e *Engine) checkDrain(r routes.Range, to string) Result {
	if rejection := e.checkClusterActive(); rejection != nil {
		return rejection
	}
	table := e.Routes()
	target, known := table.Clusters.Find(to)
	switch prefixes := table.Routes.Prefixes(); {
	case !known || target.State() != routes.StateActive || to == table.Cluster:
		return e.rejectRouteConflict("invalid target %s: must be another active cluster in the federation; see `lockstep routes`", to)
	case (r.SlotCount != 0) != table.Routes.IsSpread(r.Prefix):
		return e.rejectRouteConflict("cannot move %v: spread namespaces must be moved by slot, and other namespaces as a whole", r)
	case !table.ServesRange(r):
		return e.rejectRouteConflict("cluster %s does not own all of %v: see `lockstep routes`", table.Cluster, r)
	case len(prefixes) > routes.MaxRoutedNamespaces && !slices.Contains(prefixes, r.Prefix):
		return e.rejectRouteConflict("at most %d namespaces can have routes: move / instead, or spread a large namespace",
			routes.MaxRoutedNamespaces)
	}
	return nil
}

func (e *Engine) storeDrain(d ActiveDrain) {
	next := *e.federation
	changed := next.drain.DrainNumber != d.DrainNumber
	next.drain = d
	e.federation = &next
	if changed {
		e.requeueAfterRouteChange()
	}
}

func (e *Engine) expireDrain() {
	if f := e.federation; f != nil && f.drain.DrainNumber != 0 && f.drain.ExpiresAt <= e.logTime {
		e.storeDrain(ActiveDrain{})
	}
}

// CheckTransferRange validates a TransferRange before it is proposed and returns nil if it may proceed. A
// stale view is safe because an idle, frozen range cannot change, and Apply rejects the command if the
// drain has ended. The cost is linear in the number of locks in the namespace.
func (v *View) CheckTransferRange(c *TransferRange) *Rejected {
	d := v.ActiveDrain()
	switch {
	case c.DrainNumber > v.lastToken:
		return &Rejected{Reason: ReasonRouteConflict, Detail: "the drain has not started"}
	case c.DrainNumber != d.DrainNumber:
		return nil // let Apply decide, since this may be a retry of a successful request
	case d.Writable:
		return &Rejected{Reason: ReasonRouteConflict, Detail: "the range is still writable: freeze it before copying it"}
	}
	switch summary := v.SummarizeRange(d.Range); {
	case summary.BusyLocks > 0:
		return &Rejected{Reason: ReasonRouteConflict, Detail: "the range is still in use: wait until it is idle"}
	case summary.Digest != c.Digest:
		return &Rejected{Reason: ReasonRouteConflict, Detail: "the values on the target do not match the source: retry the move"}
	}
	return nil
}

func (e *Engine) transferRange(s *session, c *TransferRange) Result {
	d := e.ActiveDrain()
	if c.DrainNumber != d.DrainNumber {
		return e.rejectRouteConflict(drainEndedDetail)
	}
	next := *e.Routes()
	next.Routes = next.Routes.WithRoute(routes.Route{
		Range: d.Range, Cluster: d.TargetCluster, Version: uint64(e.lastToken + 1), SourceCluster: next.Cluster, Digest: c.Digest,
	})
	return e.storeRoutingTable(s, d.Range.Prefix, next)
}

// During a drain, requesters that already hold a lock in the range move to the front of their queues, because
// the range cannot become idle until they finish. All other waiters in the range are parked, which means that
// they stay queued but cannot be granted. Their order is preserved in case the move is aborted.

// maxPathsScannedForDrain limits the number of paths that holdsDrainingLock and isAffectedByDrain examine. Missing a path
// can cause a move to time out, but does not affect safety.
const maxPathsScannedForDrain = 256

func (st *state) isPathDraining(path string) bool {
	f := st.federation
	return f != nil && f.drain.DrainNumber != 0 && f.table.Routes.RangeContains(f.drain.Range, path)
}

// holdsDrainingLock reports whether an owner or any of its outer owners has a grant in the draining range.
// Only "/" and slot ranges require a scan, because their paths are not contiguous.
func (st *state) holdsDrainingLock(id SessionID, owner OwnerID) bool {
	if st.federation == nil || st.federation.drain.DrainNumber == 0 {
		return false
	}
	s, _ := cow.Get(&st.sessions, id)
	prefix, examined := st.federation.drain.Range.Prefix, 0
	for _, o := range append([]EnclosingOwner{{id, owner}}, s.enclosingOwners()...) {
		holder, found := cow.Get(&st.sessions, o.Session)
		if !found {
			continue
		}
		if holder.ownerHoldsLock(o.Owner, prefix) && st.isPathDraining(prefix) {
			return true
		}
		for _, intent := range [...]Mode{IntentShared, IntentExclusive} {
			for k := range holder.ownerGrantsFrom(ownerGrantKey{o.Owner, intent, strings.TrimSuffix(prefix, "/") + "/"}) {
				if k.owner != o.Owner || k.intent != intent || !lockpath.Contains(prefix, k.path) || examined == maxPathsScannedForDrain {
					break
				}
				if st.isPathDraining(k.path) {
					return true
				}
				examined++
			}
		}
	}
	return false
}

func (st *state) needsDrainingRange(w *waiter) bool {
	return slices.ContainsFunc(w.requestedLocks, func(r LockRequest) bool { return st.isPathDraining(r.Path) })
}

// isAffectedByDrain reports whether w needs a lock in the draining range, or conflicts with another
// waiter that does.
func (lr *lockReader) isAffectedByDrain(w *waiter) bool {
	if lr.needsDrainingRange(w) {
		return true
	}
	examined := 0
	for _, p := range w.queueSlots {
		l, found := lr.findLock(p.path)
		if !found || l.queue == nil {
			continue
		}
		for m := range queue.BlockingModes(p.mode).All() {
			for other := range queue.AheadInMode(&l.queue.waiters, m, queue.MaxKey) {
				if lr.needsDrainingRange(other) {
					return true
				}
				examined += len(other.requestedLocks)
				if examined >= maxPathsScannedForDrain {
					return false
				}
			}
		}
	}
	return false
}

func (st *state) mustParkForDrain(w *waiter) bool {
	return st.needsDrainingRange(w) && w.convertingToken == 0 && !st.holdsDrainingLock(w.session, w.owner)
}

// needsUnservedLock reports whether a waiter needs a lock that the cluster no longer serves. Conversions are
// exempt because their grants remain in this cluster.
func (st *state) needsUnservedLock(w *waiter) bool {
	return w.convertingToken == 0 && slices.ContainsFunc(w.requestedLocks, func(r LockRequest) bool { return !st.Routes().ServesPath(r.Path) })
}

// parkWaiter prevents w from being granted during a drain by replacing it with a copy that grantUnblockedWaiters ignores.
func (e *Engine) parkWaiter(w *waiter) {
	parked := *w
	parked.parkedByDrain = true
	e.insertWaiter(e.dequeueWaiter(w), &parked)
	e.reevaluateWaiter(&parked)
	if w.queueKey.HoldsDrainingLock { // it no longer holds a lock in the range, so it loses its priority
		e.requeueScan.scheduleFrom(1)
	}
}

// requeueAfterRouteChange starts updating all waiters after the drain or the routes have changed.
func (e *Engine) requeueAfterRouteChange() {
	if cow.Len(&e.waitersByID) > 0 {
		e.requeueScan.scheduleFrom(1)
		e.requeueWaiters(immediateRequeueBudget)
	}
}

// checkWaiterRoutes checks that, once requeueing has finished, no request is waiting for another
// cluster's lock, and waiters are parked or promoted only during a drain.
func checkWaiterRoutes(e *Engine, w *waiter) error {
	switch {
	case e.requeueScan.nextID != 0:
	case e.needsUnservedLock(w):
		return violationf("its lock has moved")
	case (w.parkedByDrain || w.queueKey.HoldsDrainingLock) && e.ActiveDrain().DrainNumber == 0:
		return violationf("parked: %v, nested: %v, without a drain", w.parkedByDrain, w.queueKey.HoldsDrainingLock)
	}
	return nil
}

// AcceptRange completes a move. The target starts serving the range if its copy matches the pending
// route's digest.
//
// A range may be too large to hash while applying one entry. Instead, the leader verifies Digest and CopyRequests
// with View.CheckAcceptRange before proposing, and Apply only checks that the copy has not changed since.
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
	rangeNotPendingDetail  = "the range is not waiting for this cluster to accept it: see `lockstep routes`"
	rangeCopyChangedDetail = "the copy of the range has changed since its digest was read: run `lockstep routes sync`"
)

func (*AcceptRange) pathAndPermission() (string, authz.Permissions) { return rootPath, authz.Admin }

func (r *AcceptRange) validate() error { return cmp.Or(r.checkHeader(), r.Range.Validate()) }

// findPendingRoute looks up a pending route to this cluster by exact range and number. The cluster must be active.
func (st *state) findPendingRoute(r routes.Range, number Token) (routes.Route, bool) {
	table := st.Routes()
	if table == nil || !table.Active {
		return routes.Route{}, false
	}
	for _, route := range table.Routes {
		if route.Range == r && Token(route.Version) == number {
			return route, table.IsMoveTarget(route)
		}
	}
	return routes.Route{}, false
}

// CheckAcceptRange validates an AcceptRange before it is proposed and returns nil if it may proceed. A
// stale view is safe because only CopyValues can modify a pending range with no holders, and Apply
// detects that. The cost is linear in the number of locks in the namespace.
func (v *View) CheckAcceptRange(c *AcceptRange) *Rejected {
	isLater := func(r routes.Route) bool { return Token(r.Version) > c.RouteVersion }
	if table := v.Routes(); table != nil && slices.ContainsFunc(table.Routes.ClipToRange(c.Range), isLater) {
		return nil // Apply rejects it unless it is a retry of a successful request
	}
	if _, pending := v.findPendingRoute(c.Range, c.RouteVersion); !pending {
		return &Rejected{Reason: ReasonRouteConflict, Detail: rangeNotPendingDetail}
	}
	for l := range v.locksInRange(c.Range, "") {
		if l.holders.len() > 0 { // ending a grant could still change a value or run record
			return &Rejected{Reason: ReasonRouteConflict, Detail: "the range still has grants from a backup: run `lockstep routes sync`"}
		}
	}
	if summary := v.SummarizeRange(c.Range); summary.Digest != c.Digest || summary.CopyRequests != c.CopyRequests {
		return &Rejected{Reason: ReasonRouteConflict, Detail: rangeCopyChangedDetail}
	}
	return nil
}

func (e *Engine) acceptRange(s *session, c *AcceptRange) Result {
	switch route, pending := e.findPendingRoute(c.Range, c.RouteVersion); {
	case !pending:
		return e.rejectRouteConflict(rangeNotPendingDetail)
	case c.CopyRequests != e.federation.appliedCopyRequestCount:
		return e.rejectRouteConflict(rangeCopyChangedDetail)
	case c.Digest != route.Digest && !c.AllowLoss:
		return e.rejectRouteConflict("the copy of %v differs from what cluster %s sent: run `lockstep routes sync`", c.Range, route.SourceCluster)
	}
	// Allocate a new Route.Version instead of reusing the one that the source assigned. Otherwise,
	// restoring a backup could reinstate a move that an earlier restore rolled back.
	next, number := *e.Routes(), uint64(e.lastToken+1)
	next.Routes = next.Routes.WithRoute(routes.Route{Range: c.Range, Cluster: next.Cluster, Version: number, AcceptedVersion: number})
	return e.storeRoutingTable(s, c.Range.Prefix, next)
}
