package workload

import (
	"context"
	"slices"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/chaos/plan"
	"lockstep/client"
	"lockstep/linearizability/history"
)

// lockOrderViolationMaxWait replaces an unlimited wait that could deadlock because it violates the lock order.
const lockOrderViolationMaxWait = 2 * time.Second

// withTimeout derives a context that times out after d on the process's clock. If d is zero, there is no timeout.
func (p *clientProcess) withTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	if d == 0 {
		return context.WithCancel(ctx)
	}
	return clockwork.WithTimeout(ctx, p.monoClock, d)
}

type acquireRequest struct {
	*plan.Acquire
	session     *client.Session
	lockOptions []client.LockOption
	mode        client.Mode
	waitLimit   time.Duration
}

func (w *worker) newAcquireRequest(session *client.Session, step *plan.Acquire) acquireRequest {
	req := acquireRequest{Acquire: step, session: session, mode: client.Mode(step.Mode), waitLimit: step.MaxWait}
	if step.Permits > 0 {
		req.mode, req.lockOptions = client.ModePermit, append(req.lockOptions, client.WithPermits(uint32(step.Permits), req.semaphoreSize()))
	} else if req.mode != client.ModeExclusive {
		req.lockOptions = append(req.lockOptions, client.WithMode(req.mode))
	}
	if step.HoldLimit > 0 {
		req.lockOptions = append(req.lockOptions, client.WithHold(step.HoldLimit))
	}
	if step.Persistent && step.HoldLimit > 0 { // without a hold limit, the grant would never expire
		req.lockOptions = append(req.lockOptions, client.WithPersistence())
	}
	if step.LockDelay > 0 {
		req.lockOptions = append(req.lockOptions, client.WithLockDelay(step.LockDelay))
	}
	if step.RevokeReleaseDelay > 0 {
		req.lockOptions = append(req.lockOptions, w.delayedReleaseOption(step.RevokeReleaseDelay))
	}
	if step.Owner > 0 {
		req.lockOptions = append(req.lockOptions, client.WithOwner(client.OwnerID(step.Owner)))
	}
	if req.waitLimit == plan.Forever && !w.canWaitForever(step.Path, session, client.OwnerID(step.Owner)) {
		req.waitLimit = lockOrderViolationMaxWait
	}
	return req
}

// grantWillExpire reports whether the grant is guaranteed to expire. That is not the case with an explicit owner
// ID, because a reentrant acquire keeps the existing grant's hold limit, which may be unlimited.
func (r acquireRequest) grantWillExpire() bool { return r.HoldLimit > 0 && r.Owner == 0 }

// semaphoreSize returns the semaphore size, or 0 for a regular lock.
func (r acquireRequest) semaphoreSize() uint32 { return uint32(max(r.TotalPermits, r.Permits)) }

// canWaitForever reports whether the worker can wait for path indefinitely without risking a deadlock.
//
// In namespaces with deadlock resolution, all of the worker's grants must belong to the waiting owner,
// or the server cannot see the cycle. Elsewhere, workers avoid deadlocks by acquiring locks in path
// order, or in namespace order if locks are hierarchical. Ordering is not sufficient in plans with
// multi-lock requests, which can wait for a lock whose holder is queued behind them.
func (w *worker) canWaitForever(path string, session *client.Session, owner client.OwnerID) bool {
	p, hasMultiLock := w.cfg.Plan, w.cfg.Plan.HasMultiLockRequests()
	orderKey := func(path string) string {
		if p.MayBeHierarchical(path) {
			return plan.NamespaceOf(path)
		}
		return path
	}
	risksDeadlock := func(tracked *trackedGrant) bool {
		g := tracked.grant
		switch {
		case tracked.willExpire || g.Session().Context().Err() != nil:
			return false
		case p.ResolvesDeadlocks(g.Path()):
			return !p.ResolvesDeadlocks(path) || g.Session() != session || g.Owner() != owner
		default:
			return hasMultiLock || orderKey(g.Path()) >= orderKey(path)
		}
	}
	return !slices.ContainsFunc(w.grantsToReleaseLater, risksDeadlock) && !slices.ContainsFunc(w.abandonedGrants, risksDeadlock)
}

func (r acquireRequest) toHistoryCall(worker string, owner uint64) history.Call {
	c := callWithSession(r.session, history.Call{
		Worker: worker, Operation: history.OpAcquire, Owner: owner,
		Path: r.Path, Mode: history.Mode(r.mode), Wait: r.waitLimit, Hold: r.HoldLimit, LockDelay: r.LockDelay, Priority: uint32(r.Priority),
		Timeout: r.Timeout, YieldDelay: r.RevokeReleaseDelay,
	})
	if r.mode == client.ModePermit {
		c.Permits, c.TotalPermits = uint32(r.Permits), r.semaphoreSize()
	}
	if r.waitLimit == 0 {
		c.Operation = history.OpTryAcquire
	}
	return c
}

