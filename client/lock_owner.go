package client

import (
	"context"
	"fmt"
	"slices"
	"sync"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/testprobe"
)

// Parent is a [*Grant] or [*Grants] in which a request can nest. See [Within].
type Parent interface{ grantList() []*Grant }

func (g *Grant) grantList() []*Grant {
	if g == nil {
		return nil
	}
	return []*Grant{g}
}

func (g *Grants) grantList() []*Grant {
	if g == nil {
		return nil
	}
	return g.grants
}

// Within nests a request inside an outer grant. The two share an owner, so the request can lock paths
// below the outer lock, and the server can detect deadlocks involving either. Requests are independent
// if Within is omitted or outer is nil.
//
// A grant can have only one child at a time, whether waiting or held. To nest more deeply, pass the
// innermost grant. Grants can be released in any order and are lost independently.
//
// The request fails immediately with:
//   - [ErrInvalid] and [ReasonSecondChild] if outer already has a child.
//   - [ErrHeld] and [ReasonDeadlock] if an enclosing grant has the same path. See [Reentrant].
//   - [ErrLost] if an enclosing grant is lost, including while the request is waiting.
//   - [ErrInvalid] if outer was released, or belongs to another client or another session in the same cluster.
//   - [ErrInvalid] and [ReasonCrossShard] if it would wait indefinitely in another cluster.
func Within(outer Parent) LockOption {
	return func(o *lockOptions) {
		if outer != nil {
			o.outerGrants = outer.grantList()
		}
	}
}

// Reentrant lets a single-lock request that uses [Within] share an enclosing grant for the same path.
// The enclosing grant must have at least the requested mode or number of permits. The lock is held
// until both grants are released. This option is not needed for a shared request inside a shared
// grant, and has no effect unless Within is also used.
func Reentrant() LockOption { return func(o *lockOptions) { o.reentrant = true } }

// lockCallChain is a chain of nested calls, the outermost first. It may span clusters.
type lockCallChain struct {
	// mu is acquired before Session.mu.
	mu    sync.Mutex
	calls []*lockCall
}

// lockCall tracks one Acquire call across retries, sessions and clusters.
type lockCall struct {
	chain *lockCallChain
	// enclosingGrants holds the grants that the outer calls held when this call started. It is cleared when
	// the call returns.
	enclosingGrants []*Grant
	ticket          *sendTicket
	metrics         *callMetrics

	// Guarded by chain.mu.
	hasReturned bool
	grants      []*Grant
}

// beginLockCall starts an Acquire call. It registers the call as the child of its outer grant, if any, and
// adds it to order. The caller must then call run.
func beginLockCall(c *Cluster, order *acquireSequencer, o *lockOptions, isShared bool, paths ...string) (*lockCall, error) {
	call := new(lockCall)
	if len(o.outerGrants) == 0 {
		call.chain = &lockCallChain{calls: []*lockCall{call}}
	} else if err := call.nestWithin(c, o.outerGrants); err != nil {
		err.Op, err.Path = "acquire", paths[0]
		c.metrics.startCall(paths[0]).endWait(context.Background(), nil, err)
		return nil, err
	}
	if call.isReentry(paths[0]) {
		paths = nil // reentry does not queue
	} else if !o.skipsMetrics {
		call.metrics = c.metrics.startCall(paths[0])
	}
	call.ticket = order.enqueue(paths, isShared)
	call.ticket.isNested = len(o.outerGrants) > 0 || o.owner != 0
	return call, nil
}

// nestWithin pushes the call onto the outer grants' call chain. The outer grants all come from the same request.
func (call *lockCall) nestWithin(c *Cluster, outer []*Grant) *Error {
	if other := outer[0].session.cluster; other != c && (c.isStandalone || !c.belongsToSameClient(other)) {
		return &Error{Err: ErrInvalid, Detail: "the outer grant belongs to another client"}
	}
	for _, g := range outer {
		if err := g.lossError(); err != nil {
			return newOuterGrantLostError(g, err)
		}
	}
	parent := outer[0].lockCall
	st := parent.chain
	st.mu.Lock()
	defer st.mu.Unlock()
	st.calls = slices.DeleteFunc(st.calls, func(c *lockCall) bool { return c.hasReturned && !slices.ContainsFunc(c.grants, (*Grant).isInUse) })
	if !slices.ContainsFunc(outer, (*Grant).isInUse) {
		return &Error{Err: ErrInvalid, Detail: fmt.Sprintf("the outer grant of %s was released", outer[0].Path())}
	}
	if st.calls[len(st.calls)-1] != parent {
		return &Error{Err: ErrInvalid, Reason: ReasonSecondChild, Detail: fmt.Sprintf(
			"another call is waiting or holding a lock within %s: nest in the innermost grant, "+
				"acquire the locks in one request (Session.Locks), or make independent calls without Within", outer[0].Path())}
	}
	for _, earlier := range st.calls {
		call.enclosingGrants = append(call.enclosingGrants, earlier.grants...)
	}
	call.chain, st.calls = st, append(st.calls, call)
	return nil
}

func newOuterGrantLostError(g *Grant, cause error) *Error {
	return &Error{Op: "acquire", Path: g.Path(), Err: ErrLost, Detail: "the outer grant is no longer held", Cause: cause}
}

// run calls acquire, records the grants, and returns handles for the application.
func (call *lockCall) run(ctx context.Context, acquire func(context.Context) ([]*Grant, error)) ([]*Grant, error) {
	var grants []*Grant
	lost, err := waitUnlessLost(ctx, call.enclosingGrants, func(ctx context.Context) (err error) {
		grants, err = acquire(ctx)
		return err
	})
	if lost != nil {
		err = newOuterGrantLostError(lost, err)
	}
	call.ticket.dequeue()
	call.metrics.endWait(ctx, grants, err)
	call.chain.mu.Lock()
	defer call.chain.mu.Unlock()
	call.hasReturned, call.grants = true, slices.Clone(grants)
	call.enclosingGrants = nil
	for i, g := range grants {
		grants[i] = g.newApplicationHandle()
	}
	return grants, err
}

