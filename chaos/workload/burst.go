package workload

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"lockstep/chaos/plan"
	"lockstep/client"
	"lockstep/linearizability/history"
)

// burst runs concurrent acquires and reports whether any succeeded.
func (w *worker) burst(ctx context.Context, a *plan.AcquireBurst) bool {
	session := w.slot.sessionFor(ctx, w.name, a.Path)
	if session == nil {
		return false
	}
	request := plan.Acquire{
		Path: a.Path, Mode: a.Mode, MaxWait: a.MaxWait, Timeout: a.Timeout, KeepFor: a.KeepFor, API: plan.APILockHandle, EndAction: plan.EndRelease,
	}
	if a.DistinctLocks || a.CloseSession {
		request.EndAction = plan.EndKeepGrant
	}
	if a.MaxWait == plan.Forever && (a.DistinctLocks || a.CloseSession || !w.mayWait(a.Path, session, 0)) {
		request.MaxWait = boundedWait // owners may hold their locks until all requests complete
	}
	var shared *client.Lock
	rounds := 1
	if a.ShareHandle {
		shared = session.Lock(a.Path, client.WithMode(client.Mode(a.Mode)))
		request.EndAction, rounds = plan.EndRelease, 2
	}
	members := make([]*worker, a.RequestCount)
	decided := make([]chan struct{}, a.RequestCount)
	for i := range decided {
		decided[i] = make(chan struct{})
	}
	var got atomic.Int64
	together(members, func(i int) {
		own := request
		if a.OwnerCount > 0 {
			own.Owner = 1 + i%a.OwnerCount
		}
		if a.RisingPriorities {
			own.Priority = i
		}
		if a.DistinctLocks && !a.ShareHandle {
			own.Path += "-" + itoa(i+1) // a sibling, because a holder of Path would block all locks below it
		}
		members[i] = &worker{process: w.process, spec: w.spec, name: w.name + "." + itoa(i+1), slot: w.slot, shared: shared}
		members[i].acquired = sync.OnceFunc(func() { close(decided[i]) })
		defer members[i].acquired()
		if a.OwnerCount > 0 && i >= a.OwnerCount { // an owner makes one request at a time
			select {
			case <-decided[i-a.OwnerCount]:
			case <-w.deps.Healed:
				return
			}
		}
		for range rounds {
			if members[i].acquire(ctx, &own) {
				got.Add(1)
			}
		}
	})
	if a.CloseSession {
		w.slot.give(ctx, w.name, session, history.OpEndSession)
	}
	together(members, func(i int) {
		m := members[i]
		m.kept = slices.DeleteFunc(m.kept, func(h *heldLock) bool {
			// The grant may belong to a newer session if another worker replaced the shared session before
			// the requests were sent.
			went := a.CloseSession && h.grant.Session() == session
			if went {
				m.validities.leave(h)
			}
			return went
		})
		m.releaseAll(ctx, &m.kept, 0)
	})
	return got.Load() > 0
}

// together calls do for each element concurrently.
func together[T any](some []T, do func(i int)) {
	var all sync.WaitGroup
	for i := range some {
		all.Go(func() { do(i) })
	}
	all.Wait()
}
