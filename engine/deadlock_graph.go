package engine

import (
	"slices"

	"lockstep/api/lockpath"
	"lockstep/engine/cow"
	"lockstep/engine/mode"
	"lockstep/engine/queue"
	"lockstep/engine/waitfor"
)

// deadlockGraph builds the part of the wait-for graph that is reachable from one request.
//
// A queue of n requests would need about n^2/2 direct edges, so edges are shared. All requests blocked
// by a lock's holders point to a single group node, and waiters form a chain in which each points to
// the one before it. Most earlier waiters need no edge at all (see addSimpleWaiterEdges).
type deadlockGraph struct {
	*deadlockDetector
	waitfor.Graph
	// waiterByNode holds the request that each node represents, or nil for a group.
	waiterByNode []*waiter
	nodesByGroup map[groupNodeKey]int32
	// lastSimpleWaiter caches the results of simpleWaiterBefore.
	lastSimpleWaiter map[groupNodeKey]*waiter
	waiterBuffer     []*waiter
}

// groupNodeKey identifies a group node, which represents one of the following:
//   - If owner is set, all requests that the owner is waiting on.
//   - If lastWaiterID is set, that waiter and all earlier complex waiters (see deadlockQueueIndex) in the same mode.
//   - Otherwise, the lock's holders in the given mode.
type groupNodeKey struct {
	queueIndex   *deadlockQueueIndex
	mode         Mode
	lastWaiterID WaiterID
	owner        EnclosingOwner
}

// buildGraph builds the wait-for graph for w. The graph is incomplete if the search budget runs out.
func (dd *deadlockDetector) buildGraph(w *waiter) *deadlockGraph {
	g := &dd.graph
	clear(g.waiterByNode) // otherwise the slice would keep deleted waiters alive
	*g = deadlockGraph{deadlockDetector: dd, Graph: g.Graph, waiterByNode: g.waiterByNode[:0], waiterBuffer: g.waiterBuffer}
	g.Reset()
	dd.traversalCount++
	g.requestNode(w)
	for i := 0; i < len(g.waiterByNode) && dd.searchStepsLeft > 0; i++ {
		if g.waiterByNode[i] != nil {
			g.addRequestEdges(int32(i))
		}
	}
	return g
}

// requestNode returns the node for w, creating it if necessary.
func (g *deadlockGraph) requestNode(w *waiter) int32 {
	if w.lastDeadlockTraversal != g.traversalCount {
		w.lastDeadlockTraversal, w.deadlockGraphNode = g.traversalCount, g.AddNode(true /* isRequest */)
		g.waiterByNode = append(g.waiterByNode, w)
	}
	return w.deadlockGraphNode
}

// groupNode returns the node for a group, creating it if necessary.
func (g *deadlockGraph) groupNode(key groupNodeKey) (n int32, isNew bool) {
	if n, known := g.nodesByGroup[key]; known {
		return n, false
	}
	if g.nodesByGroup == nil {
		g.nodesByGroup = make(map[groupNodeKey]int32)
	}
	n = g.AddNode(false /* isRequest */)
	g.waiterByNode, g.nodesByGroup[key] = append(g.waiterByNode, nil), n
	return n, true
}

func (g *deadlockGraph) addEdge(e waitfor.Edge) {
	g.spendSearchStep()
	g.AddEdge(e)
}

func (g *deadlockGraph) addRequestEdges(i int32) {
	w := g.waiterByNode[i]
	s, _ := cow.Get(&g.sessions, w.session)
	for _, p := range w.queueSlots {
		if !g.spendSearchStep() {
			return
		}
		l, _ := g.findLock(p.path)
		others, own := l.heldModes.Modes(), mode.Set(0)
		if !queue.BlockingModes(p.mode).HasAny(others | l.modesAhead(w.queueKey)) {
			continue
		}
		if w.overlappingOwnGrants > 0 {
			others, own = g.splitModesByOwner(l, s, w.owner)
			if coversMode(own, p.mode) {
				continue
			}
		}
		for m := range (queue.BlockingModes(p.mode) & others).All() {
			switch {
			case m == mode.Permit:
				g.addSemaphoreEdges(i, s, l)
			case own.Has(m): // an owner does not wait for itself
				g.forEachWaitingHolder(l, m, func(to int32, holder *grant) {
					if !w.ownsGrant(holder) {
						g.addEdge(waitfor.Edge{From: i, To: to, Token: uint64(holder.token), IsBlocking: true})
					}
				})
			default:
				g.addEdge(waitfor.Edge{From: i, To: g.holdersNode(l, m), IsBlocking: true})
			}
		}
		g.addQueueEdges(i, s, l, p.mode)
	}
}

