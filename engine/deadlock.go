package engine

import (
	"cmp"
	"slices"

	"lockstep/api/lockpath"
	"lockstep/engine/cow"
	"lockstep/engine/queue"
	"lockstep/engine/waitfor"
	"lockstep/internal/testprobe"
)

// DeadlockLink is one owner in a deadlock cycle and the lock that it is waiting for. Token identifies the next
// owner's blocking grant, or is 0 if the next owner is ahead in the queue.
type DeadlockLink struct {
	Session SessionID
	Owner   OwnerID
	Path    string
	Mode    Mode
	Token   Token
}

// Deadlock records a deadlock that was resolved by rejecting one request, the victim.
type Deadlock struct {
	Position Position
	Time     LogTime
	// Links lists the owners in the cycle, starting with the victim. Each owner was waiting for the
	// next, and the last was waiting for the victim.
	Links []DeadlockLink
	// Labels holds each link's session label, because the sessions may no longer exist.
	Labels []string
	// CycleLength is the full cycle length. Links is truncated to MaxDeadlockLinks.
	CycleLength uint32
}

// deadlockDetector searches for deadlocks and schedules the searches that do not fit in an entry. It
// only chooses victims. Engine.breakDeadlock rejects them.
type deadlockDetector struct {
	*lockReader
	digest *stateDigest
	// waitersHoldingLocks holds the waiters whose owners or outer owners may be holding locks.
	waitersHoldingLocks cow.Tree[WaiterID, *waiter]
	// pendingCheckOrder holds the pending deadlock checks in processing order.
	pendingCheckOrder cow.Tree[pendingCheckOrderKey, struct{}]
	// traversalCount is incremented for each traversal of the wait-for graph. Waiters are stamped with it, which
	// avoids a separate visited set.
	traversalCount uint64
	graph          deadlockGraph
}

// deadlockSearchKind selects the step budget for a deadlock search and the behavior when that budget is exhausted.
type deadlockSearchKind uint8

const (
	// deadlockSearchInline runs when a request may have just created a cycle. It has a small budget and defers
	// to deadlockSearchFull if that is not enough.
	deadlockSearchInline deadlockSearchKind = 1
	// deadlockSearchFull uses the entire budget. If the search is still incomplete, it rejects the request,
	// which breaks any cycle that the request might be part of.
	deadlockSearchFull deadlockSearchKind = 2
	// deadlockSearchAfterRuleChange rechecks existing waiters after a rule change, with half the budget of
	// deadlockSearchInline. If the search is inconclusive, the request keeps waiting.
	deadlockSearchAfterRuleChange deadlockSearchKind = 3
)

// inlineSearchesPerEntry is the number of inline searches that fit into an entry's budget.
const inlineSearchesPerEntry = 8

type deadlockSearchResult struct {
	// isConclusive is false if the search ran out of steps without reaching a decision. The request
	// must then be rechecked in a later entry.
	isConclusive bool
	// mayHaveDeadlock is set if some visited request can never be granted, or if the graph is too
	// incomplete to rule that out.
	mayHaveDeadlock bool
	// victim is the request to reject, if any. deadlock has no links if the victim is rejected only
	// because its graph is too large to search.
	victim   *waiter
	deadlock Deadlock
}

// breakDeadlock checks whether w is deadlocked, and rejects the victim if there is one.
func (e *Engine) breakDeadlock(w *waiter, kind deadlockSearchKind) deadlockSearchResult {
	result := e.deadlockDetector.findDeadlock(w, kind, e.workLimits.searchSteps)
	if result.victim == nil {
		return result
	}
	e.removeWaiter(result.victim, EndDeadlock)
	if result.deadlock.CycleLength > 0 {
		result.deadlock.Position = e.position()
		e.recordDeadlock(result.deadlock)
	}
	e.grantUnblockedWaiters()
	return result
}

