package workload

import (
	"context"
	"slices"
	"strings"

	"lockstep/chaos/plan"
	"lockstep/client"
	"lockstep/linearizability/history"
)

// lockSet holds the acquisitions of one request, ordered by path.
type lockSet struct {
	grants   *client.Grants
	holdings []*heldLock
}

// acquireAll runs a step that acquires several locks at once.
func (w *worker) acquireAll(ctx context.Context, a *plan.AcquireAll) bool {
	session := w.slot.sessionFor(ctx, w.name, a.Locks[0].Path)
	if session == nil {
		return false
	}
	requests := make([]lockRequest, len(a.Locks))
	for i, one := range a.PerLockAcquires() {
		requests[i] = w.lockRequest(session, &one)
	}
	slices.SortFunc(requests, func(a, b lockRequest) int { return strings.Compare(a.Path, b.Path) })
	v := requests[0]
	for _, other := range requests {
		if other.wait != plan.Forever {
			v.wait = other.wait
		}
	}
	all := w.acquireSet(ctx, v, requests)
	if all == nil {
		return false
	}
	w.last = all.holdings[0]
	w.holdAll(ctx, v, all)
	if v.EndAction == plan.EndRelease {
		w.releaseTogether(ctx, all)
		return true
	}
	w.endOf(ctx, v, all.holdings)
	return true
}

// acquireSet acquires the locks with v's options and starts tracking the grants. It returns nil on failure.
func (w *worker) acquireSet(ctx context.Context, v lockRequest, requests []lockRequest) *lockSet {
	ctx, cancel := w.within(ctx, v.Timeout)
	defer cancel()
	requested := make([]client.LockRequest, len(requests))
	var and []history.LockRequest
	for i, one := range requests {
		requested[i] = client.LockRequest{Path: one.Path, Mode: one.mode}
		c := one.call("", 0)
		if one.mode == client.ModePermit {
			requested[i] = client.LockRequest{Path: one.Path, Permits: c.Permits, TotalPermits: c.TotalPermits}
		}
		if i > 0 {
			and = append(and, history.LockRequest{Path: c.Path, Mode: c.Mode, Permits: c.Permits, TotalPermits: c.TotalPermits})
		}
	}
	locks := v.session.Locks(requested, v.options...)
	call := v.call(w.name, uint64(locks.Owner()))
	call.AdditionalLocks = history.ListOf(and...)
	op := w.call(call)
	grants, err := locks.Acquire(ctx, w.nestedOptions(v, locks.Owner())...)
	if err != nil {
		w.failed(op, call.Operation, err)
		return nil
	}
	all := &lockSet{grants: grants}
	w.gotAll(op, grants, requests)
	for _, g := range grants.All() {
		all.holdings = append(all.holdings, w.validities.follow(g, w.name, v.timed()))
	}
	return all
}

// gotAll records the result of a successful multi-lock request. If any grant has since been converted,
// it records an unknown outcome instead.
func (w *worker) gotAll(op uint64, grants *client.Grants, requests []lockRequest) {
	r := history.Return{Outcome: history.OutcomeOK, Session: uint64(grants.Session().ID())}
	var and []history.TokenAndFloor
	for i, g := range grants.All() {
		now := g.State()
		if now.Mode != requests[i].mode {
			w.returned(op, history.Return{Outcome: history.OutcomeUnknown, Detail: g.Path() + " was converted meanwhile"})
			return
		}
		told := history.TokenAndFloor{Token: uint64(now.Token), Floor: uint64(now.Floor)}
		if i == 0 {
			r.Token, r.Floor = told.Token, told.Floor
		} else {
			and = append(and, told)
		}
	}
	r.AdditionalGrants = history.ListOf(and...)
	w.returned(op, r)
}

// holdAll writes under each lock until the step's duration has elapsed or a grant is lost.
func (w *worker) holdAll(ctx context.Context, v lockRequest, all *lockSet) {
	held := all.grants.Context()
	until := w.mono.Now().Add(v.KeepFor)
	for {
		each := true
		for _, h := range all.holdings {
			each = w.act(ctx, h, true) && each
		}
		left := until.Sub(w.mono.Now())
		if !each || left <= 0 {
			return
		}
		if !w.keep(ctx, held, w.nextAct(v, all.holdings[0], left)) {
			for _, h := range all.holdings {
				w.validities.ask(h)
			}
			return
		}
	}
}

// releaseTogether releases all locks at once. It records each as a separate release by a separate
// worker.
func (w *worker) releaseTogether(ctx context.Context, all *lockSet) {
	ops := make([]uint64, len(all.holdings))
	for i, h := range all.holdings {
		c := w.releaseCall(h)
		c.Worker += "." + itoa(i+1)
		ops[i] = w.call(c)
	}
	err := all.grants.Release(ctx)
	for i, h := range all.holdings {
		w.validities.leave(h)
		w.concluded(ops[i], history.OpRelease, about(err, h.grant.Path()))
	}
}

// about extracts the error for path from a joined error, or returns nil.
func about(err error, path string) error {
	switch e := err.(type) { //nolint:errorlint // match each error itself, not what it wraps
	case *client.Error:
		if e.Path == path {
			return e
		}
	case interface{ Unwrap() []error }:
		for _, one := range e.Unwrap() {
			if own := about(one, path); own != nil {
				return own
			}
		}
	}
	return nil
}
