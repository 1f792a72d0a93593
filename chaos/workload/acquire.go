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

// boundedWait replaces an unlimited wait that could deadlock because it violates the lock order.
const boundedWait = 2 * time.Second

// within derives a context that times out after d on the process's clock. If d is zero, there is no timeout.
func (p *process) within(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	if d == 0 {
		return context.WithCancel(ctx)
	}
	return clockwork.WithTimeout(ctx, p.mono, d)
}

// lockRequest is an acquire step converted to the client library's types.
type lockRequest struct {
	*plan.Acquire
	session *client.Session
	options []client.LockOption
	mode    client.Mode
	wait    time.Duration
}

func (w *worker) lockRequest(session *client.Session, a *plan.Acquire) lockRequest {
	v := lockRequest{Acquire: a, session: session, mode: client.Mode(a.Mode), wait: a.MaxWait}
	if a.Permits > 0 {
		v.mode, v.options = client.ModePermit, append(v.options, client.WithPermits(uint32(a.Permits), v.of()))
	} else if v.mode != client.ModeExclusive {
		v.options = append(v.options, client.WithMode(v.mode))
	}
	if a.HoldLimit > 0 {
		v.options = append(v.options, client.WithHold(a.HoldLimit))
	}
	if a.Persistent && a.HoldLimit > 0 { // without a hold limit, the grant would never expire
		v.options = append(v.options, client.WithPersistence())
	}
	if a.LockDelay > 0 {
		v.options = append(v.options, client.WithLockDelay(a.LockDelay))
	}
	if a.RevokeDelay > 0 {
		v.options = append(v.options, w.yield(a.RevokeDelay))
	}
	if a.Owner > 0 {
		v.options = append(v.options, client.WithOwner(client.OwnerID(a.Owner)))
	}
	if v.wait == plan.Forever && !w.mayWait(a.Path, session, client.OwnerID(a.Owner)) {
		v.wait = boundedWait
	}
	return v
}

// timed reports whether the grant is guaranteed to expire. That is not the case with an explicit owner
// ID, because a reentrant acquire keeps the existing grant's hold limit, which may be unlimited.
func (v lockRequest) timed() bool { return v.HoldLimit > 0 && v.Owner == 0 }

// of returns the semaphore size, or 0 for a regular lock.
func (v lockRequest) of() uint32 { return uint32(max(v.TotalPermits, v.Permits)) }

// mayWait reports whether the worker can wait for path indefinitely without risking a deadlock.
//
// In namespaces with deadlock resolution, all of the worker's grants must belong to the waiting owner,
// or the server cannot see the cycle. Elsewhere, workers avoid deadlocks by acquiring locks in path
// order, or in namespace order if locks are hierarchical. Ordering is not sufficient in plans with
// multi-lock requests, which can wait for a lock whose holder is queued behind them.
func (w *worker) mayWait(path string, session *client.Session, owner client.OwnerID) bool {
	p, atOnce := w.cfg.Plan, w.cfg.Plan.HasMultiLockRequests()
	whole := func(path string) string {
		if p.MayBeHierarchical(path) {
			return plan.NamespaceOf(path)
		}
		return path
	}
	forever := func(h *heldLock) bool {
		g := h.grant
		switch {
		case h.timed || g.Session().Context().Err() != nil:
			return false
		case p.ResolvesDeadlocks(g.Path()):
			return !p.ResolvesDeadlocks(path) || g.Session() != session || g.Owner() != owner
		default:
			return atOnce || whole(g.Path()) >= whole(path)
		}
	}
	return !slices.ContainsFunc(w.kept, forever) && !slices.ContainsFunc(w.abandoned, forever)
}

// call returns the history record for an acquire.
func (v lockRequest) call(worker string, owner uint64) history.Call {
	c := in(v.session, history.Call{
		Worker: worker, Operation: history.OpAcquire, Owner: owner,
		Path: v.Path, Mode: history.Mode(v.mode), Wait: v.wait, Hold: v.HoldLimit, LockDelay: v.LockDelay, Priority: uint32(v.Priority),
		Timeout: v.Timeout, YieldDelay: v.RevokeDelay,
	})
	if v.mode == client.ModePermit {
		c.Permits, c.TotalPermits = uint32(v.Permits), v.of()
	}
	if v.wait == 0 {
		c.Operation = history.OpTryAcquire
	}
	return c
}

func (v lockRequest) acquireOptions() (options []client.LockOption) {
	if v.Priority > 0 {
		options = append(options, client.WithPriority(uint32(v.Priority)))
	}
	if v.wait != plan.Forever {
		options = append(options, client.WithWait(v.wait))
	}
	return options
}