// findDeadlock checks whether w is deadlocked. If so, it returns the youngest request whose removal
// breaks every cycle through w, and one of those cycles. budget is the number of steps for a full search.
func (dd *deadlockDetector) findDeadlock(w *waiter, kind deadlockSearchKind, budget int) deadlockSearchResult {
	w, _ = cow.Get(&dd.waitersByID, w.id) // reload w, since grantUnblockedWaiters may have replaced it with a parked copy
	switch kind {
	case deadlockSearchInline:
		budget /= inlineSearchesPerEntry
		if dd.limits.DeferDeadlockSearch {
			budget = 1
		}
	case deadlockSearchAfterRuleChange:
		budget /= 2 * inlineSearchesPerEntry
	case deadlockSearchFull:
	}
	reservedSteps := max(0, dd.searchStepsLeft-budget)
	dd.searchStepsLeft -= reservedSteps
	hadFullBudget := dd.searchStepsLeft == budget && kind != deadlockSearchInline
	if !dd.mayBlockOthers(w) {
		dd.searchStepsLeft += reservedSteps
		return deadlockSearchResult{isConclusive: true}
	}
	g := dd.buildGraph(w)
	isComplete := dd.searchStepsLeft > 0
	dd.searchStepsLeft += reservedSteps
	if !isComplete && !hadFullBudget {
		return deadlockSearchResult{}
	}
	result := deadlockSearchResult{isConclusive: true, mayHaveDeadlock: true}
	if isComplete {
		result.mayHaveDeadlock = g.MarkGrantable()
	}
	victim := int32(0)
	switch cycle := g.ShortestCycle(isComplete); {
	case cycle != nil:
		if isComplete {
			victim = g.ChooseVictim(cycle, g.isYounger)
		}
		links, length := g.cycleLinks(cycle, victim)
		result.deadlock = Deadlock{Time: dd.logTime, Links: links, Labels: dd.sessionLabels(links), CycleLength: length}
		testprobe.Reached(testprobe.EngineDeadlockVictimRejected)
	case isComplete || kind == deadlockSearchAfterRuleChange:
		return result
	}
	result.victim = g.waiterByNode[victim]
	return result
}

// mayBlockOthers reports whether any request might be blocked by w, its owner or its outer owners. Most new
// waiters block no other request, so this check usually avoids a full search.
func (dd *deadlockDetector) mayBlockOthers(w *waiter) bool {
	for _, p := range w.queueSlots {
		l, _ := dd.findLock(p.path)
		if queue.CountAhead(&l.queue.waiters, w.queueKey) != queue.Len(&l.queue.waiters)-1 {
			return true
		}
	}
	s, _ := cow.Get(&dd.sessions, w.session)
	return dd.ownerMayBlockOthers(EnclosingOwner{w.session, w.owner}) || slices.ContainsFunc(s.enclosingOwners(), dd.ownerMayBlockOthers)
}

// ownerMayBlockOthers reports whether any request might be blocked by one of o's grants.
func (dd *deadlockDetector) ownerMayBlockOthers(o EnclosingOwner) bool {
	s, exists := cow.Get(&dd.sessions, o.Session)
	if !exists {
		return false
	}
	grants := 0
	for k, token := range s.ownerGrantsFrom(ownerGrantKey{owner: o.Owner}) {
		if k.owner != o.Owner {
			return false
		}
		grants++
		if grants > maxGrantsExamined || !dd.spendSearchSteps(lockpath.Depth(k.path)) {
			return true
		}
		l, _ := dd.findLock(k.path)
		g, _ := l.holders.get(token)
		for _, p := range dd.appendQueueSlots(make([]queueSlot, 0, 8), []LockRequest{{Path: k.path, Mode: g.mode}}) {
			if l, _ := dd.findLock(p.path); l.queue != nil && queue.Modes(&l.queue.waiters).HasAny(queue.BlockingModes(p.mode)) {
				return true
			}
		}
	}
	return false
}

// maxGrantsExamined is how many grants ownerMayBlockOthers checks before it conservatively returns true.
const maxGrantsExamined = 64

