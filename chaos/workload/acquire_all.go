package workload

import (
	"context"
	"slices"
	"strings"

	"lockstep/chaos/plan"
	"lockstep/client"
	"lockstep/linearizability/history"
)

// heldLockSet holds the acquisitions of one request, ordered by path.
type heldLockSet struct {
	grants        *client.Grants
	trackedGrants []*trackedGrant
}

func (w *worker) runAcquireAll(ctx context.Context, step *plan.AcquireAll) bool {
	session := w.workerSession.sessionForPath(ctx, w.name, step.Locks[0].Path)
	if session == nil {
		return false
	}
	requests := make([]acquireRequest, len(step.Locks))
	for i, perLock := range step.PerLockAcquires() {
		requests[i] = w.newAcquireRequest(session, &perLock)
	}
	slices.SortFunc(requests, func(x, y acquireRequest) int { return strings.Compare(x.Path, y.Path) })
	req := requests[0]
	for _, other := range requests {
		if other.waitLimit != plan.Forever {
			req.waitLimit = other.waitLimit
		}
	}
	set := w.acquireLockSet(ctx, req, requests)
	if set == nil {
		return false
	}
	w.lastGrant = set.trackedGrants[0]
	w.holdLockSetAndWrite(ctx, req, set)
	if req.EndAction == plan.EndActionRelease {
		w.releaseLockSet(ctx, set)
		return true
	}
	w.applyEndAction(ctx, req, set.trackedGrants)
	return true
}

// acquireLockSet acquires the locks with req's options and starts tracking the grants. It returns nil on failure.
func (w *worker) acquireLockSet(ctx context.Context, req acquireRequest, requests []acquireRequest) *heldLockSet {
	ctx, cancel := w.withTimeout(ctx, req.Timeout)
	defer cancel()
	requested := make([]client.LockRequest, len(requests))
	var additional []history.LockRequest
	for i, perLock := range requests {
		requested[i] = client.LockRequest{Path: perLock.Path, Mode: perLock.mode}
		c := perLock.toHistoryCall("", 0)
		if perLock.mode == client.ModePermit {
			requested[i] = client.LockRequest{Path: perLock.Path, Permits: c.Permits, TotalPermits: c.TotalPermits}
		}
		if i > 0 {
			additional = append(additional, history.LockRequest{Path: c.Path, Mode: c.Mode, Permits: c.Permits, TotalPermits: c.TotalPermits})
		}
	}
	locks := req.session.Locks(requested, req.lockOptions...)
	call := req.toHistoryCall(w.name, uint64(locks.Owner()))
	call.AdditionalLocks = history.ListOf(additional...)
	op := w.recordCall(call)
	grants, err := locks.Acquire(ctx, w.nestedAcquireOptions(req, locks.Owner())...)
	if err != nil {
		w.recordError(op, call.Operation, err)
		return nil
	}
	set := &heldLockSet{grants: grants}
	w.recordLockSetResult(op, grants, requests)
	for _, g := range grants.All() {
		set.trackedGrants = append(set.trackedGrants, w.validityTracker.track(g, w.name, req.grantWillExpire()))
	}
	return set
}

// recordLockSetResult records the result of a successful multi-lock request. If any grant has since
// been converted, it records an unknown outcome instead.
func (w *worker) recordLockSetResult(op uint64, grants *client.Grants, requests []acquireRequest) {
	r := history.Return{Outcome: history.OutcomeOK, Session: uint64(grants.Session().ID())}
	var additional []history.TokenAndFloor
	for i, g := range grants.All() {
		state := g.State()
		if state.Mode != requests[i].mode {
			w.recordReturn(op, history.Return{Outcome: history.OutcomeUnknown, Detail: g.Path() + " was converted meanwhile"})
			return
		}
		tokens := history.TokenAndFloor{Token: uint64(state.Token), Floor: uint64(state.Floor)}
		if i == 0 {
			r.Token, r.Floor = tokens.Token, tokens.Floor
		} else {
			additional = append(additional, tokens)
		}
	}
	r.AdditionalGrants = history.ListOf(additional...)
	w.recordReturn(op, r)
}

// holdLockSetAndWrite writes under each lock until the step's duration has elapsed or a grant is lost.
func (w *worker) holdLockSetAndWrite(ctx context.Context, req acquireRequest, set *heldLockSet) {
	grantCtx := set.grants.Context()
	deadline := w.monoClock.Now().Add(req.HoldFor)
	for {
		allValid := true
		for _, tracked := range set.trackedGrants {
			allValid = w.writeUnderGrant(ctx, tracked, true) && allValid
		}
		remaining := deadline.Sub(w.monoClock.Now())
		if !allValid || remaining <= 0 {
			return
		}
		if !w.sleepWhileHeld(ctx, grantCtx, w.nextWriteDelay(req, set.trackedGrants[0], remaining)) {
			for _, tracked := range set.trackedGrants {
				w.validityTracker.checkValidity(tracked)
			}
			return
		}
	}
}

// releaseLockSet releases all locks at once. It records each as a separate release by a separate
// worker.
func (w *worker) releaseLockSet(ctx context.Context, set *heldLockSet) {
	ops := make([]uint64, len(set.trackedGrants))
	for i, tracked := range set.trackedGrants {
		c := w.prepareRelease(tracked)
		c.Worker += "." + itoa(i+1)
		ops[i] = w.recordCall(c)
	}
	err := set.grants.Release(ctx)
	for i, tracked := range set.trackedGrants {
		w.validityTracker.checkAndUntrack(tracked)
		w.recordOutcome(ops[i], history.OpRelease, errorForPath(err, tracked.grant.Path()))
	}
}

// errorForPath extracts the error for path from a joined error, or returns nil.
func errorForPath(err error, path string) error {
	switch e := err.(type) { //nolint:errorlint // match each error itself, not what it wraps
	case *client.Error:
		if e.Path == path {
			return e
		}
	case interface{ Unwrap() []error }:
		for _, inner := range e.Unwrap() {
			if match := errorForPath(inner, path); match != nil {
				return match
			}
		}
	}
	return nil
}
