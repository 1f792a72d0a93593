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

// Link is one owner in a deadlock cycle and the lock that it is waiting for. Token identifies the next
// owner's blocking grant, or is 0 if the next owner is ahead in the queue.
type Link struct {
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
	Links []Link
	// Labels holds each link's session label, because the sessions may no longer exist.
	Labels []string
	// CycleLength is the full cycle length. Links is truncated to MaxLinks.
	CycleLength uint32
}

// deadlockDetector searches for deadlocks and schedules the searches that do not fit in an entry. It
// only chooses victims. Engine.breakDeadlock rejects them.
type deadlockDetector struct {
	*lockReader
	digest *digest
	// carriers holds the waiters whose owners or outer owners may be holding locks.
	carriers cow.Tree[WaiterID, *waiter]
	// checkOrder holds the pending deadlock checks in processing order.
	checkOrder cow.Tree[checkKey, struct{}]
	// visits is incremented for each traversal of the wait-for graph. Waiters are stamped with it, which
	// avoids a separate visited set.
	visits uint64
	graph  graph
}

// search selects the step budget for a deadlock search and the behavior when that budget is exhausted.
type search uint8

const (
	// searchInline runs when a request may have just created a cycle. It has a small budget and defers
	// to searchFull if that is not enough.
	searchInline search = 1
	// searchFull uses the entire budget. If the search is still incomplete, it rejects the request,
	// which breaks any cycle that the request might be part of.
	searchFull search = 2
	// searchAfterRules rechecks existing waiters after a rule change, with half the budget of
	// searchInline. If the search is inconclusive, the request keeps waiting.
	searchAfterRules search = 3
)

// inlineSearches is the number of inline searches that fit into an entry's budget.
const inlineSearches = 8

