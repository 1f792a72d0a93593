package model

import (
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// acquire grants, queues or rejects a request.
func (s *Service) acquire(x *session, c *history.Command) history.Result {
	if x.waitOf(c.Owner) != nil {
		return s.reject(history.ReasonAlreadyWaiting)
	}
	w := &waiter{
		session: x, owner: c.Owner, sequence: c.Sequence, hold: c.Hold, delay: c.LockDelay,
		persistent: c.Persistent, priority: c.Priority, index: s.index, sinceTime: s.now, deadline: s.endOf(c.Wait),
		requested: append([]history.LockRequest{
			{Path: c.Path, Mode: c.Mode, Permits: c.Permits, TotalPermits: c.TotalPermits},
		}, c.AdditionalLocks.Items()...),
	}
	for _, want := range w.requested {
		l := s.locks[want.Path]
		if l == nil {
			continue
		}
		own := l.of(x, c.Owner)
		switch {
		case own == nil || own.until != 0 && own.until <= s.now: // an expired grant cannot be reentered
		case len(w.requested) == 1 && own.revocation != 0:
			return s.reject(history.ReasonRevoked)
		case len(w.requested) > 1 || own.mode != want.Mode || own.permits != want.Permits || own.of != want.TotalPermits:
			return s.reject(history.ReasonConversionRequired)
		default:
			return s.reenter(own)
		}
	}
	for _, want := range w.requested {
		if l := s.locks[want.Path]; l != nil && l.requests() > 0 && l.permits() != want.TotalPermits {
			return s.reject(history.ReasonPermitsMismatch)
		}
		if s.rulesOf(want.Path).scheme == history.Ordered && x.holdsBehind(c.Owner, want.Path) {
			return s.reject(history.ReasonLockOrder)
		}
	}
	w.age = s.ageOf(x, c)
	w.places = s.places(w.requested...)
	if len(w.places) > maxPlaces {
		return s.overLimit(history.ReasonResourceExhausted, limitPlaces, 0) // retrying cannot help, so omit the retry delay
	}
	w.key = s.keyOf(w, s.lastWaiter+1)
	now := s.free(w)
	if !now && c.Wait == 0 {
		return s.held(w)
	}
	if r := s.limit(w, !now); r.Reason != 0 {
		return r
	}
	if now {
		return s.granted(s.give(w)...)
	}
	return s.enqueue(w)
}

// endOf returns the log time d from now, or 0 (no deadline) if d is not positive.
func (s *Service) endOf(d time.Duration) (end time.Duration) {
	if d > 0 {
		end = s.now + d
	}
	return end
}

// ageOf returns the age used to rank an owner in deadlock handling. All of an owner's grants have the
// same age, and an aborted owner keeps its age until it is next granted a lock.
func (s *Service) ageOf(x *session, c *history.Command) uint64 {
	if g := first(x.grants, func(g *grant) bool { return g.owner == c.Owner }); g != nil {
		return g.age
	}
	for _, kept := range x.ages {
		if kept.owner == c.Owner {
			return kept.age
		}
	}
	s.lastAge++
	return s.lastAge
}

// gaveWay saves the age of an owner that was aborted to prevent or resolve a deadlock.
func (s *Service) gaveWay(x *session, owner, age uint64) {
	x.forgetAge(owner)
	x.ages = append(x.ages, ownerAge{owner, age})
	x.ages = x.ages[max(0, len(x.ages)-s.limits.MaxOwnerAges):]
}

func (x *session) forgetAge(owner uint64) {
	x.ages = slices.DeleteFunc(x.ages, func(kept ownerAge) bool { return kept.owner == owner })
}

// limit returns a rejection if w would exceed a limit or quota, and the zero Result otherwise.
func (s *Service) limit(w *waiter, waits bool) history.Result {
	x := w.session
	missing, missingIn := 0, map[string]int{}
	for _, p := range w.places {
		if s.locks[p.path] == nil {
			missing++
			missingIn[namespaceOf(p.path)]++
		}
	}
	if missing > 0 {
		own := s.usageOf(x.principal).share + shareOf(w.requested)
		if limit := s.exceeded(x.principal, limitLocks, uint64(s.limits.Locks), len(s.locks)+missing, own); limit != "" {
			return s.exhausted(limit)
		}
	}
	for _, want := range w.requested {
		if r := s.overNamespaceQuota(want.Path, missingIn[namespaceOf(want.Path)]); r.Reason != 0 {
			return r
		}
		if l := s.locks[want.Path]; l != nil && l.requests() >= int(s.limits.RequestsPerLock) {
			return s.exhausted(limitRequests)
		}
	}
	holdings := len(x.grants) + len(w.requested)
	for _, o := range x.waits {
		holdings += len(o.requested)
	}
	switch {
	case holdings > int(s.limits.LocksPerSession):
		return s.exhausted(limitHoldings)
	case waits && len(x.waits)+len(x.outcomes) >= int(s.limits.WaitsPerSession):
		return s.exhausted(limitWaits)
	case waits && x.hasHotLock(w, int(s.limits.WaitsPerSession)-len(x.waits)-len(x.outcomes)):
		return s.exhausted(limitWaitsOnLock)
	case waits && x.lease != nil && 4*s.unclaimed(x.principal) >= int(s.limits.WaitsPerSession):
		return s.exhausted(limitLeases)
	}
	if limit := s.memoryFor(w, waits); limit != "" {
		return s.exhausted(limit)
	}
	return s.overQuota(w, waits)
}

// hasHotLock reports whether the session already has at least limit waiters on one of w's locks.
func (x *session) hasHotLock(w *waiter, limit int) bool {
	return slices.ContainsFunc(w.requested, func(want history.LockRequest) bool {
		sameLock := func(r history.LockRequest) bool { return r.Path == want.Path }
		return len(those(x.waits, func(other *waiter) bool { return slices.ContainsFunc(other.requested, sameLock) })) >= limit
	})
}

func (s *Service) reenter(g *grant) history.Result {
	if int(g.count) >= s.limits.MaxHoldCount {
		return s.exhausted(limitCount)
	}
	g.count++
	g.session.grantsChanged = s.change(history.Change{
		Kind: history.ChangeReentered, Path: g.lock.path, Session: g.session.id, Owner: g.owner, Mode: g.mode,
		Token: g.token, HoldCount: g.count,
	})
	return s.granted(g)
}

func (s *Service) granted(grants ...*grant) history.Result {
	return history.Result{
		Kind: history.ResultGranted, Grant: grants[0].info(), AdditionalGrants: history.ListOf(infos(grants[1:])...),
		HoldRemaining: s.remaining(grants[0].until), Position: s.position(),
	}
}

// held rejects a non-blocking request and reports a conflicting holder.
func (s *Service) held(w *waiter) history.Result {
	r := s.reject(history.ReasonHeld)
	for _, o := range s.obstacles(w) {
		if o.grant != nil {
			r.Grant = o.grant.info()
			break
		}
	}
	return r
}

// enqueue queues a request, unless the deadlock scheme rejects it.
func (s *Service) enqueue(w *waiter) history.Result {
	scheme, x := s.rulesOf(w.requested[0].Path).scheme, w.session
	if scheme == history.WaitDie && s.blockedByOlder(w) {
		s.gaveWay(x, w.owner, w.age)
		r := s.reject(history.ReasonWaitDie)
		r.OwnerAge = w.age
		return r
	}
	s.lastWaiter++
	w.id = s.lastWaiter
	w.since = s.changeWait(w, history.Change{Kind: history.ChangeQueued, ExpiresAt: w.deadline})
	s.enterQueues(w)
	x.waits = append(x.waits, w)
	s.deadline(w.deadline)
	if scheme == history.WoundWait && !s.wound(w) {
		return s.decided(w, "")
	}
	if detects(scheme) {
		if links, waits := s.searchInline(w); !waits {
			return s.decided(w, links)
		}
	}
	ahead := len(s.locks[w.requested[0].Path].ahead(w))
	return history.Result{Kind: history.ResultQueued, Waiter: w.id, WaitersAhead: uint32(ahead), Position: s.position()}
}

// decided returns the result of a request that was granted or rejected immediately after being queued.
// The response carries the outcome, so it is removed from the session's pending outcomes.
func (s *Service) decided(w *waiter, links history.List[history.Link]) history.Result {
	x := w.session
	i := slices.IndexFunc(x.outcomes, func(o history.WaitOutcome) bool { return o.Waiter == w.id })
	rejected := x.outcomes[i].Reason != 0
	x.outcomes = slices.Delete(x.outcomes, i, i+1)
	if rejected {
		r := s.reject(history.ReasonDeadlock)
		r.OwnerAge, r.Links = w.age, links
		if len(x.outers) > 0 {
			r.Grant = s.held(w).Grant // the holder may be an owner that this session is nested under
		}
		return r
	}
	return s.granted(those(x.grants, func(g *grant) bool { return g.waiter == w.id })...)
}
