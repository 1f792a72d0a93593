package engine

import (
	"slices"

	"lockstep/api/lockpath"
	"lockstep/engine/cow"
	"lockstep/engine/mode"
	"lockstep/engine/queue"
	"lockstep/engine/waitfor"
)

// graph builds the part of the wait-for graph that is reachable from one request.
//
// A queue of n requests would need about n^2/2 direct edges, so edges are shared. All requests blocked
// by a lock's holders point to a single group node, and waiters form a chain in which each points to
// the one before it. Most earlier waiters need no edge at all (see plainAhead).
type graph struct {
	*deadlockDetector
	waitfor.Graph
	// waiterByNode holds the request that each node represents, or nil for a group.
	waiterByNode []*waiter
	// groups maps each group to its node index.
	groups map[groupKey]int32
	// lastPlain caches the results of plainBefore.
	lastPlain map[groupKey]*waiter
	// found is a scratch buffer used by graph.unfinished.
	found []*waiter
}

// groupKey identifies a group node, which represents one of the following:
//   - If outer is set, all requests that the owner is waiting on.
//   - If last is set, that waiter and all earlier special waiters (see ranks) in the same mode.
//   - Otherwise, the lock's holders in the given mode.
type groupKey struct {
	ranks *ranks
	mode  Mode
	last  WaiterID
	outer EnclosingOwner
}

// graphOf builds the wait-for graph for w. The graph is incomplete if the search budget runs out.
func (dd *deadlockDetector) graphOf(w *waiter) *graph {
	g := &dd.graph
	clear(g.waiterByNode) // otherwise the slice would keep deleted waiters alive
	*g = graph{deadlockDetector: dd, Graph: g.Graph, waiterByNode: g.waiterByNode[:0], found: g.found}
	g.Reset()
	dd.visits++
	g.request(w)
	for i := 0; i < len(g.waiterByNode) && dd.searchSteps > 0; i++ {
		if g.waiterByNode[i] != nil {
			g.follow(int32(i))
		}
	}
	return g
}

// request returns the node for w, creating it if necessary.
func (g *graph) request(w *waiter) int32 {
	if w.visit != g.visits {
		w.visit, w.node = g.visits, g.AddNode(true /* isRequest */)
		g.waiterByNode = append(g.waiterByNode, w)
	}
	return w.node
}

// group returns the node for a group, creating it if necessary.
func (g *graph) group(of groupKey) (n int32, isNew bool) {
	if n, known := g.groups[of]; known {
		return n, false
	}
	if g.groups == nil {
		g.groups = make(map[groupKey]int32)
	}
	n = g.AddNode(false /* isRequest */)
	g.waiterByNode, g.groups[of] = append(g.waiterByNode, nil), n
	return n, true
}

func (g *graph) link(e waitfor.Edge) {
	g.spendStep()
	g.AddEdge(e)
}

// follow adds a request's outgoing edges.
func (g *graph) follow(i int32) {
	w := g.waiterByNode[i]
	s, _ := cow.Get(&g.sessions, w.session)
	for _, p := range w.places {
		if !g.spendStep() {
			return
		}
		l, _ := g.findLock(p.path)
		others, own := l.granted.Set(), mode.Set(0)
		if !queue.Blockers(p.mode).HasAny(others | l.modesAhead(w.key)) {
			continue
		}
		if w.inside > 0 {
			others, own = g.splitModes(l, s, w.owner)
			if hasAlready(own, p.mode) {
				continue
			}
		}
		for m := range (queue.Blockers(p.mode) & others).All() {
			switch {
			case m == mode.Permit:
				g.linkPool(i, s, l)
			case own.Has(m): // an owner does not wait for itself
				g.counting(l, m, func(to int32, has *grant) {
					if !w.owns(has) {
						g.link(waitfor.Edge{From: i, To: to, Token: uint64(has.token), Blocks: true})
					}
				})
			default:
				g.link(waitfor.Edge{From: i, To: g.holders(l, m), Blocks: true})
			}
		}
		g.linkAhead(i, s, l, p.mode)
	}
}

// holders returns the group node for waiting owners that hold l in mode m.
func (g *graph) holders(l *lock, m Mode) int32 {
	n, isNew := g.group(groupKey{ranks: l.line.ranks, mode: m})
	if !isNew {
		return n
	}
	if m == mode.Permit {
		g.AddSemaphore(n, l.of)
	}
	g.counting(l, m, func(to int32, has *grant) {
		g.link(waitfor.Edge{From: n, To: to, Token: uint64(has.token), Permits: has.terms().permits, Blocks: m != mode.Permit})
	})
	return n
}

