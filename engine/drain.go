package engine

import (
	"cmp"
	"slices"
	"time"

	"lockstep/api/routes"
	"lockstep/engine/authz"
	"lockstep/engine/logtime"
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
