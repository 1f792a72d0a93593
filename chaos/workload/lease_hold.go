package workload

import (
	"cmp"
	"context"
	"time"

	"lockstep/client"
	"lockstep/client/validity"
	"lockstep/linearizability/history"
)

const leaseOwnerID = 1

// State implements grantStateReporter. Only HeldUntil is set.
func (s workerLease) State() client.GrantState {
	return client.GrantState{HeldUntil: s.handle.HeldUntil()}
}

// holdLeaseAndWrite writes periodically until keepFor has elapsed or the lease expires. It also writes
// just before expiry.
func (w *worker) holdLeaseAndWrite(ctx context.Context, lease workerLease, keepFor, interval time.Duration) {
	deadline := w.monoClock.Now().Add(keepFor)
	for validFor := w.checkLeaseValidity(lease); validFor > 0; validFor = w.checkLeaseValidity(lease) {
		w.writeUnderLease(ctx, lease)
		if validFor > 2*coarsePreExpiryOffset {
			validFor -= coarsePreExpiryOffset
		}
		if remaining := deadline.Sub(w.monoClock.Now()); remaining <= 0 ||
			!w.sleepUnlessHealed(ctx, min(remaining, validFor, cmp.Or(interval, remaining))) {
			return
		}
	}
}

func (w *worker) buildLeaseWrites(lease workerLease) (writes []history.ResourceWrite) {
	calls := lease.AcquireCall.SplitByLock()
	for i, g := range lease.handle.Grants() {
		writes = append(writes, history.ResourceWrite{
			Client: w.cfg.ClientName, Worker: w.name, Session: uint64(g.Session), Owner: leaseOwnerID,
			Path: calls[i].Path, Mode: calls[i].Mode, Token: uint64(g.Token), Floor: uint64(g.Floor),
		})
	}
	return writes
}

// checkLeaseValidity records and returns the lease's remaining validity.
func (w *worker) checkLeaseValidity(lease workerLease) time.Duration {
	writes, checkedAt := w.buildLeaseWrites(lease), w.validityTracker.backdateTimestamp()
	_, state, remaining := w.validityTracker.sampleValidity(lease)
	for _, write := range writes {
		check := history.ValidityCheck{
			Client: write.Client, Worker: write.Worker, Session: write.Session, Owner: write.Owner,
			Path: write.Path, Mode: write.Mode, Token: write.Token,
			Held: remaining > 0, ValidFor: remaining,
		}
		switch {
		case remaining > 0 && w.backdatingRecorder != nil:
			w.backdatingRecorder.RecordAt(checkedAt, check)
		case remaining > 0 || state.HeldUntil.IsZero(): // otherwise the sample is unreliable
			w.recorder.Record(check)
		}
	}
	return remaining
}

// writeUnderLease writes to the resources protected by a lease, even if the lease is no longer valid.
func (w *worker) writeUnderLease(ctx context.Context, lease workerLease) {
	isValid := func() bool {
		_, _, remaining := w.validityTracker.sampleValidity(lease)
		return remaining > 0
	}
	for _, write := range w.buildLeaseWrites(lease) {
		write.GrantValid = isValid()
		_ = w.deps.WriteResource(ctx, write, isValid) // do not record an unknown outcome
	}
}

func (p *clientProcess) readClocks() validity.ClockReading {
	return validity.ClockReading{Mono: p.monoClock.Now(), Boot: p.deps.Clocks.Boot(), Wall: p.deps.Clocks.Wall()}
}

// validitySpanExpiry returns the span's expiry time, or the zero time if it has expired.
func (p *clientProcess) validitySpanExpiry(span *validity.Span) time.Time {
	now := p.readClocks()
	if remaining := span.Remaining(now); remaining > 0 {
		return now.Mono.Add(remaining)
	}
	return time.Time{}
}