// nestedOptions returns lock options that nest the request under the owner's most recent grant, if any. That
// grant may belong to another worker, so the request can race with its release and with other nested requests.
func (w *worker) nestedOptions(v lockRequest, owner client.OwnerID) []client.LockOption {
	for _, h := range slices.Backward(w.validities.all()) {
		if g := h.grant; w.shared == nil && g.Session() == v.session && g.Owner() == owner && g.Held() {
			return append(v.acquireOptions(), client.Within(g), client.Reentrant())
		}
	}
	return v.acquireOptions()
}

// acquire runs an acquire step.
func (w *worker) acquire(ctx context.Context, a *plan.Acquire) bool {
	if a.API == plan.APIClientAcquire {
		return w.throughClient(ctx, w.lockRequest(nil, a))
	}
	session := w.slot.sessionFor(ctx, w.name, a.Path)
	if session == nil {
		return false
	}
	v := w.lockRequest(session, a)
	if a.API == plan.APIDoFunc {
		return w.throughDo(ctx, v)
	}
	return w.throughHandle(ctx, v)
}

func (w *worker) throughHandle(ctx context.Context, v lockRequest) bool {
	handle := v.session.Lock(v.Path, v.options...)
	if v.Reentries > 0 && v.Owner == 0 {
		handle = v.session.Lock(v.Path, append(v.options, client.WithOwner(handle.Owner()))...)
	}
	if w.shared != nil {
		handle, v.session = w.shared, w.shared.Session()
	}
	var holdings []*heldLock
	for range 1 + v.Reentries {
		h := w.acquireOnce(ctx, v, handle)
		if h == nil {
			break
		}
		holdings = append(holdings, h)
	}
	if len(holdings) == 0 {
		return false
	}
	if w.acquired != nil {
		w.acquired()
	}
	w.last = holdings[0]
	w.useReleased(ctx)
	w.released = nil
	w.hold(ctx, v, holdings[0])
	w.endOf(ctx, v, holdings)
	return true
}

// acquireOnce acquires through a handle and starts tracking the grant. It returns nil on failure.
func (w *worker) acquireOnce(ctx context.Context, v lockRequest, handle *client.Lock) *heldLock {
	if ctx.Err() != nil {
		return nil // the process was stopped between reentrant acquires
	}
	ctx, cancel := w.within(ctx, v.Timeout)
	defer cancel()
	call := v.call(w.name, uint64(handle.Owner()))
	if handle == w.shared {
		call.Owner = placeholderOwner + w.deps.NextOp()
	}
	op := w.call(call)
	g, err := handle.Acquire(ctx, w.nestedOptions(v, handle.Owner())...)
	if err != nil {
		w.failed(op, call.Operation, err)
		return nil
	}
	return w.granted(op, v, g)
}

// granted records a grant and starts tracking its validity.
func (w *worker) granted(op uint64, v lockRequest, g *client.Grant) *heldLock {
	w.got(op, g, v.mode)
	h := w.validities.follow(g, w.name, v.timed())
	h.late = v.UseAfterRelease
	return h
}

// got records a successful result, or an unknown outcome if the same owner has since converted the grant.
func (w *worker) got(op uint64, g *client.Grant, mode client.Mode) {
	now := g.State()
	r := history.Return{
		Outcome: history.OutcomeOK, Session: uint64(g.Session().ID()), Token: uint64(now.Token), Floor: uint64(now.Floor),
	}
	if now.Mode != mode {
		r = history.Return{Outcome: history.OutcomeUnknown, Detail: "converted meanwhile"}
	}
	w.returned(op, r)
}

// hold keeps the grant for the step's duration while writing to the resource.
func (w *worker) hold(ctx context.Context, v lockRequest, h *heldLock) {
	held := h.grant.Context()
	until := w.mono.Now().Add(v.KeepFor)
	halfway := w.mono.Now().Add(v.KeepFor / 2)
	middle := v.ExtendTo == 0 && !v.Validate && v.ConvertTo == plan.ModeNone && v.ValueKind == plan.ValueNone
	for w.act(ctx, h, true) {
		left := until.Sub(w.mono.Now())
		if !middle && (left <= v.KeepFor/2 || v.WriteInterval == 0) {
			w.keep(ctx, held, halfway.Sub(w.mono.Now()))
			w.runMidHoldActions(ctx, v, h)
			middle = true
			left = until.Sub(w.mono.Now())
		}
		if left <= 0 {
			return
		}
		if !w.keep(ctx, held, w.nextAct(v, h, left)) {
			w.validities.ask(h)
			return
		}
	}
}

// nextAct returns the delay until the next write, capped at left. It schedules a write just before the
// validity expires, to catch a server that expires grants early.
func (w *worker) nextAct(v lockRequest, h *heldLock, left time.Duration) time.Duration {
	if v.WriteInterval == 0 {
		return left
	}
	if _, _, valid := w.validities.sample(h.grant); valid > 2*sharp {
		left = min(left, valid-2*sharp)
	}
	return min(left, v.WriteInterval)
}