func (r acquireRequest) acquireOptions() (options []client.LockOption) {
	if r.Priority > 0 {
		options = append(options, client.WithPriority(uint32(r.Priority)))
	}
	if r.waitLimit != plan.Forever {
		options = append(options, client.WithWait(r.waitLimit))
	}
	return options
}

// nestedAcquireOptions returns lock options that nest the request under the owner's most recent
// grant, if any. That grant may belong to another worker, so the request can race with its release
// and with other nested requests.
func (w *worker) nestedAcquireOptions(req acquireRequest, owner client.OwnerID) []client.LockOption {
	for _, tracked := range slices.Backward(w.validityTracker.listGrants()) {
		if g := tracked.grant; w.sharedHandle == nil && g.Session() == req.session && g.Owner() == owner && g.Held() {
			return append(req.acquireOptions(), client.Within(g), client.Reentrant())
		}
	}
	return req.acquireOptions()
}

func (w *worker) runAcquire(ctx context.Context, step *plan.Acquire) bool {
	if step.API == plan.APIClientAcquire {
		return w.acquireViaClient(ctx, w.newAcquireRequest(nil, step))
	}
	if step.API == plan.APIClientDo {
		return w.acquireViaClientDo(ctx, w.newAcquireRequest(nil, step))
	}
	session := w.workerSession.sessionForPath(ctx, w.name, step.Path)
	if session == nil {
		return false
	}
	req := w.newAcquireRequest(session, step)
	if step.API == plan.APIDoFunc {
		return w.acquireViaLockDo(ctx, req)
	}
	return w.acquireViaHandle(ctx, req)
}

func (w *worker) acquireViaHandle(ctx context.Context, req acquireRequest) bool {
	handle := req.session.Lock(req.Path, req.lockOptions...)
	if req.ReentryCount > 0 && req.Owner == 0 {
		handle = req.session.Lock(req.Path, append(req.lockOptions, client.WithOwner(handle.Owner()))...)
	}
	if w.sharedHandle != nil {
		handle, req.session = w.sharedHandle, w.sharedHandle.Session()
	}
	var acquired []*trackedGrant
	for range 1 + req.ReentryCount {
		tracked := w.acquireAndTrack(ctx, req, handle)
		if tracked == nil {
			break
		}
		acquired = append(acquired, tracked)
	}
	if len(acquired) == 0 {
		return false
	}
	if w.onAcquired != nil {
		w.onAcquired()
	}
	w.lastGrant = acquired[0]
	w.useReleasedGrant(ctx)
	w.releasedGrant = nil
	w.holdAndWrite(ctx, req, acquired[0])
	w.applyEndAction(ctx, req, acquired)
	return true
}

// acquireAndTrack acquires through a handle and starts tracking the grant. It returns nil on failure.
func (w *worker) acquireAndTrack(ctx context.Context, req acquireRequest, handle *client.Lock) *trackedGrant {
	if ctx.Err() != nil {
		return nil // the process was stopped between reentrant acquires
	}
	ctx, cancel := w.withTimeout(ctx, req.Timeout)
	defer cancel()
	call := req.toHistoryCall(w.name, uint64(handle.Owner()))
	if handle == w.sharedHandle {
		call.Owner = placeholderOwnerBase + w.deps.NextOpID()
	}
	op := w.recordCall(call)
	g, err := handle.Acquire(ctx, w.nestedAcquireOptions(req, handle.Owner())...)
	if err != nil {
		w.recordError(op, call.Operation, err)
		return nil
	}
	return w.recordAndTrackGrant(op, req, g)
}

func (w *worker) recordAndTrackGrant(op uint64, req acquireRequest, g *client.Grant) *trackedGrant {
	w.recordGrantResult(op, g, req.mode)
	tracked := w.validityTracker.track(g, w.name, req.grantWillExpire())
	tracked.useAfterRelease = req.UseAfterRelease
	return tracked
}

// recordGrantResult records a successful result, or an unknown outcome if the same owner has since
// converted the grant.
func (w *worker) recordGrantResult(op uint64, g *client.Grant, mode client.Mode) {
	state := g.State()
	r := history.Return{
		Outcome: history.OutcomeOK, Session: uint64(g.Session().ID()), Token: uint64(state.Token), Floor: uint64(state.Floor),
	}
	if state.Mode != mode {
		r = history.Return{Outcome: history.OutcomeUnknown, Detail: "converted meanwhile"}
	}
	w.recordReturn(op, r)
}