// linkPool adds the edges for a semaphore request. If the requester already holds permits, they belong
// to an expired grant and are treated as available.
func (g *graph) linkPool(i int32, s *session, l *lock) {
	w, n := g.waiterByNode[i], g.holders(l, mode.Permit)
	permits := int64(w.wanted(l.path).Permits)
	if has, held := l.ofOwner(s, w.owner); held && blockers(has) {
		permits -= int64(has.terms().permits)
		g.counting(l, mode.Permit, func(to int32, has *grant) {
			if !w.owns(has) {
				g.link(waitfor.Edge{From: i, To: to, Token: uint64(has.token)})
			}
		})
	} else {
		g.link(waitfor.Edge{From: i, To: n})
	}
	g.AddPermitRequest(i, n, permits)
}

// counting yields the grants that hold l in mode m, directly or as an intent, and whose owners are
// waiting. Each is paired with the node that its owner is waiting on. Grants that are being revoked
// are skipped because they will end regardless.
func (g *graph) counting(l *lock, m Mode, yield func(to int32, has *grant)) {
	announced := (m == IntentShared || m == IntentExclusive) && g.rulesOf(l.path).Hierarchy
	records := l.holders.len()
	if announced {
		from, to := lockpath.DescendantRange(l.path)
		records += cow.Rank(&g.locks, to) - cow.Rank(&g.locks, from)
	}
	if records > stepsPerCarrier*cow.Len(&g.carriers) {
		g.carrying(l, m, announced, yield)
		return
	}
	holders := func(l *lock, as func(Mode) Mode) {
		for has := range l.holders.all() {
			if !g.spendStep() {
				return
			}
			if as(has.mode) == m && blockers(has) {
				if to, waits := g.unfinished(EnclosingOwner{has.session, has.owner}); waits {
					yield(to, has)
				}
			}
		}
	}
	holders(l, func(m Mode) Mode { return m })
	if announced {
		for path, below := range cow.From(&g.locks, l.path+"/") {
			if !lockpath.Contains(l.path, path) || !g.spendStep() {
				return
			}
			holders(below, mode.Intent)
		}
	}
}

// stepsPerCarrier is the cost of checking one waiter in deadlockDetector.carriers, relative to checking one holder.
const stepsPerCarrier = 4

// carrying is equivalent to counting, but iterates over waiters that hold locks instead of over
// holders. This is faster when there are many holders and few of them are waiting.
func (g *graph) carrying(l *lock, m Mode, announced bool, yield func(to int32, has *grant)) {
	met := map[EnclosingOwner]bool{}
	meet := func(o EnclosingOwner) {
		if cow.Len(&g.inner) > 0 {
			if met[o] || !g.spendStep() {
				return
			}
			met[o] = true
		}
		if s, lives := cow.Get(&g.sessions, o.Session); lives {
			if has := g.counted(l, m, announced, s, o.Owner); has != nil {
				if to, waits := g.unfinished(o); waits {
					yield(to, has)
				}
			}
		}
	}
	for _, v := range cow.All(&g.carriers) {
		if !g.spendStep() {
			return
		}
		s, _ := cow.Get(&g.sessions, v.session)
		if !g.fit(s, v) {
			continue
		}
		meet(EnclosingOwner{v.session, v.owner})
		for _, o := range s.outers() {
			meet(o)
		}
	}
}

// counted returns a grant through which owner holds l in mode m, directly or as an intent. It returns
// nil if there is none.
func (g *graph) counted(l *lock, m Mode, announced bool, s *session, owner OwnerID) *grant {
	if has, held := l.ofOwner(s, owner); held && has.mode == m && blockers(has) {
		return has
	}
	if !announced {
		return nil
	}
	for k, token := range s.ownedFrom(ownKey{owner, m, l.path + "/"}) {
		if k.owner != owner || k.intent != m || !lockpath.Contains(l.path, k.path) || !g.spendStep() {
			break
		}
		below, _ := g.findLock(k.path)
		if has, _ := below.holders.get(token); blockers(has) {
			return has
		}
	}
	return nil
}

// blockers reports whether a grant can contribute to a deadlock, which is true unless it is being revoked.
func blockers(has *grant) bool {
	return has.terms().revocation == 0
}

