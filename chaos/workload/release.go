package workload

import (
	"context"
	"errors"
	"slices"
	"time"

	"lockstep/chaos/plan"
	"lockstep/client"
	"lockstep/linearizability/history"
)

func (w *worker) newGrantHistoryCall(g *client.Grant, operation history.Operation) history.Call {
	return callWithSession(g.Session(), history.Call{
		Worker: w.name, Operation: operation, Owner: uint64(g.Owner()), Path: g.Path(), Mode: history.Mode(g.Mode()), Token: uint64(g.Token()),
	})
}

// prepareRelease returns the history record for a release that is about to begin.
func (w *worker) prepareRelease(tracked *trackedGrant) history.Call {
	tracked.stopContextWatch()
	w.validityTracker.scheduleCheckSoon(tracked)
	return w.newGrantHistoryCall(tracked.grant, history.OpRelease)
}

// releaseGrant releases an acquisition, and waits at most timeout for the response.
func (w *worker) releaseGrant(ctx context.Context, tracked *trackedGrant, timeout time.Duration) {
	ctx, cancel := w.withTimeout(ctx, timeout)
	defer cancel()
	op := w.recordCall(w.prepareRelease(tracked))
	err := client.ErrOutcomeUnknown
	if tracked.useAfterRelease {
		shortCtx, cancel := w.withTimeout(ctx, time.Microsecond)
		defer cancel()
		err = tracked.grant.Release(shortCtx)
	}
	if errors.Is(err, client.ErrOutcomeUnknown) {
		err = tracked.grant.Release(ctx)
	}
	w.validityTracker.checkAndUntrack(tracked)
	if w.recordOutcome(op, history.OpRelease, err) && tracked.useAfterRelease {
		w.releasedGrant = tracked.grant
		w.useReleasedGrant(ctx)
	}
}

// useReleasedGrant calls a method on the last released grant, if any. The same owner may still hold the
// lock or may have reacquired it.
func (w *worker) useReleasedGrant(ctx context.Context) {
	g := w.releasedGrant
	if g == nil {
		return
	}
	methods := []struct {
		name string
		call func(context.Context) error
	}{
		{"Release", g.Release},
		{"Validate", g.Validate},
		{"Downgrade", g.Downgrade},
		{"Extend", func(ctx context.Context) error { return g.Extend(ctx, time.Second) }},
		{"Context", func(context.Context) error { return g.Context().Err() }},
		{"Held", func(context.Context) error {
			if g.Held() {
				return nil
			}
			return client.ErrLost
		}},
	}
	c, method := w.newGrantHistoryCall(g, history.OpUseReleasedGrant), methods[w.randIntN(len(methods))]
	c.Data = method.name
	op := w.recordCall(c)
	w.recordOutcome(op, c.Operation, method.call(ctx))
}

// releaseGrants releases all given acquisitions, newest first.
func (w *worker) releaseGrants(ctx context.Context, grants *[]*trackedGrant, timeout time.Duration) {
	for _, tracked := range slices.Backward(*grants) {
		w.releaseGrant(ctx, tracked, timeout)
	}
	*grants = nil
}

func (w *worker) runRelease(ctx context.Context, step *plan.Release) bool {
	if len(w.grantsToReleaseLater) == 0 {
		return false
	}
	if step.All {
		w.releaseGrants(ctx, &w.grantsToReleaseLater, step.Timeout)
		return true
	}
	newest := len(w.grantsToReleaseLater) - 1
	tracked := w.grantsToReleaseLater[newest]
	w.grantsToReleaseLater = w.grantsToReleaseLater[:newest]
	w.releaseGrant(ctx, tracked, step.Timeout)
	return true
}

// runValidateGrant validates the newest grant in w.grantsToReleaseLater or, if there is none, the
// worker's last grant.
func (w *worker) runValidateGrant(ctx context.Context) bool {
	tracked := w.lastGrant
	if len(w.grantsToReleaseLater) > 0 {
		tracked = w.grantsToReleaseLater[len(w.grantsToReleaseLater)-1]
	}
	if tracked == nil {
		return false
	}
	w.validateOnServer(ctx, tracked)
	return true
}

// validateOnServer asks the server whether a grant still exists.
func (w *worker) validateOnServer(ctx context.Context, tracked *trackedGrant) {
	g := tracked.grant
	op := w.recordCall(w.newGrantHistoryCall(g, history.OpValidate))
	switch err := g.Validate(ctx); {
	case err == nil:
		w.recordReturn(op, history.Return{Outcome: history.OutcomeOK, View: history.View{Held: true}})
	case errors.Is(err, client.ReasonNotHeld):
		w.recordReturn(op, history.Return{Outcome: history.OutcomeRejected, Error: "ErrNotHeld", Detail: err.Error()})
	default:
		w.recordError(op, history.OpValidate, err)
	}
}

// writeUnderGrant writes to the guarded resource if the grant is held, and reports whether it did. If
// checkFirst is false, it skips the check to simulate a process that was paused between checking and
// writing.
func (p *clientProcess) writeUnderGrant(ctx context.Context, tracked *trackedGrant, checkFirst bool) bool {
	if checkFirst && !p.validityTracker.checkValidity(tracked) {
		return false
	}
	p.writeResource(ctx, tracked, "")
	if descendant := p.nextLockedDescendant(tracked); descendant != "" {
		p.writeResource(ctx, tracked, descendant)
	}
	return true
}

// nextLockedDescendant returns a descendant path that the grant implicitly locks, or "" if the plan has none.
// Successive calls cycle through the descendants.
func (p *clientProcess) nextLockedDescendant(tracked *trackedGrant) string {
	if !p.cfg.Plan.IsAlwaysHierarchical(tracked.grant.Path()) {
		return ""
	}
	descendants := p.cfg.Plan.LockedDescendants(tracked.grant.Path())
	if len(descendants) == 0 {
		return ""
	}
	return descendants[int(tracked.descendantWriteCount.Add(1))%len(descendants)]
}

// writeResource writes to the resource protected by the grant. If resource is set, it writes to that
// descendant's resource instead.
func (p *clientProcess) writeResource(ctx context.Context, tracked *trackedGrant, resource string) {
	// Read the clock so that the simulator can pause the process between the check and the write.
	p.monoClock.Now()
	_, state, remaining := p.validityTracker.sampleValidity(tracked.grant)
	if resource != "" && state.Mode != client.ModeExclusive && state.Mode != client.ModeShared {
		return // intent modes do not lock descendants
	}
	g := tracked.grant
	write := history.ResourceWrite{
		Client: p.cfg.ClientName, Worker: tracked.workerName, Session: uint64(g.Session().ID()), Owner: uint64(g.Owner()),
		Path: g.Path(), Resource: resource, Mode: history.Mode(state.Mode), Token: uint64(state.Token), Floor: uint64(state.Floor),
		GrantValid: remaining > 0,
	}
	_ = p.deps.WriteResource(ctx, write, func() bool {
		_, current, remaining := p.validityTracker.sampleValidity(g)
		return remaining > 0 && current.Token == state.Token && current.Mode == state.Mode
	}) // do not record an unknown outcome
}
