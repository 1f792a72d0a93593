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

// MaxDrain is the longest that a drain can last without being renewed.
const MaxDrain = time.Minute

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
// View.RejectGive before proposing.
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

const drainIsOver = "the drain has ended because it timed out, another move canceled it, " +
	"or the cluster list changed: retry the move"

func (*Drain) lock() (string, authz.Permissions)         { return everything, authz.Admin }
func (*TransferRange) lock() (string, authz.Permissions) { return everything, authz.Admin }

func (c *Drain) check() error {
	return cmp.Or(
		c.checkHeader(), c.Range.Validate(), routes.ValidateName("cluster", c.TargetCluster), checkSpan("drain", c.Timeout, 0, MaxDrain),
	)
}

func (c *TransferRange) check() error {
	return cmp.Or(c.checkHeader(), checkSome("drain number", c.DrainNumber > 0))
}

// Draining returns the drain in progress, if any.
func (st *state) Draining() ActiveDrain {
	if st.federation == nil {
		return ActiveDrain{}
	}
	return st.federation.drain
}

func (e *Engine) drain(_ *session, c *Drain) Result {
	d := e.Draining()
	if c.DrainNumber != 0 && c.DrainNumber != d.DrainNumber {
		return e.rejectRoutes(drainIsOver)
	}
	if rejection := e.checkDrain(c.Range, c.TargetCluster); rejection != nil {
		return rejection
	}
	if d.DrainNumber == 0 {
		e.lastToken++
		d = ActiveDrain{Range: c.Range, TargetCluster: c.TargetCluster, DrainNumber: e.lastToken, Writable: true}
	}
	if d.Range != c.Range || d.TargetCluster != c.TargetCluster {
		rejection := e.rejectRoutes("%v is already being moved to %s: try again when that move has finished", d.Range, d.TargetCluster)
		rejection.RetryAfter = d.ExpiresAt.Sub(e.time)
		return rejection
	}
	d.ExpiresAt = logtime.Add(e.time, c.Timeout)
	d.Writable = d.Writable && c.Writable
	e.putDrain(d)
	e.lapseDrain()
	return &Drained{DrainNumber: d.DrainNumber, Position: e.position()}
}

// checkDrain returns a rejection if r cannot be moved to the given cluster.
func (e *Engine) checkDrain(r routes.Range, to string) Result {
	if rejection := e.checkConfirmed(); rejection != nil {
		return rejection
	}
	table := e.Routes()
	target, known := table.Clusters.Find(to)
	switch prefixes := table.Routes.Prefixes(); {
	case !known || target.State() != routes.Active || to == table.Cluster:
		return e.rejectRoutes("invalid target %s: must be another active cluster in the federation; see `lockstep routes`", to)
	case (r.SlotCount != 0) != table.Routes.IsSpread(r.Prefix):
		return e.rejectRoutes("cannot move %v: spread namespaces must be moved by slot, and other namespaces as a whole", r)
	case !table.ServesRange(r):
		return e.rejectRoutes("cluster %s does not own all of %v: see `lockstep routes`", table.Cluster, r)
	case len(prefixes) > routes.MaxNamespaces && !slices.Contains(prefixes, r.Prefix):
		return e.rejectRoutes("at most %d namespaces can have routes: move / instead, or spread a large namespace", routes.MaxNamespaces)
	}
	return nil
}

func (e *Engine) putDrain(d ActiveDrain) {
	next := *e.federation
	changed := next.drain.DrainNumber != d.DrainNumber
	next.drain = d
	e.federation = &next
	if changed {
		e.reroute()
	}
}

// lapseDrain cancels the current drain if it has timed out.
func (e *Engine) lapseDrain() {
	if f := e.federation; f != nil && f.drain.DrainNumber != 0 && f.drain.ExpiresAt <= e.time {
		e.putDrain(ActiveDrain{})
	}
}

// RejectGive validates a TransferRange before it is proposed and returns nil if it may proceed. A
// stale view is safe because an idle, frozen range cannot change, and Apply rejects the command if the
// drain has ended. The cost is linear in the number of locks in the namespace.
func (v *View) RejectGive(c *TransferRange) *Rejected {
	d := v.Draining()
	switch {
	case c.DrainNumber > v.lastToken:
		return &Rejected{Reason: ReasonRouteConflict, Detail: "the drain has not started"}
	case c.DrainNumber != d.DrainNumber:
		return nil // let Apply decide, since this may be a retry of a successful request
	case d.Writable:
		return &Rejected{Reason: ReasonRouteConflict, Detail: "the range is still writable: freeze it before copying it"}
	}
	switch summary := v.Summarize(d.Range); {
	case summary.BusyLocks > 0:
		return &Rejected{Reason: ReasonRouteConflict, Detail: "the range is still in use: wait until it is idle"}
	case summary.Digest != c.Digest:
		return &Rejected{Reason: ReasonRouteConflict, Detail: "the values on the target do not match the source: retry the move"}
	}
	return nil
}