// searchResult is the outcome of a deadlock search from one request.
type searchResult struct {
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
func (e *Engine) breakDeadlock(w *waiter, how search) searchResult {
	result := e.detector.findDeadlock(w, how, e.budgets.searchSteps)
	if result.victim == nil {
		return result
	}
	e.loseWait(result.victim, EndDeadlock)
	if result.deadlock.CycleLength > 0 {
		result.deadlock.Position = e.position()
		e.remember(result.deadlock)
	}
	e.settle()
	return result
}

// findDeadlock checks whether w is deadlocked. If so, it returns the youngest request whose removal
// breaks every cycle through w, and one of those cycles. budget is the number of steps for a full search.
func (dd *deadlockDetector) findDeadlock(w *waiter, how search, budget int) searchResult {
	w, _ = cow.Get(&dd.waiting, w.id) // reload w, since settle may have replaced it with a parked copy
	switch how {
	case searchInline:
		if dd.limits.DeferDeadlockSearch {
			return searchResult{}
		}
		budget /= inlineSearches
	case searchAfterRules:
		budget /= 2 * inlineSearches
	case searchFull:
	}
	rest := max(0, dd.searchSteps-budget)
	dd.searchSteps -= rest
	enough := dd.searchSteps == budget && how != searchInline
	if !dd.awaited(w) {
		dd.searchSteps += rest
		return searchResult{isConclusive: true}
	}
	g := dd.graphOf(w)
	whole := dd.searchSteps > 0
	dd.searchSteps += rest
	if !whole && !enough {
		return searchResult{}
	}
	result := searchResult{isConclusive: true, mayHaveDeadlock: true}
	if whole {
		result.mayHaveDeadlock = g.Resolve()
	}
	victim := int32(0)
	switch cycle := g.ShortestCycle(whole); {
	case cycle != nil:
		if whole {
			victim = g.ChooseVictim(cycle, g.isYounger)
		}
		links, length := g.describe(cycle, victim)
		result.deadlock = Deadlock{Time: dd.time, Links: links, Labels: dd.labelsOf(links), CycleLength: length}
		testprobe.Reached(testprobe.EngineBrokeADeadlock)
	case whole || how == searchAfterRules:
		return result
	}
	result.victim = g.waiterByNode[victim]
	return result
}

// awaited reports whether any request might be blocked by w, its owner or its outer owners. Most new
// waiters block no other request, so this check usually avoids a full search.
func (dd *deadlockDetector) awaited(w *waiter) bool {
	for _, p := range w.places {
		l, _ := dd.findLock(p.path)
		if queue.Ahead(&l.line.waiters, w.key) != queue.Len(&l.line.waiters)-1 {
			return true
		}
	}
	s, _ := cow.Get(&dd.sessions, w.session)
	return dd.awaitedFor(EnclosingOwner{w.session, w.owner}) || slices.ContainsFunc(s.outers(), dd.awaitedFor)
}

// awaitedFor reports whether any request might be blocked by one of o's grants.
func (dd *deadlockDetector) awaitedFor(o EnclosingOwner) bool {
	s, lives := cow.Get(&dd.sessions, o.Session)
	if !lives {
		return false
	}
	grants := 0
	for k, token := range s.ownedFrom(ownKey{owner: o.Owner}) {
		if k.owner != o.Owner {
			return false
		}
		grants++
		if grants > maxGrantsExamined || !dd.spendSteps(lockpath.Depth(k.path)) {
			return true
		}
		l, _ := dd.findLock(k.path)
		g, _ := l.holders.get(token)
		for _, p := range dd.places(make([]place, 0, 8), []LockRequest{{Path: k.path, Mode: g.mode}}) {
			if l, _ := dd.findLock(p.path); l.line != nil && queue.Modes(&l.line.waiters).HasAny(queue.Blockers(p.mode)) {
				return true
			}
		}
	}
	return false
}

// maxGrantsExamined is how many grants awaitedFor checks before it conservatively returns true.
const maxGrantsExamined = 64

// first returns the first request with an ID of at least from.
func first(of *cow.Tree[WaiterID, *waiter], from WaiterID) (WaiterID, *waiter, bool) {
	for id, w := range cow.From(of, from) {
		return id, w, true
	}
	return 0, nil, false
}

// recheckWaiter reruns deadlock detection after w's owner loses a grant on a lock that w is queued on. That
// grant may have allowed w to bypass the queue, so w may now be blocked by earlier waiters. w may be nil.
func (e *Engine) recheckWaiter(w *waiter) {
	if w == nil {
		return
	}
	s, _ := cow.Get(&e.sessions, w.session)
	if _, waits := cow.Get(&e.waiting, w.id); !waits || !e.fit(s, w) || !e.rulesOf(w.path()).DeadlockScheme.detects() {
		return
	}
	if !e.breakDeadlock(w, searchInline).isConclusive {
		e.detector.deferCheck(s, w)
	}
}

// respondInstead handles a wait that started and ended in the same entry. It removes the recorded wait
// outcome and returns the equivalent direct response.
func (e *Engine) respondInstead(w *waiter, links []Link) Result {
	s, _ := cow.Get(&e.sessions, w.session)
	i := slices.IndexFunc(s.endedWaits, func(o WaitOutcome) bool { return o.Waiter == w.id })
	outcome := s.endedWaits[i]
	s.endedWaits = slices.Delete(s.endedWaits, i, i+1)
	e.keeps(s, -outcomeBytes)
	if outcome.Reason == 0 {
		return e.grantedResponse(w, outcome.Token)
	}
	rejection := e.reject(ReasonDeadlock)
	rejection.OwnerAge, rejection.Links = w.age, links
	if len(s.outers()) > 0 { // lets the client detect that it is blocked by its own outer owner
		rejection.Holder = e.holderBlockers(w)
	}
	return rejection
}

// remember records a deadlock. When the history is full, it evicts the oldest entry from the namespace
// with the most entries, so that one noisy namespace cannot crowd out the others.
func (e *Engine) remember(broken Deadlock) {
	kept := append(slices.Clone(e.deadlocks), broken) // a view may share the old slice
	if len(kept) > DeadlocksKept {
		drop := oldestInBusiestNamespace(kept)
		kept = slices.Delete(kept, drop, drop+1)
	}
	e.deadlocks = kept
}

func oldestInBusiestNamespace(all []Deadlock) (oldest int) {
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
func (s *Deadlock) namespace() string {
	if len(s.Links) == 0 {
		return ""
	}
	return lockpath.Namespace(s.Links[0].Path)
}

// waitOf returns an owner's waiting request, or nil if it has none that can still be granted.
func (lr *lockReader) waitOf(session SessionID, owner OwnerID) *waiter {
	s, found := cow.Get(&lr.sessions, session)
	if !found || s.waiters == 0 {
		return nil
	}
	if w, asks := cow.Get(&s.own.asking, owner); asks && lr.fit(s, w) {
		return w
	}
	return nil
}

func (st *state) labelsOf(links []Link) []string {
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

// outers returns the owners in which the session is nested.
func (s *session) outers() []EnclosingOwner {
	if s.within == nil {
		return nil
	}
	return *s.within
}

// outersOf returns the valid outer owners for a new session. Other principals' owners are ignored,
// because a client could otherwise fabricate deadlocks to get their requests rejected.
func (st *state) outersOf(c *OpenSession) (outers []EnclosingOwner) {
	for _, o := range c.EnclosingOwners {
		s, lives := cow.Get(&st.sessions, o.Session)
		if lives && s.lease == nil && s.client.Principal == c.Principal && !slices.Contains(outers, o) {
			outers = append(outers, o)
		}
	}
	return outers
}

// innerKey indexes the waiters of nested sessions by outer owner.
type innerKey struct {
	EnclosingOwner
	waiter WaiterID
}

func (k innerKey) compare(l innerKey) int {
	return cmp.Or(cmp.Compare(k.Session, l.Session), cmp.Compare(k.Owner, l.Owner), cmp.Compare(k.waiter, l.waiter))
}

// carries reports whether the owner or one of its outer owners may be holding locks that block other requests.
func (s *session) carries(owner OwnerID) bool { return len(s.outers()) > 0 || s.holdsAnything(owner) }

// waitsOf appends an owner's waiting requests to dst, including requests from nested sessions.
func (lr *lockReader) waitsOf(o EnclosingOwner, dst []*waiter) []*waiter {
	if w := lr.waitOf(o.Session, o.Owner); w != nil {
		dst = append(dst, w)
	}
	if s, lives := cow.Get(&lr.sessions, o.Session); !lives || s.state == SessionExpired {
		return dst
	}
	for k, w := range cow.From(&lr.inner, innerKey{EnclosingOwner: o}) {
		if k.EnclosingOwner != o || !lr.spendStep() {
			break
		}
		if s, _ := cow.Get(&lr.sessions, w.session); lr.fit(s, w) {
			dst = append(dst, w)
		}
	}
	return dst
}

// unfinished returns the node that an owner is waiting on, or false if the owner is not waiting.
// Multiple requests from nested sessions are combined into a group node.
func (g *graph) unfinished(o EnclosingOwner) (n int32, waits bool) {
	if cow.Len(&g.inner) == 0 { // fast path: no nested waiters
		if w := g.waitOf(o.Session, o.Owner); w != nil {
			return g.request(w), true
		}
		return 0, false
	}
	of := groupKey{outer: o}
	if n, known := g.groups[of]; known {
		return n, true
	}
	g.found = g.waitsOf(o, g.found[:0])
	switch len(g.found) {
	case 0:
		return 0, false
	case 1:
		return g.request(g.found[0]), true
	}
	n, _ = g.group(of)
	for _, w := range g.found {
		g.link(waitfor.Edge{From: n, To: g.request(w), Blocks: true})
	}
	return n, true
}