// holdAndWrite keeps the grant for the step's duration while writing to the resource.
func (w *worker) holdAndWrite(ctx context.Context, req acquireRequest, tracked *trackedGrant) {
	grantCtx := tracked.grant.Context()
	deadline := w.monoClock.Now().Add(req.HoldFor)
	halfway := w.monoClock.Now().Add(req.HoldFor / 2)
	midHoldDone := req.ExtendTo == 0 && !req.Validate && req.ConvertTo == plan.ModeNone && req.ValueKind == plan.ValueNone
	for w.writeUnderGrant(ctx, tracked, true) {
		remaining := deadline.Sub(w.monoClock.Now())
		if !midHoldDone && (remaining <= req.HoldFor/2 || req.WriteInterval == 0) {
			w.sleepWhileHeld(ctx, grantCtx, halfway.Sub(w.monoClock.Now()))
			w.runMidHoldActions(ctx, req, tracked)
			midHoldDone = true
			remaining = deadline.Sub(w.monoClock.Now())
		}
		if remaining <= 0 {
			return
		}
		if !w.sleepWhileHeld(ctx, grantCtx, w.nextWriteDelay(req, tracked, remaining)) {
			w.validityTracker.checkValidity(tracked)
			return
		}
	}
}

// nextWriteDelay returns the delay until the next write, capped at remaining. It schedules a write just before the
// validity expires, to catch a server that expires grants early.
func (w *worker) nextWriteDelay(req acquireRequest, tracked *trackedGrant, remaining time.Duration) time.Duration {
	if req.WriteInterval == 0 {
		return remaining
	}
	if _, _, validFor := w.validityTracker.sampleValidity(tracked.grant); validFor > 2*coarsePreExpiryOffset {
		remaining = min(remaining, validFor-2*coarsePreExpiryOffset)
	}
	return min(remaining, req.WriteInterval)
}

// runMidHoldActions runs the actions scheduled for when half of HoldFor has elapsed.
func (w *worker) runMidHoldActions(ctx context.Context, req acquireRequest, tracked *trackedGrant) {
	if req.ExtendTo > 0 {
		w.extendGrant(ctx, req, tracked)
	}
	if req.Validate {
		w.validateOnServer(ctx, tracked)
	}
	if req.ValueKind != plan.ValueNone {
		w.writeValueAsHolder(ctx, req, tracked)
	}
	if req.ConvertTo != plan.ModeNone && ctx.Err() == nil {
		w.convertGrant(ctx, req, tracked, client.Mode(req.ConvertTo))
		w.writeUnderGrant(ctx, tracked, true)
	}
}

func (w *worker) runUpdateGrant(ctx context.Context, step *plan.UpdateGrant) bool {
	if len(w.grantsToReleaseLater) == 0 {
		return false
	}
	tracked := w.grantsToReleaseLater[step.GrantIndex%len(w.grantsToReleaseLater)]
	actions := plan.Acquire{
		Path: tracked.grant.Path(), ConvertTo: step.ConvertTo, MaxConvertWait: step.MaxConvertWait,
		ExtendTo: step.ExtendTo, Timeout: step.Timeout,
	}
	if step.WriteValue {
		actions.ValueKind = plan.ValueEphemeral
	}
	w.runMidHoldActions(ctx, acquireRequest{Acquire: &actions}, tracked)
	return true
}

// extendGrant extends a grant's hold limit. It ignores errors, because the oracles check the
// recorded traffic and the resulting validity.
func (w *worker) extendGrant(ctx context.Context, req acquireRequest, tracked *trackedGrant) {
	ctx, cancel := w.withTimeout(ctx, req.Timeout)
	defer cancel()
	_ = tracked.grant.Extend(ctx, req.ExtendTo)
	w.validityTracker.checkValidity(tracked)
}

func (w *worker) convertGrant(ctx context.Context, req acquireRequest, tracked *trackedGrant, mode client.Mode) {
	wait := req.MaxConvertWait
	if wait == plan.Forever && (len(w.grantsToReleaseLater)+len(w.abandonedGrants) > 0 || w.cfg.Plan.MayBeHierarchical(req.Path)) {
		// An unlimited wait could deadlock with a waiter for this worker's other locks, or with a
		// conversion on an ancestor or descendant.
		wait = lockOrderViolationMaxWait
	}
	var options []client.LockOption
	if wait != plan.Forever {
		options = append(options, client.WithWait(wait))
	}
	ctx, cancel := w.withTimeout(ctx, req.Timeout)
	defer cancel()
	g := tracked.grant
	c := w.newGrantHistoryCall(g, history.OpConvert)
	c.Mode = history.Mode(mode)
	c.Wait = wait
	c.Timeout = req.Timeout
	op := w.recordCall(c)
	w.validityTracker.scheduleCheckSoon(tracked)
	if err := g.Convert(ctx, mode, options...); err != nil {
		w.recordError(op, history.OpConvert, err)
		return
	}
	w.recordGrantResult(op, g, mode)
}