func firstWaiterFrom(waiters *cow.Tree[WaiterID, *waiter], from WaiterID) (WaiterID, *waiter, bool) {
	for id, w := range cow.AllFrom(waiters, from) {
		return id, w, true
	}
	return 0, nil, false
}

// recheckDeadlock reruns deadlock detection after w's owner loses a grant on a lock that w is queued on. That
// grant may have allowed w to bypass the queue, so w may now be blocked by earlier waiters. w may be nil.
func (e *Engine) recheckDeadlock(w *waiter) {
	if w == nil {
		return
	}
	s, _ := cow.Get(&e.sessions, w.session)
	if _, waits := cow.Get(&e.waitersByID, w.id); !waits || !e.isEligibleForGrant(s, w) ||
		!e.effectiveRules(w.firstPath()).DeadlockScheme.detectsDeadlocks() {
		return
	}
	if !e.breakDeadlock(w, deadlockSearchInline).isConclusive {
		e.deadlockDetector.deferCheck(s, w)
	}
}

// waitOutcomeToResponse handles a wait that started and ended in the same entry. It removes the recorded wait
// outcome and returns the equivalent direct response.
func (e *Engine) waitOutcomeToResponse(w *waiter, links []DeadlockLink) Result {
	s, _ := cow.Get(&e.sessions, w.session)
	i := slices.IndexFunc(s.waitOutcomes, func(o WaitOutcome) bool { return o.Waiter == w.id })
	outcome := s.waitOutcomes[i]
	s.waitOutcomes = slices.Delete(s.waitOutcomes, i, i+1)
	e.chargeResponseBytes(s, -waitOutcomeBytes)
	if outcome.Reason == 0 && w.convertingToken != 0 { // the grant keeps its earlier hold limit
		l, _ := e.findLock(w.firstPath())
		g, _ := l.holders.get(outcome.Token)
		return e.grantResponse(l, g)
	}
	if outcome.Reason == 0 {
		return e.newGrantsResponse(w, outcome.Token)
	}
	rejection := e.reject(ReasonDeadlock)
	rejection.OwnerAge, rejection.Links = w.ownerAge, links
	if len(s.enclosingOwners()) > 0 { // lets the client detect that it is blocked by its own outer owner
		rejection.Holder = e.firstBlockingGrant(w)
	}
	return rejection
}

// recordDeadlock records a deadlock. When the history is full, it evicts the oldest entry from the namespace
// with the most entries, so that one noisy namespace cannot crowd out the others.
func (e *Engine) recordDeadlock(deadlock Deadlock) {
	history := append(slices.Clone(e.recentDeadlocks), deadlock) // a view may share the old slice
	if len(history) > MaxRecentDeadlocks {
		drop := deadlockIndexToEvict(history)
		history = slices.Delete(history, drop, drop+1)
	}
	e.recentDeadlocks = history
}

// deadlockIndexToEvict returns the index of the oldest deadlock in the namespace that has the most.
func deadlockIndexToEvict(all []Deadlock) (oldest int) {
	most := 0
	for i := range all {
		n := 0
		for j := range all {
			if all[i].namespace() == all[j].namespace() {
				n++
			}
		}
		if n > most {
			oldest, most = i, n
		}
	}
	return oldest
}

// namespace returns the namespace of the lock that the victim waited for.
func (d *Deadlock) namespace() string {
	if len(d.Links) == 0 {
		return ""
	}
	return lockpath.Namespace(d.Links[0].Path)
}

// eligibleWaiterOf returns an owner's waiting request, or nil if it has none that can still be granted.
func (lr *lockReader) eligibleWaiterOf(session SessionID, owner OwnerID) *waiter {
	s, found := cow.Get(&lr.sessions, session)
	if !found || s.waiterCount == 0 {
		return nil
	}
	if w, isWaiting := cow.Get(&s.index.waitersByOwner, owner); isWaiting && lr.isEligibleForGrant(s, w) {
		return w
	}
	return nil
}