// holdersNode returns the group node for waiting owners that hold l in mode m.
func (g *deadlockGraph) holdersNode(l *lock, m Mode) int32 {
	n, isNew := g.groupNode(groupNodeKey{queueIndex: l.queue.deadlockIndex, mode: m})
	if !isNew {
		return n
	}
	if m == mode.Permit {
		g.AddSemaphore(n, l.totalPermits)
	}
	g.forEachWaitingHolder(l, m, func(to int32, holder *grant) {
		g.addEdge(waitfor.Edge{From: n, To: to, Token: uint64(holder.token), Permits: holder.extras().permits, IsBlocking: m != mode.Permit})
	})
	return n
}

// addSemaphoreEdges adds the edges for a semaphore request. If the requester already holds permits, they belong
// to an expired grant and are treated as available.
func (g *deadlockGraph) addSemaphoreEdges(i int32, s *session, l *lock) {
	w, n := g.waiterByNode[i], g.holdersNode(l, mode.Permit)
	permits := int64(w.lockRequestFor(l.path).Permits)
	if holder, held := l.grantOfOwner(s, w.owner); held && canCauseDeadlock(holder) {
		permits -= int64(holder.extras().permits)
		g.forEachWaitingHolder(l, mode.Permit, func(to int32, holder *grant) {
			if !w.ownsGrant(holder) {
				g.addEdge(waitfor.Edge{From: i, To: to, Token: uint64(holder.token)})
			}
		})
	} else {
		g.addEdge(waitfor.Edge{From: i, To: n})
	}
	g.AddPermitRequest(i, n, permits)
}

// forEachWaitingHolder yields the grants that hold l in mode m, directly or as an intent, and whose owners are
// waiting. Each is paired with the node that its owner is waiting on. Grants that are being revoked
// are skipped because they will end regardless.
func (g *deadlockGraph) forEachWaitingHolder(l *lock, m Mode, yield func(to int32, holder *grant)) {
	includesIntents := (m == IntentShared || m == IntentExclusive) && g.effectiveRules(l.path).Hierarchy
	records := l.holders.len()
	if includesIntents {
		from, to := lockpath.DescendantRange(l.path)
		records += cow.CountBefore(&g.locks, to) - cow.CountBefore(&g.locks, from)
	}
	if records > searchStepsPerWaitingHolder*cow.Len(&g.waitersHoldingLocks) {
		g.scanWaitersForHolders(l, m, includesIntents, yield)
		return
	}
	holders := func(l *lock, effectiveMode func(Mode) Mode) {
		for holder := range l.holders.all() {
			if !g.spendSearchStep() {
				return
			}
			if effectiveMode(holder.mode) == m && canCauseDeadlock(holder) {
				if to, waits := g.ownerWaitNode(EnclosingOwner{holder.session, holder.owner}); waits {
					yield(to, holder)
				}
			}
		}
	}
	holders(l, func(m Mode) Mode { return m })
	if includesIntents {
		for path, below := range cow.AllFrom(&g.locks, l.path+"/") {
			if !lockpath.Contains(l.path, path) || !g.spendSearchStep() {
				return
			}
			holders(below, mode.Intent)
		}
	}
}

// searchStepsPerWaitingHolder is the cost of checking one waiter in deadlockDetector.waitersHoldingLocks,
// relative to checking one holder.
const searchStepsPerWaitingHolder = 4