// sleepWhileHeld waits for d. It returns early if the grant becomes invalid or the safety phase ends.
func (w *worker) sleepWhileHeld(ctx, grantCtx context.Context, d time.Duration) bool {
	return w.sleepOrWake(ctx, d, grantCtx.Done(), w.deps.HealedCh)
}

// applyEndAction applies the step's EndAction. After healing, sessions are closed instead of abandoned,
// because each abandoned session would block the next waiter for a full TTL.
func (w *worker) applyEndAction(ctx context.Context, req acquireRequest, acquired []*trackedGrant) {
	end := req.EndAction
	if end == plan.EndActionAbandonSession && w.isHealed() {
		end = plan.EndActionCloseSession
	}
	switch end {
	case plan.EndActionRelease:
		w.releaseGrants(ctx, &acquired, 0)
	case plan.EndActionKeepGrant:
		for len(w.grantsToReleaseLater) >= maxGrantsToReleaseLater {
			w.releaseGrant(ctx, w.grantsToReleaseLater[0], 0)
			w.grantsToReleaseLater = w.grantsToReleaseLater[1:]
		}
		w.grantsToReleaseLater = append(w.grantsToReleaseLater, acquired...)
	case plan.EndActionAbandonGrant:
		w.abandonedGrants = append(w.abandonedGrants, acquired...)
	case plan.EndActionCloseSession:
		w.workerSession.discardSession(ctx, w.name, req.session, history.OpEndSession)
		w.untrackGrants(acquired)
	case plan.EndActionAbandonSession:
		w.workerSession.discardSession(ctx, w.name, req.session, history.OpAbandonSession)
		w.untrackGrants(acquired)
	case plan.EndActionCrash:
		w.deps.CrashProcess()
	}
}

// untrackGrants runs a final validity check on acquisitions whose session is gone.
func (w *worker) untrackGrants(acquired []*trackedGrant) {
	for _, tracked := range acquired {
		w.validityTracker.checkAndUntrack(tracked)
	}
}

// blockFunc is a function that Do runs under a lock.
type blockFunc = func(context.Context, *client.Grant) error

func (w *worker) acquireViaLockDo(ctx context.Context, req acquireRequest) bool {
	handle := req.session.Lock(req.Path, req.lockOptions...)
	return w.runBlock(ctx, req, uint64(handle.Owner()), func(ctx context.Context, block blockFunc) error {
		return handle.Do(ctx, block, w.nestedAcquireOptions(req, handle.Owner())...)
	})
}

func (w *worker) acquireViaClientDo(ctx context.Context, req acquireRequest) bool {
	return w.runBlock(ctx, req, placeholderOwnerBase+w.deps.NextOpID(), func(ctx context.Context, block blockFunc) error {
		return w.client.Do(ctx, req.Path, block, slices.Concat(req.lockOptions, req.acquireOptions())...)
	})
}

// runBlock runs a step through do, which calls one of the client's Do methods.
func (w *worker) runBlock(ctx context.Context, req acquireRequest, owner uint64, do func(context.Context, blockFunc) error) bool {
	ctx, cancel := w.withTimeout(ctx, req.Timeout)
	defer cancel()
	call := req.toHistoryCall(w.name, owner)
	call.IsBlock = true
	op := w.recordCall(call)
	var tracked *trackedGrant
	err := do(ctx, func(ctx context.Context, g *client.Grant) error {
		tracked = w.recordAndTrackGrant(op, req, g)
		w.lastGrant = tracked
		w.holdAndWrite(ctx, req, tracked)
		if req.IgnoreCancelFor > 0 && (ctx.Err() != nil || !g.Held()) {
			w.sleepUnlessHealed(context.WithoutCancel(ctx), req.IgnoreCancelFor)
		}
		call = w.prepareRelease(tracked)
		op = w.recordCall(call)
		return nil
	})
	if tracked == nil {
		w.recordError(op, call.Operation, err)
		return false
	}
	w.validityTracker.checkAndUntrack(tracked)
	// Do does not report that the release is still pending, so success only means that the release
	// has begun.
	if err == nil {
		w.recordReturn(op, history.Return{Outcome: history.OutcomeUnknown, Detail: "Do does not report the release outcome"})
	} else {
		w.recordError(op, call.Operation, err)
	}
	return true
}

// placeholderOwnerBase is the base for placeholder owner IDs, which are recorded when the client has not
// chosen the real owner yet.
const placeholderOwnerBase = 1 << 62
