package workload

import (
	"cmp"
	"context"
	"time"

	"lockstep/client"
	"lockstep/client/validity"
	"lockstep/linearizability/history"
)

// leaseOwner is the owner ID used for all lease grants.
const leaseOwner = 1

// State implements stateReporter. Only HeldUntil is set.
func (t leaseUse) State() client.GrantState {
	return client.GrantState{HeldUntil: t.handle.HeldUntil()}
}

// holdLease writes periodically until keep has elapsed or the lease expires. It also writes just before expiry.
func (w *worker) holdLease(ctx context.Context, t leaseUse, keep, every time.Duration) {
	until := w.mono.Now().Add(keep)
	for valid := w.askLease(t); valid > 0; valid = w.askLease(t) {
		w.writeUnder(ctx, t)
		if valid > 2*sharp {
			valid -= sharp
		}
		if left := until.Sub(w.mono.Now()); left <= 0 || !w.pause(ctx, min(left, valid, cmp.Or(every, left))) {
			return
		}
	}
}

// acts returns one write for each of the handle's grants.
func (w *worker) acts(t leaseUse) (all []history.ResourceWrite) {
	parts := t.Call.SplitByLock()
	for i, g := range t.handle.Grants() {
		all = append(all, history.ResourceWrite{
			Client: w.cfg.Client, Worker: w.name, Session: uint64(g.Session), Owner: leaseOwner,
			Path: parts[i].Path, Mode: parts[i].Mode, Token: uint64(g.Token), Floor: uint64(g.Floor),
		})
	}
	return all
}

// askLease records and returns the lease's remaining validity.
func (w *worker) askLease(t leaseUse) time.Duration {
	acts, asked := w.acts(t), w.validities.moment()
	_, st, left := w.validities.sample(t)
	for _, a := range acts {
		said := history.ValidityCheck{
			Client: a.Client, Worker: a.Worker, Session: a.Session, Owner: a.Owner, Path: a.Path, Mode: a.Mode, Token: a.Token,
			Held: left > 0, ValidFor: left,
		}
		switch {
		case left > 0 && w.backdating != nil:
			w.backdating.RecordAt(asked, said)
		case left > 0 || st.HeldUntil.IsZero(): // otherwise the sample is unreliable
			w.record.Record(said)
		}
	}
	return left
}

// writeUnder writes to the resources protected by a lease, even if the lease is no longer valid.
func (w *worker) writeUnder(ctx context.Context, t leaseUse) {
	valid := func() bool {
		_, _, left := w.validities.sample(t)
		return left > 0
	}
	for _, act := range w.acts(t) {
		act.GrantValid = valid()
		_ = w.deps.Act(ctx, act, valid) // do not record an unknown outcome
	}
}

func (p *process) reading() validity.Reading {
	return validity.Reading{Mono: p.mono.Now(), Boot: p.deps.Clocks.Boot(), Wall: p.deps.Clocks.Wall()}
}

// spanExpiry returns the span's expiry time, or the zero time if it has expired.
func (p *process) spanExpiry(span *validity.Span) time.Time {
	now := p.reading()
	if left := span.Remaining(now); left > 0 {
		return now.Mono.Add(left)
	}
	return time.Time{}
}