// scanWaitersForHolders is equivalent to forEachWaitingHolder, but iterates over waiters that hold
// locks. This is faster when there are many holders and few of them are waiting.
func (g *deadlockGraph) scanWaitersForHolders(l *lock, m Mode, includesIntents bool, yield func(to int32, holder *grant)) {
	visited := map[EnclosingOwner]bool{}
	visit := func(o EnclosingOwner) {
		if cow.Len(&g.nestedWaiters) > 0 {
			if visited[o] || !g.spendSearchStep() {
				return
			}
			visited[o] = true
		}
		if s, exists := cow.Get(&g.sessions, o.Session); exists {
			if holder := g.findOwnerBlockingGrant(l, m, includesIntents, s, o.Owner); holder != nil {
				if to, waits := g.ownerWaitNode(o); waits {
					yield(to, holder)
				}
			}
		}
	}
	for _, v := range cow.All(&g.waitersHoldingLocks) {
		if !g.spendSearchStep() {
			return
		}
		s, _ := cow.Get(&g.sessions, v.session)
		if !g.isEligibleForGrant(s, v) {
			continue
		}
		visit(EnclosingOwner{v.session, v.owner})
		for _, o := range s.enclosingOwners() {
			visit(o)
		}
	}
}

// findOwnerBlockingGrant returns a grant through which owner holds l in mode m, directly or as an
// intent. It returns nil if there is none.
func (g *deadlockGraph) findOwnerBlockingGrant(l *lock, m Mode, includesIntents bool, s *session, owner OwnerID) *grant {
	if holder, held := l.grantOfOwner(s, owner); held && holder.mode == m && canCauseDeadlock(holder) {
		return holder
	}
	if !includesIntents {
		return nil
	}
	for k, token := range s.ownerGrantsFrom(ownerGrantKey{owner, m, l.path + "/"}) {
		if k.owner != owner || k.intent != m || !lockpath.Contains(l.path, k.path) || !g.spendSearchStep() {
			break
		}
		below, _ := g.findLock(k.path)
		if holder, _ := below.holders.get(token); canCauseDeadlock(holder) {
			return holder
		}
	}
	return nil
}

// canCauseDeadlock reports whether a grant can contribute to a deadlock, which is true unless it is being revoked.
func canCauseDeadlock(holder *grant) bool {
	return holder.extras().revocationNumber == 0
}

// addQueueEdges adds edges from a request to the conflicting waiters ahead of it on l.
func (g *deadlockGraph) addQueueEdges(i int32, s *session, l *lock, m Mode) {
	w, first := g.waiterByNode[i], g.waiterByNode[0]
	modes := g.blockingModesAhead(l, s, w, m)
	for otherMode := range modes.All() {
		if v, found := l.queue.deadlockIndex.complexWaiterBefore(otherMode, w.queueKey); found {
			g.addEdge(waitfor.Edge{From: i, To: g.complexWaitersNode(l, otherMode, v), IsBlocking: true})
		}
		g.addSimpleWaiterEdges(i, l, m, otherMode)
	}
	if first.isSimpleWaiter(l.path) && modes.Has(first.firstMode()) && first.queueKey.Compare(w.queueKey) < 0 {
		g.addEdge(waitfor.Edge{From: i, IsBlocking: true})
	}
}

// complexWaitersNode returns the group node that represents v and all waiters ahead of it in mode m,
// excluding simple waiters (see deadlockQueueIndex).
func (g *deadlockGraph) complexWaitersNode(l *lock, m Mode, v *waiter) (last int32) {
	behind := int32(0)
	for found := true; found; v, found = l.queue.deadlockIndex.complexWaiterBefore(m, v.queueKey) {
		n, isNew := g.groupNode(groupNodeKey{queueIndex: l.queue.deadlockIndex, mode: m, lastWaiterID: v.id})
		if behind == 0 {
			last = n
		} else {
			g.addEdge(waitfor.Edge{From: behind, To: n, IsBlocking: true})
		}
		if !isNew || !g.spendSearchStep() {
			break
		}
		if s, _ := cow.Get(&g.sessions, v.session); g.isEligibleForGrant(s, v) {
			g.addEdge(waitfor.Edge{From: n, To: g.requestNode(v), IsBlocking: true})
		}
		behind = n
	}
	return last
}