// runMidHoldActions runs the actions scheduled for when half of KeepFor has elapsed.
func (w *worker) runMidHoldActions(ctx context.Context, v lockRequest, h *heldLock) {
	if v.ExtendTo > 0 {
		w.extend(ctx, v, h)
	}
	if v.Validate {
		w.validate(ctx, h)
	}
	if v.ValueKind != plan.ValueNone {
		w.writeAsHolder(ctx, v, h)
	}
	if v.ConvertTo != plan.ModeNone && ctx.Err() == nil {
		w.convert(ctx, v, h, client.Mode(v.ConvertTo))
		w.act(ctx, h, true)
	}
}

// extend extends a grant's hold limit. It ignores errors, because the oracles check the recorded traffic and the
// resulting validity.
func (w *worker) extend(ctx context.Context, v lockRequest, h *heldLock) {
	ctx, cancel := w.within(ctx, v.Timeout)
	defer cancel()
	_ = h.grant.Extend(ctx, v.ExtendTo)
	w.validities.ask(h)
}

func (w *worker) convert(ctx context.Context, v lockRequest, h *heldLock, to client.Mode) {
	wait := v.MaxConvertWait
	if wait == plan.Forever && (len(w.kept)+len(w.abandoned) > 0 || w.cfg.Plan.MayBeHierarchical(v.Path)) {
		// An unlimited wait could deadlock with a waiter for this worker's other locks, or with a
		// conversion on an ancestor or descendant.
		wait = boundedWait
	}
	var options []client.LockOption
	if wait != plan.Forever {
		options = append(options, client.WithWait(wait))
	}
	ctx, cancel := w.within(ctx, v.Timeout)
	defer cancel()
	g := h.grant
	c := w.about(g, history.OpConvert)
	c.Mode = history.Mode(to)
	c.Wait = wait
	c.Timeout = v.Timeout
	op := w.call(c)
	w.validities.askSoon(h)
	if err := g.Convert(ctx, to, options...); err != nil {
		w.failed(op, history.OpConvert, err)
		return
	}
	w.got(op, g, to)
}

// keep waits for d. It returns early if the grant becomes invalid or the safety phase ends.
func (w *worker) keep(ctx, held context.Context, d time.Duration) bool {
	return w.wait(ctx, d, held.Done(), w.deps.Healed)
}

// endOf applies the step's End action. After healing, sessions are closed instead of abandoned,
// because each abandoned session would block the next waiter for a full TTL.
func (w *worker) endOf(ctx context.Context, v lockRequest, holdings []*heldLock) {
	end := v.EndAction
	if end == plan.EndAbandonSession && w.healed() {
		end = plan.EndCloseSession
	}
	switch end {
	case plan.EndRelease:
		w.releaseAll(ctx, &holdings, 0)
	case plan.EndKeepGrant:
		for len(w.kept) >= maxKept {
			w.release(ctx, w.kept[0], 0)
			w.kept = w.kept[1:]
		}
		w.kept = append(w.kept, holdings...)
	case plan.EndAbandonGrant:
		w.abandoned = append(w.abandoned, holdings...)
	case plan.EndCloseSession:
		w.slot.give(ctx, w.name, v.session, history.OpEndSession)
		w.drop(holdings)
	case plan.EndAbandonSession:
		w.slot.give(ctx, w.name, v.session, history.OpAbandonSession)
		w.drop(holdings)
	case plan.EndCrash:
		w.deps.Crash()
	}
}

// drop runs a final validity check on acquisitions whose session is gone.
func (w *worker) drop(holdings []*heldLock) {
	for _, h := range holdings {
		w.validities.leave(h)
	}
}

// throughDo acquires with client.Lock.Do.
func (w *worker) throughDo(ctx context.Context, v lockRequest) bool {
	ctx, cancel := w.within(ctx, v.Timeout)
	defer cancel()
	handle := v.session.Lock(v.Path, v.options...)
	call := v.call(w.name, uint64(handle.Owner()))
	op := w.call(call)
	var h *heldLock
	err := handle.Do(ctx, func(ctx context.Context, g *client.Grant) error {
		h = w.granted(op, v, g)
		w.last = h
		w.hold(ctx, v, h)
		call = w.releaseCall(h)
		op = w.call(call)
		return nil
	}, w.nestedOptions(v, handle.Owner())...)
	if h == nil {
		w.failed(op, call.Operation, err)
		return false
	}
	w.validities.leave(h)
	// Do does not report that the release is still pending, so success only means that the release
	// has begun.
	if err == nil {
		w.returned(op, history.Return{Outcome: history.OutcomeUnknown, Detail: "Do does not report the release outcome"})
	} else {
		w.failed(op, call.Operation, err)
	}
	return true
}

// placeholderOwner is the base for placeholder owner IDs, which are recorded when the client has not
// chosen the real owner yet.
const placeholderOwner = 1 << 62
