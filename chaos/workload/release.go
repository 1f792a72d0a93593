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

// about returns the history record for an operation on a grant.
func (w *worker) about(g *client.Grant, operation history.Operation) history.Call {
	return in(g.Session(), history.Call{
		Worker: w.name, Operation: operation, Owner: uint64(g.Owner()), Path: g.Path(), Mode: history.Mode(g.Mode()), Token: uint64(g.Token()),
	})
}

// releaseCall returns the history record for a release that is about to begin.
func (w *worker) releaseCall(h *heldLock) history.Call {
	h.unwatch()
	w.validities.askSoon(h)
	return w.about(h.grant, history.OpRelease)
}

// release releases an acquisition, and waits at most timeout for the response.
func (w *worker) release(ctx context.Context, h *heldLock, timeout time.Duration) {
	ctx, cancel := w.within(ctx, timeout)
	defer cancel()
	op := w.call(w.releaseCall(h))
	err := client.ErrOutcomeUnknown
	if h.late {
		impatient, cancel := w.within(ctx, time.Microsecond)
		defer cancel()
		err = h.grant.Release(impatient)
	}
	if errors.Is(err, client.ErrOutcomeUnknown) {
		err = h.grant.Release(ctx)
	}
	w.validities.leave(h)
	if w.concluded(op, history.OpRelease, err) && h.late {
		w.released = h.grant
		w.useReleased(ctx)
	}
}

// useReleased calls a method on the last released grant, if any. The same owner may still hold the
// lock or may have reacquired it.
func (w *worker) useReleased(ctx context.Context) {
	g := w.released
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
	c, method := w.about(g, history.OpUseReleasedGrant), methods[w.draw(len(methods))]
	c.Data = method.name
	op := w.call(c)
	w.concluded(op, c.Operation, method.call(ctx))
}

// releaseAll releases all given acquisitions, newest first.
func (w *worker) releaseAll(ctx context.Context, all *[]*heldLock, timeout time.Duration) {
	for _, h := range slices.Backward(*all) {
		w.release(ctx, h, timeout)
	}
	*all = nil
}

// releaseKept runs a release step.
func (w *worker) releaseKept(ctx context.Context, a *plan.Release) bool {
	if len(w.kept) == 0 {
		return false
	}
	if a.All {
		w.releaseAll(ctx, &w.kept, a.Timeout)
		return true
	}
	newest := len(w.kept) - 1
	h := w.kept[newest]
	w.kept = w.kept[:newest]
	w.release(ctx, h, a.Timeout)
	return true
}

// validateLast validates the newest grant in w.kept or, if there is none, the worker's last grant.
func (w *worker) validateLast(ctx context.Context) bool {
	h := w.last
	if len(w.kept) > 0 {
		h = w.kept[len(w.kept)-1]
	}
	if h == nil {
		return false
	}
	w.validate(ctx, h)
	return true
}

// validate asks the server whether a grant still exists.
func (w *worker) validate(ctx context.Context, h *heldLock) {
	g := h.grant
	op := w.call(w.about(g, history.OpValidate))
	switch err := g.Validate(ctx); {
	case err == nil:
		w.returned(op, history.Return{Outcome: history.OutcomeOK, View: history.View{Held: true}})
	case errors.Is(err, client.ReasonNotHeld):
		w.returned(op, history.Return{Outcome: history.OutcomeRejected, Error: "ErrNotHeld", Detail: err.Error()})
	default:
		w.failed(op, history.OpValidate, err)
	}
}

// act writes to the guarded resource if the grant is held, and reports whether it did. If heed is
// false, it skips the check to simulate a process that was paused between checking and writing.
func (p *process) act(ctx context.Context, h *heldLock, heed bool) bool {
	if heed && !p.validities.ask(h) {
		return false
	}
	p.write(ctx, h, "")
	if below := p.covered(h); below != "" {
		p.write(ctx, h, below)
	}
	return true
}

// covered returns a descendant path that the grant implicitly locks, or "" if the plan has none.
// Successive calls cycle through the descendants.
func (p *process) covered(h *heldLock) string {
	if !p.cfg.Plan.IsAlwaysHierarchical(h.grant.Path()) {
		return ""
	}
	below := p.cfg.Plan.LockedDescendants(h.grant.Path())
	if len(below) == 0 {
		return ""
	}
	return below[int(h.acts.Add(1))%len(below)]
}

// write writes to the resource protected by the grant. If resource is set, it writes to that
// descendant's resource instead.
func (p *process) write(ctx context.Context, h *heldLock, resource string) {
	// Read the clock so that the simulator can pause the process between the check and the write.
	p.mono.Now()
	_, st, left := p.validities.sample(h.grant)
	if resource != "" && st.Mode != client.ModeExclusive && st.Mode != client.ModeShared {
		return // intent modes do not lock descendants
	}
	g := h.grant
	act := history.ResourceWrite{
		Client: p.cfg.Client, Worker: h.worker, Session: uint64(g.Session().ID()), Owner: uint64(g.Owner()),
		Path: g.Path(), Resource: resource, Mode: history.Mode(st.Mode), Token: uint64(st.Token), Floor: uint64(st.Floor),
		GrantValid: left > 0,
	}
	_ = p.deps.Act(ctx, act, func() bool {
		_, now, left := p.validities.sample(g)
		return left > 0 && now.Token == st.Token && now.Mode == st.Mode
	}) // do not record an unknown outcome
}