// addSimpleWaiterEdges adds edges from a request in mode m to earlier simple waiters (see
// deadlockQueueIndex) in the given mode.
//
// A simple waiter can only be blocked on this lock or its ancestors. If all of its blockers also block
// the later request, it can be omitted. Any cycle through it then has a shortcut that includes all the
// other members, and it is stuck only if the later request is stuck anyway.
//
// Otherwise, the last two simple waiters represent the rest, because anything that blocks an earlier
// waiter also blocks them. Using two ensures that neither is mistaken for a member of every cycle. For
// semaphores, the largest requests are included as well.
func (g *deadlockGraph) addSimpleWaiterEdges(i int32, l *lock, m, otherMode Mode) {
	w := g.waiterByNode[i]
	covered := w.overlappingOwnGrants == 0 && queue.BlockingModes(otherMode)&^queue.BlockingModes(m) == 0
	remaining := 2
	add := func(v *waiter) {
		if s, _ := cow.Get(&g.sessions, v.session); g.isEligibleForGrant(s, v) {
			g.addEdge(waitfor.Edge{From: i, To: g.requestNode(v), IsBlocking: true})
			remaining--
		}
	}
	if otherMode == mode.Permit {
		for k, v := range l.queue.deadlockIndex.permitRequestsUpTo(w.queueKey) {
			if remaining == 0 || covered && k.permits <= w.lockRequestFor(l.path).Permits || !g.spendSearchStep() {
				break
			}
			if v.queueKey.Compare(w.queueKey) < 0 {
				add(v)
			}
		}
	}
	if covered {
		return
	}
	remaining = 2
	for v := w; remaining > 0; {
		v = g.simpleWaiterBefore(l, otherMode, v.queueKey)
		if v == nil {
			return
		}
		add(v)
	}
}

// simpleWaiterBefore returns the last simple waiter in mode m that is queued ahead of key, or nil if there is
// none. It caches the result for every complex waiter that it skips, which keeps the search linear.
func (g *deadlockGraph) simpleWaiterBefore(l *lock, m Mode, key queue.Key) (simple *waiter) {
	var skipped []groupNodeKey
	for k, v, found := queue.LastAheadInMode(&l.queue.waiters, m, key); found && g.spendSearchStep(); k,
		v, found = queue.LastAheadInMode(&l.queue.waiters, m, k) {
		if v.isSimpleWaiter(l.path) {
			simple = v
			break
		}
		at := groupNodeKey{queueIndex: l.queue.deadlockIndex, mode: m, lastWaiterID: v.id}
		if cached, known := g.lastSimpleWaiter[at]; known {
			simple = cached
			break
		}
		skipped = append(skipped, at)
	}
	for _, at := range skipped {
		if g.lastSimpleWaiter == nil {
			g.lastSimpleWaiter = make(map[groupNodeKey]*waiter)
		}
		g.lastSimpleWaiter[at] = simple
	}
	return simple
}

// cycleLinks converts a cycle to Links, starting with the victim.
func (g *deadlockGraph) cycleLinks(cycle []waitfor.Edge, victim int32) (links []DeadlockLink, length uint32) {
	first := slices.IndexFunc(cycle, func(e waitfor.Edge) bool { return e.From == victim })
	for _, e := range slices.Concat(cycle[first:], cycle[:first]) {
		if w := g.waiterByNode[e.From]; w != nil {
			length++
			if length <= MaxDeadlockLinks {
				links = append(links, DeadlockLink{Session: w.session, Owner: w.owner, Path: w.firstPath(), Mode: w.firstMode()})
			}
		}
		if length <= MaxDeadlockLinks { // keep the blocking grant's token, which only one edge per link carries
			links[length-1].Token = max(links[length-1].Token, Token(e.Token))
		}
	}
	return links, length
}

func (g *deadlockGraph) isYounger(a, b int32) bool {
	return g.waiterByNode[a].seniority().compare(g.waiterByNode[b].seniority()) > 0
}