// isReentry reports whether an enclosing grant already holds path, in which case the call never waits.
func (call *lockCall) isReentry(path string) bool {
	return slices.ContainsFunc(call.enclosingGrants, func(g *Grant) bool { return g.Path() == path && g.isInUse() })
}

// allGrants returns the grants of all calls in the chain, including released ones.
func (c *lockCallChain) allGrants() (grants []*Grant) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, call := range c.calls {
		grants = append(grants, call.grants...)
	}
	return grants
}

// outerGrantInCluster returns an enclosing grant in a cluster, or nil.
func (call *lockCall) outerGrantInCluster(c *Cluster) *Grant {
	for _, g := range call.enclosingGrants {
		if g.session.cluster == c && g.isInUse() {
			return g
		}
	}
	return nil
}

// isInUse reports whether the application may still be working under the grant.
func (g *Grant) isInUse() bool {
	g.session.mu.Lock()
	defer g.session.mu.Unlock()
	return !g.isDetached
}

// ownerCounts is a per-owner counter. Entries are deleted when they reach zero.
type ownerCounts map[OwnerID]int

func (c ownerCounts) decrement(owner OwnerID) {
	c[owner]--
	if c[owner] == 0 {
		delete(c, owner)
	}
}

// chooseOwnerLocked sets the request's owner. Only nested requests may share an owner that is in use.
func (a *acquireRequest) chooseOwnerLocked(o *lockOptions) error {
	s := a.session
	for _, g := range a.lockCall.enclosingGrants {
		if g.session != s || g.isDetached {
			continue
		}
		a.msg.Owner = uint64(g.Owner())
		if slices.ContainsFunc(a.locks, func(p requestedLock) bool { return p.lock.path == g.Path() }) {
			return a.reenterLocked(g, o)
		}
	}
	if a.owner() != 0 {
		return nil
	}
	// Reuse the handle's owner if possible, because deadlock schemes favor older owners.
	a.msg.Owner = uint64(a.locks[0].lock.owner)
	switch inUse := s.grants.refCountsByOwner[a.owner()] > 0; {
	case o.owner != 0 && inUse:
		return &Error{Op: a.op, Path: a.path, Err: ErrInvalid, Detail: fmt.Sprintf(
			"owner %d is already waiting for or holding a lock: to nest this call, pass Within with the outer grant", o.owner)}
	case o.owner == 0 && (inUse || !a.isOwnerIdleLocked()):
		a.msg.Owner = uint64(s.cluster.newOwner())
	}
	return nil
}

// reenterLocked makes the request reuse an enclosing grant for the same path, if the options allow it.
func (a *acquireRequest) reenterLocked(g *Grant, o *lockOptions) error {
	if cause := g.grantRecord.endCause; cause != nil {
		return newOuterGrantLostError(g, cause)
	}
	info := g.grantRecord.info
	covers := info.Mode.Covers(o.mode)
	if info.Mode == ModePermit || o.mode == ModePermit {
		covers = info.Mode == o.mode && o.totalPermits == g.lock.options.totalPermits && o.permits <= info.Permits
	}
	var advice string
	switch {
	case len(a.locks) > 1:
		advice = "remove it from this request"
	case !covers:
		advice = "acquire it there with the mode or permits that both calls need"
	case !o.reentrant && (info.Mode != ModeShared || o.mode != ModeShared):
		advice = "pass Reentrant to share its grant"
	default:
		a.msg.Mode, a.msg.Permits = lockstepv1.Mode(info.Mode), info.Permits
		a.reenteredGrant = g.grantRecord
		return nil
	}
	return &Error{
		Op: a.op, Path: a.path, Err: ErrHeld, Reason: ReasonDeadlock, Detail: fmt.Sprintf("an enclosing call holds %s: %s", g.Path(), advice),
	}
}

// isOwnerIdleLocked reports whether the owner can be reused. It must have no requests in flight and no
// abandoned grant that this request would reenter.
func (a *acquireRequest) isOwnerIdleLocked() bool {
	grants := &a.session.grants
	return grants.pendingRequestsByOwner[a.owner()] == 0 && !slices.ContainsFunc(a.locks, func(p requestedLock) bool {
		h := grants.get(a.owner(), p.lock.path)
		return h != nil && len(h.handles) == 0
	})
}

// awaitIdleOwnerLocked waits for the owner's background releases and withdrawals to finish.
func (a *acquireRequest) awaitIdleOwnerLocked(ctx context.Context) error {
	s, limited := a.session, ctx
	if timeout := s.cluster.cfg.RequestTimeout; timeout > 0 && !a.isOwnerIdleLocked() {
		var cancel context.CancelFunc
		limited, cancel = s.cluster.withTimeout(ctx, timeout)
		defer cancel()
	}
	for {
		if err := s.checkOpenLocked(a.op, a.path); err != nil || a.isOwnerIdleLocked() {
			return err
		}
		testprobe.Reached(testprobe.ClientAcquireWaitedForIdleOwner)
		if s.awaitChangeLocked(limited) {
			continue
		}
		if ctx.Err() != nil {
			return newNotSentError(ctx, a.op, a.path, ErrTimeout)
		}
		return &Error{Op: a.op, Path: a.path, Err: ErrUnavailable, Detail: "the owner's previous release or withdrawal is still unconfirmed"}
	}
}
