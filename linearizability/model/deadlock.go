package model

import (
	"cmp"
	"maps"
	"slices"

	"lockstep/linearizability/history"
)

// breakDeadlock resolves a deadlock involving w by rejecting the youngest request that breaks all of
// w's cycles. It returns the cycle and whether w is still waiting.
func (s *Service) breakDeadlock(w *waiter) (links history.List[history.Link], stillWaiting bool) {
	victim, deadlock := s.findDeadlockVictim(w)
	if victim == nil {
		return "", true
	}
	s.endWait(victim, history.EndDeadlock)
	deadlock.Position = s.currentPosition()
	s.deadlockHistory = append(s.deadlockHistory, deadlock)
	if len(s.deadlockHistory) > s.limits.MaxDeadlocks {
		s.trimDeadlockHistory()
	}
	s.grantUnblockedWaiters()
	return deadlock.Links, s.isStillWaiting(w)
}

// trimDeadlockHistory evicts the oldest record from the namespace with the most deadlocks.
func (s *Service) trimDeadlockHistory() {
	namespaces, count := make([]string, len(s.deadlockHistory)), map[string]int{}
	for i, d := range s.deadlockHistory {
		namespaces[i] = namespaceOf(d.Links.Items()[0].Path)
		count[namespaces[i]]++
	}
	maxCount := slices.Max(slices.Collect(maps.Values(count)))
	oldest := slices.IndexFunc(namespaces, func(namespace string) bool { return count[namespace] == maxCount })
	s.deadlockHistory = slices.Delete(slices.Clone(s.deadlockHistory), oldest, oldest+1)
}

// findDeadlockVictim returns the youngest request whose removal breaks every wait cycle through w, along with a
// shortest such cycle. It returns nil if w is not deadlocked.
func (s *Service) findDeadlockVictim(w *waiter) (victim *waiter, deadlock history.Deadlock) {
	if s.cannotBlockOthers(w) {
		return nil, deadlock
	}
	deadlocked := s.deadlockedWaiters()
	cycle := s.shortestWaitCycle(w, deadlocked)
	if len(cycle) == 0 {
		return nil, deadlock
	}
	for _, edge := range cycle {
		without := maps.Clone(deadlocked)
		delete(without, edge.waiter)
		if len(s.shortestWaitCycle(w, without)) == 0 && (victim == nil || edge.waiter.seniority().compare(victim.seniority()) > 0) {
			victim = edge.waiter
		}
	}
	victimIndex := slices.IndexFunc(cycle, func(e cycleEdge) bool { return e.waiter == victim })
	var links []history.Link
	for _, e := range slices.Concat(cycle[victimIndex:], cycle[:victimIndex]) {
		links = append(links, history.Link{
			Session: e.waiter.session.id, Owner: e.waiter.ownerID, Path: e.waiter.requestedLocks[0].Path,
			Mode: e.waiter.requestedLocks[0].Mode, Token: e.blockingToken,
		})
	}
	return victim, history.Deadlock{
		Links: history.ListOf(links[:min(len(links), s.limits.MaxDeadlockLinks)]...), CycleLength: uint32(len(links)),
	}
}

// detectsDeadlocks reports whether a scheme uses deadlock detection. Wait-die and wound-wait need it too,
// because an older owner can move ahead of an existing waiter. Lock ordering needs it for upgrades.
func detectsDeadlocks(scheme history.Scheme) bool {
	return scheme != history.Timeout
}

func (s *Service) isStillWaiting(w *waiter) bool { return slices.Contains(w.session.waiters, w) }

// deadlockedWaiters returns the waiters that would remain blocked even if all other owners released their locks.
func (s *Service) deadlockedWaiters() map[*waiter]bool {
	blocked := make(map[*waiter]bool)
	eligible := filter(s.allWaiters(), s.isEligibleForGrant)
	for _, w := range eligible {
		blocked[w] = true
	}
	// Sorting is only an optimization. Most requests wait for those ahead of them, so the loop converges
	// faster in queue order.
	slices.SortFunc(eligible, func(a, b *waiter) int { return a.queueKey.compare(b.queueKey) })
	for changed := true; changed; {
		changed = false
		for _, w := range eligible {
			if blocked[w] && s.isGrantableWithFilter(w, func(g *grant, ahead *waiter) bool {
				return blocked[ahead] || g != nil && g.revocationID == 0 &&
					slices.ContainsFunc(s.waitsBlockingRelease(g), func(v *waiter) bool { return blocked[v] })
			}) {
				delete(blocked, w)
				changed = true
			}
		}
	}
	return blocked
}