func (e *Engine) transferRange(s *session, c *TransferRange) Result {
	d := e.Draining()
	if c.DrainNumber != d.DrainNumber {
		return e.rejectRoutes(drainIsOver)
	}
	next := *e.Routes()
	next.Routes = next.Routes.With(routes.Route{
		Range: d.Range, Cluster: d.TargetCluster, Version: uint64(e.lastToken + 1), SourceCluster: next.Cluster, Digest: c.Digest,
	})
	return e.putTable(s, d.Range.Prefix, next)
}

// During a drain, requesters that already hold a lock in the range move to the front of their queues, because
// the range cannot become idle until they finish. All other waiters in the range are parked, which means that
// they stay queued but cannot be granted. Their order is preserved in case the move is aborted.

// maxDrainScan limits the number of paths that nestedInDrain and affectedByDrain examine. Missing a path
// can cause a move to time out, but does not affect safety.
const maxDrainScan = 256

// isDraining reports whether a path is in the draining range.
func (st *state) isDraining(path string) bool {
	f := st.federation
	return f != nil && f.drain.DrainNumber != 0 && f.table.Routes.Contains(f.drain.Range, path)
}

// nestedInDrain reports whether an owner or any of its outer owners has a grant in the draining range.
// Only "/" and slot ranges require a scan, because their paths are not contiguous.
func (st *state) nestedInDrain(id SessionID, owner OwnerID) bool {
	if st.federation == nil || st.federation.drain.DrainNumber == 0 {
		return false
	}
	s, _ := cow.Get(&st.sessions, id)
	prefix, examined := st.federation.drain.Range.Prefix, 0
	for _, o := range append([]EnclosingOwner{{id, owner}}, s.outers()...) {
		holder, found := cow.Get(&st.sessions, o.Session)
		if !found {
			continue
		}
		if holder.holdsAny(o.Owner, prefix) && st.isDraining(prefix) {
			return true
		}
		for _, intent := range [...]Mode{IntentShared, IntentExclusive} {
			for k := range holder.ownedFrom(ownKey{o.Owner, intent, strings.TrimSuffix(prefix, "/") + "/"}) {
				if k.owner != o.Owner || k.intent != intent || !lockpath.Contains(prefix, k.path) || examined == maxDrainScan {
					break
				}
				if st.isDraining(k.path) {
					return true
				}
				examined++
			}
		}
	}
	return false
}

func (st *state) needsDrainingRange(w *waiter) bool {
	return slices.ContainsFunc(w.requested, func(r LockRequest) bool { return st.isDraining(r.Path) })
}

// affectedByDrain reports whether w needs a lock in the draining range, or conflicts with another
// waiter that does.
func (lr *lockReader) affectedByDrain(w *waiter) bool {
	if lr.needsDrainingRange(w) {
		return true
	}
	examined := 0
	for _, p := range w.places {
		l, found := lr.findLock(p.path)
		if !found || l.line == nil {
			continue
		}
		for m := range queue.Blockers(p.mode).All() {
			for other := range queue.InMode(&l.line.waiters, m, queue.Last) {
				if lr.needsDrainingRange(other) {
					return true
				}
				examined += len(other.requested)
				if examined >= maxDrainScan {
					return false
				}
			}
		}
	}
	return false
}

// mustPark reports whether the drain forbids granting a waiter.
func (st *state) mustPark(w *waiter) bool {
	return st.needsDrainingRange(w) && w.convert == 0 && !st.nestedInDrain(w.session, w.owner)
}

// hasMoved reports whether a waiter needs a lock that the cluster no longer serves. Conversions are
// exempt because their grants remain in this cluster.
func (st *state) hasMoved(w *waiter) bool {
	return w.convert == 0 && slices.ContainsFunc(w.requested, func(r LockRequest) bool { return !st.Routes().Serves(r.Path) })
}

// park prevents w from being granted during a drain by replacing it with a copy that settle ignores.
func (e *Engine) park(w *waiter) {
	parked := *w
	parked.parked = true
	e.queueAgain(e.dequeue(w), &parked)
	e.reexamine(&parked)
	if w.key.Nested { // it no longer holds a lock in the range, so it loses its priority
		e.requeued.from(1)
	}
}

// reroute starts updating all waiters after the drain or the routes have changed.
func (e *Engine) reroute() {
	if cow.Len(&e.waiting) > 0 {
		e.requeued.from(1)
		e.requeue(requeuedAtOnce)
	}
}

// waitersFollowRoutes checks that, once requeueing has finished, no request is waiting for another
// cluster's lock, and waiters are parked or promoted only during a drain.
func waitersFollowRoutes(e *Engine, w *waiter) error {
	switch {
	case e.requeued.next != 0:
	case e.hasMoved(w):
		return violated("its lock has moved")
	case (w.parked || w.key.Nested) && e.Draining().DrainNumber == 0:
		return violated("parked: %v, nested: %v, without a drain", w.parked, w.key.Nested)
	}
	return nil
}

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