// linkAhead adds edges from a request to the conflicting waiters ahead of it on l.
func (g *graph) linkAhead(i int32, s *session, l *lock, m Mode) {
	w, first := g.waiterByNode[i], g.waiterByNode[0]
	modes := g.blockersOf(l, s, w, m)
	for as := range modes.All() {
		if v, found := l.line.ranks.before(as, w.key); found {
			g.link(waitfor.Edge{From: i, To: g.specialAhead(l, as, v), Blocks: true})
		}
		g.plainAhead(i, l, m, as)
	}
	if first.plainAt(l.path) && modes.Has(first.mode()) && first.key.Compare(w.key) < 0 {
		g.link(waitfor.Edge{From: i, Blocks: true})
	}
}

// specialAhead returns the group node that represents v and all waiters ahead of it in mode m,
// excluding plain waiters (see ranks).
func (g *graph) specialAhead(l *lock, m Mode, v *waiter) (last int32) {
	behind := int32(0)
	for found := true; found; v, found = l.line.ranks.before(m, v.key) {
		n, isNew := g.group(groupKey{ranks: l.line.ranks, mode: m, last: v.id})
		if behind == 0 {
			last = n
		} else {
			g.link(waitfor.Edge{From: behind, To: n, Blocks: true})
		}
		if !isNew || !g.spendStep() {
			break
		}
		if s, _ := cow.Get(&g.sessions, v.session); g.fit(s, v) {
			g.link(waitfor.Edge{From: n, To: g.request(v), Blocks: true})
		}
		behind = n
	}
	return last
}

// plainAhead adds edges from a request in mode m to earlier plain waiters (see ranks) in the given mode.
//
// A plain waiter can only be blocked on this lock or its ancestors. If all of its blockers also block
// the later request, it can be omitted. Any cycle through it then has a shortcut that includes all the
// other members, and it is stuck only if the later request is stuck anyway.
//
// Otherwise, the last two plain waiters represent the rest, because anything that blocks an earlier
// waiter also blocks them. Using two ensures that neither is mistaken for a member of every cycle. For
// semaphores, the largest requests are included as well.
func (g *graph) plainAhead(i int32, l *lock, m, as Mode) {
	w := g.waiterByNode[i]
	covered := w.inside == 0 && queue.Blockers(as)&^queue.Blockers(m) == 0
	more := 2
	add := func(v *waiter) {
		if s, _ := cow.Get(&g.sessions, v.session); g.fit(s, v) {
			g.link(waitfor.Edge{From: i, To: g.request(v), Blocks: true})
			more--
		}
	}
	if as == mode.Permit {
		for k, v := range l.line.ranks.permitsThrough(w.key) {
			if more == 0 || covered && k.permits <= w.wanted(l.path).Permits || !g.spendStep() {
				break
			}
			if v.key.Compare(w.key) < 0 {
				add(v)
			}
		}
	}
	if covered {
		return
	}
	more = 2
	for v := w; more > 0; {
		v = g.plainBefore(l, as, v.key)
		if v == nil {
			return
		}
		add(v)
	}
}

// plainBefore returns the last plain waiter in mode m that is queued ahead of key, or nil if there is
// none. It caches the result for every special waiter that it skips, which keeps the search linear.
func (g *graph) plainBefore(l *lock, m Mode, key queue.Key) (plain *waiter) {
	var skipped []groupKey
	for k, v, found := queue.Before(&l.line.waiters, m, key); found && g.spendStep(); k, v, found = queue.Before(&l.line.waiters, m, k) {
		if v.plainAt(l.path) {
			plain = v
			break
		}
		at := groupKey{ranks: l.line.ranks, mode: m, last: v.id}
		if cached, known := g.lastPlain[at]; known {
			plain = cached
			break
		}
		skipped = append(skipped, at)
	}
	for _, at := range skipped {
		if g.lastPlain == nil {
			g.lastPlain = make(map[groupKey]*waiter)
		}
		g.lastPlain[at] = plain
	}
	return plain
}

// describe converts a cycle to Links, starting with the victim.
func (g *graph) describe(cycle []waitfor.Edge, victim int32) (links []Link, length uint32) {
	first := slices.IndexFunc(cycle, func(e waitfor.Edge) bool { return e.From == victim })
	for _, e := range slices.Concat(cycle[first:], cycle[:first]) {
		if w := g.waiterByNode[e.From]; w != nil {
			length++
			if length <= MaxLinks {
				links = append(links, Link{Session: w.session, Owner: w.owner, Path: w.path(), Mode: w.mode()})
			}
		}
		if length <= MaxLinks { // keep the blocking grant's token, which only one edge per link carries
			links[length-1].Token = max(links[length-1].Token, Token(e.Token))
		}
	}
	return links, length
}

func (g *graph) isYounger(a, b int32) bool {
	return g.waiterByNode[a].seniority().compare(g.waiterByNode[b].seniority()) > 0
}