// blockingWaiters returns the waiters that block a request, with the tokens of their blocking grants.
func (s *Service) blockingWaiters(w *waiter) (waiters []*waiter, tokens []uint64) {
	for _, b := range s.blockersOf(w) {
		if b.grant != nil && b.grant.revocationID != 0 {
			continue // the grant is being revoked, so it cannot block forever
		}
		if b.grant == nil {
			waiters, tokens = append(waiters, b.waiterAhead), append(tokens, 0)
			continue
		}
		for _, other := range s.waitsBlockingRelease(b.grant) {
			if other != w || !w.hasSameOwnerAs(b.grant) {
				waiters, tokens = append(waiters, other), append(tokens, b.grant.token)
			}
		}
	}
	return waiters, tokens
}

// waitsBlockingRelease returns the pending requests that keep g from being released. These belong to its owner or
// to sessions nested under that owner.
func (s *Service) waitsBlockingRelease(g *grant) (waits []*waiter) {
	if w := g.session.waiterOfOwner(g.ownerID); w != nil {
		waits = append(waits, w)
	}
	if !s.hasNestedSessions || g.session.hasEnded() {
		return waits
	}
	for _, sess := range s.sessions {
		if slices.Contains(sess.enclosingOwners, history.EnclosingOwner{Session: g.session.id, Owner: g.ownerID}) {
			waits = append(waits, sess.waiters...)
		}
	}
	slices.SortFunc(waits, func(v, w *waiter) int { return cmp.Compare(v.id, w.id) })
	return waits
}

// cannotBlockOthers reports whether w is last in all of its queues, and neither its owner nor an
// enclosing owner holds a lock.
func (s *Service) cannotBlockOthers(w *waiter) bool {
	holdsLock := func(outer history.EnclosingOwner) bool {
		sess := s.sessions[outer.Session]
		return sess != nil && slices.ContainsFunc(sess.grants, func(g *grant) bool { return g.ownerID == outer.Owner })
	}
	return !slices.ContainsFunc(w.session.enclosingOwners, holdsLock) && !slices.ContainsFunc(w.session.grants, w.hasSameOwnerAs) &&
		!slices.ContainsFunc(w.pathModes, func(p pathMode) bool {
			queue := s.locks[p.path].queue
			return queue[len(queue)-1] != w
		})
}

// cycleEdge is an edge in a deadlock cycle. It holds a waiting request and the token of the grant that
// blocks it, or 0 if it is blocked by another waiter.
type cycleEdge struct {
	waiter        *waiter
	blockingToken uint64
}

// shortestWaitCycle returns a shortest wait cycle that includes start and consists only of deadlocked
// requests, or nil if there is none.
func (s *Service) shortestWaitCycle(start *waiter, deadlocked map[*waiter]bool) []cycleEdge {
	chains := [][]cycleEdge{{{waiter: start}}}
	seen := map[*waiter]bool{}
	for ; len(chains) > 0 && deadlocked[start]; chains = chains[1:] {
		last := len(chains[0]) - 1
		blocking, tokens := s.blockingWaiters(chains[0][last].waiter)
		for i, other := range blocking {
			if !deadlocked[other] || seen[other] {
				continue
			}
			seen[other] = true
			chain := slices.Clone(chains[0])
			chain[last].blockingToken = tokens[i]
			if other == start {
				return chain
			}
			chains = append(chains, append(chain, cycleEdge{waiter: other}))
		}
	}
	return nil
}

// ownerSeniority orders owners from oldest to youngest.
type ownerSeniority struct{ age, session, owner uint64 }

func (w *waiter) seniority() ownerSeniority {
	return ownerSeniority{w.ownerAge, w.session.id, w.ownerID}
}

func (s ownerSeniority) compare(b ownerSeniority) int {
	return cmp.Or(cmp.Compare(s.age, b.age), cmp.Compare(s.session, b.session), cmp.Compare(s.owner, b.owner))
}

func (b blocker) seniority() ownerSeniority {
	if b.grant != nil {
		return b.grant.seniority()
	}
	return b.waiterAhead.seniority()
}

func (g *grant) seniority() ownerSeniority {
	return ownerSeniority{g.ownerAge, g.session.id, g.ownerID}
}

// isBlockedByOlderOwner reports whether w is blocked by an older owner that is allowed to preempt it.
func (s *Service) isBlockedByOlderOwner(w *waiter) bool {
	return slices.ContainsFunc(s.blockersOf(w), func(b blocker) bool {
		return b.seniority().compare(w.seniority()) < 0 && s.canPreempt(b.seniority(), w.seniority(), b.path)
	})
}