func (st *state) sessionLabels(links []DeadlockLink) []string {
	labels := make([]string, len(links))
	for i := range links {
		s, _ := cow.Get(&st.sessions, links[i].Session)
		labels[i] = s.client.Label
	}
	return labels
}

// EnclosingOwner identifies an owner that a session is nested in, for example when one `lockstep lock` command
// runs another. The outer owner cannot release its locks until the nested requests complete, so
// deadlock detection treats it as waiting whenever the nested session is.
type EnclosingOwner struct {
	Session SessionID
	Owner   OwnerID
}

func (s *session) enclosingOwners() []EnclosingOwner {
	if s.enclosingOwnerList == nil {
		return nil
	}
	return *s.enclosingOwnerList
}

// validEnclosingOwners returns the valid outer owners for a new session. Other principals' owners are ignored,
// because a client could otherwise fabricate deadlocks to get their requests rejected.
func (st *state) validEnclosingOwners(c *OpenSession) (enclosing []EnclosingOwner) {
	for _, o := range c.EnclosingOwners {
		s, exists := cow.Get(&st.sessions, o.Session)
		if exists && s.lease == nil && s.client.Principal == c.Principal && !slices.Contains(enclosing, o) {
			enclosing = append(enclosing, o)
		}
	}
	return enclosing
}

// nestedWaiterKey indexes the waiters of nested sessions by outer owner.
type nestedWaiterKey struct {
	EnclosingOwner
	waiterID WaiterID
}

func (k nestedWaiterKey) compare(l nestedWaiterKey) int {
	return cmp.Or(cmp.Compare(k.Session, l.Session), cmp.Compare(k.Owner, l.Owner), cmp.Compare(k.waiterID, l.waiterID))
}

// mayHoldLocks reports whether the owner or one of its outer owners may be holding locks that block
// other requests.
func (s *session) mayHoldLocks(owner OwnerID) bool {
	return len(s.enclosingOwners()) > 0 || s.ownerHoldsAnyLock(owner)
}

// appendOwnerWaiters appends an owner's waiting requests to dst, including requests from nested sessions.
func (lr *lockReader) appendOwnerWaiters(o EnclosingOwner, dst []*waiter) []*waiter {
	if w := lr.eligibleWaiterOf(o.Session, o.Owner); w != nil {
		dst = append(dst, w)
	}
	if s, exists := cow.Get(&lr.sessions, o.Session); !exists || s.state == SessionExpired {
		return dst
	}
	for k, w := range cow.AllFrom(&lr.nestedWaiters, nestedWaiterKey{EnclosingOwner: o}) {
		if k.EnclosingOwner != o || !lr.spendSearchStep() {
			break
		}
		if s, _ := cow.Get(&lr.sessions, w.session); lr.isEligibleForGrant(s, w) {
			dst = append(dst, w)
		}
	}
	return dst
}

// ownerWaitNode returns the node that an owner is waiting on, or false if the owner is not waiting.
// Multiple requests from nested sessions are combined into a group node.
func (g *deadlockGraph) ownerWaitNode(o EnclosingOwner) (n int32, waits bool) {
	if cow.Len(&g.nestedWaiters) == 0 { // fast path: no nested waiters
		if w := g.eligibleWaiterOf(o.Session, o.Owner); w != nil {
			return g.requestNode(w), true
		}
		return 0, false
	}
	key := groupNodeKey{owner: o}
	if n, known := g.nodesByGroup[key]; known {
		return n, true
	}
	g.waiterBuffer = g.appendOwnerWaiters(o, g.waiterBuffer[:0])
	switch len(g.waiterBuffer) {
	case 0:
		return 0, false
	case 1:
		return g.requestNode(g.waiterBuffer[0]), true
	}
	n, _ = g.groupNode(key)
	for _, w := range g.waiterBuffer {
		g.addEdge(waitfor.Edge{From: n, To: g.requestNode(w), IsBlocking: true})
	}
	return n, true
}
