package engine

import (
	"iter"
	"slices"

	"lockstep/api/lockpath"
	"lockstep/engine/cow"
	"lockstep/engine/mode"
)

// grantSelector selects the grants and lock delays that occupy a lock in one mode.
type grantSelector struct {
	lock *lock
	// excludedOwner optionally excludes one owner's grants, because an owner does not block itself.
	excludedOwner EnclosingOwner
	// expiredGrant, if set, is the only grant selected, and mode is 0. The grant is about to be removed,
	// so it is never linked to its owner and cannot be part of a deadlock.
	expiredGrant *grant
	// toleratedPermits is the number of permits that can remain held without blocking the request.
	toleratedPermits uint32
	mode             Mode
	// selectsDescendants selects grants on descendants instead of on the lock itself.
	selectsDescendants bool
}

func (s *grantSelector) excludes(g *grant) bool {
	return g.session != 0 && s.excludedOwner == EnclosingOwner{g.session, g.owner}
}

// lockOccupancy summarizes a lock's grants and lock delays by mode.
type lockOccupancy [mode.MaxMode + 1]struct {
	grantCount, delayCount int
	// oldestGrants holds the oldest grants. It keeps one more than maxWaitTreeHolders because the requester's own
	// grant may be filtered out.
	oldestGrants    []*grant
	lastEndingDelay *LockDelay
}

// occupancyOf returns a cached summary of l's grants and lock delays. The summary is empty if l is nil.
func (b *waitGraphBuilder) occupancyOf(l *lock) *lockOccupancy {
	if known := b.occupancyByLock[l]; known != nil {
		return known
	}
	c := new(lockOccupancy)
	b.occupancyByLock[l] = c
	if l == nil {
		return c
	}
	for g := range l.holders.all() {
		b.onStep()
		in := &c[g.mode]
		in.grantCount++
		if len(in.oldestGrants) <= maxWaitTreeHolders {
			in.oldestGrants = append(in.oldestGrants, g)
		}
	}
	if l.queue != nil {
		for _, d := range cow.All(&l.queue.lockDelays) {
			in := &c[d.Mode]
			in.delayCount++
			if in.lastEndingDelay == nil || d.ExpiresAt > in.lastEndingDelay.ExpiresAt {
				in.lastEndingDelay = new(d.LockDelay)
			}
		}
	}
	return c
}

// countMatchingGrants returns the number of grants and lock delays that match k, excluding descendants.
func (b *waitGraphBuilder) countMatchingGrants(k *grantSelector) int {
	in := &b.occupancyOf(k.lock)[k.mode]
	if own, exists := cow.Get(&b.reader.sessions, k.excludedOwner.Session); exists {
		if g, held := k.lock.grantOfOwner(own, k.excludedOwner.Owner); held && g.mode == k.mode {
			return in.grantCount + in.delayCount - 1
		}
	}
	return in.grantCount + in.delayCount
}

// addGrantEdges links a request to the grants that match k on the lock and its descendants.
func (b *waitGraphBuilder) addGrantEdges(v *waitVertex, k grantSelector) {
	if b.countMatchingGrants(&k) > 0 {
		v.addEdge(waitEdge{target: b.holdersVertex(k)})
	}
	if in := &b.occupancyOf(k.lock)[k.mode]; int(k.lock.heldModes.Count(k.mode)) > in.grantCount+in.delayCount {
		if below := b.subtreeHoldersVertex(k); len(below.outEdges) > 0 {
			v.addEdge(waitEdge{target: below})
		}
	}
}

// holdersVertex returns the vertexKindHolders for k, creating it if necessary.
func (b *waitGraphBuilder) holdersVertex(k grantSelector) *waitVertex {
	if known := b.vertexByGrants[k]; known != nil {
		return known
	}
	v := b.addVertex(&waitVertex{
		kind: vertexKindHolders, selector: new(k), startedAt: b.reader.logTime, unresolvedEdgeWeight: -int64(k.toleratedPermits),
	})
	if g := b.oldestGrant(v); g != nil {
		v.startedAt = g.grantedAt
	}
	b.vertexByGrants[k] = v
	b.holdersByPath[k.lock.path] = append(b.holdersByPath[k.lock.path], v)
	return v
}

// oldestGrant returns the oldest grant of a vertexKindHolders, or nil.
func (b *waitGraphBuilder) oldestGrant(v *waitVertex) *grant {
	for _, g := range b.occupancyOf(v.selector.lock)[v.selector.mode].oldestGrants {
		if !v.selector.excludes(g) {
			return g
		}
	}
	return nil
}

// subtreeHoldersVertex returns the vertexKindSubtreeHolders for k. A lock can have millions of descendants, so
// this scans only the first few and links to the oldest grant among them. addOwnerEdges adds any
// others that could be part of a deadlock.
func (b *waitGraphBuilder) subtreeHoldersVertex(k grantSelector) *waitVertex {
	k.selectsDescendants = true
	if known := b.vertexByGrants[k]; known != nil {
		return known
	}
	v := b.addVertex(&waitVertex{kind: vertexKindSubtreeHolders, selector: new(k), startedAt: endOfTime})
	b.vertexByGrants[k] = v
	b.subtreeHoldersByPath[k.lock.path] = append(b.subtreeHoldersByPath[k.lock.path], v)
	oldest, examined := grantSelector{excludedOwner: k.excludedOwner}, 0
	for path, l := range cow.AllFrom(&b.reader.locks, k.lock.path+"/") {
		if !lockpath.Contains(k.lock.path, path) || oldest.lock != nil && examined >= maxLocksScannedForDelays || !b.spendScanStep(&k) {
			break
		}
		examined++
		if m, since := b.firstGrantWithIntent(l, &k); since < v.startedAt {
			oldest.lock, oldest.mode, v.startedAt = l, m, since
		}
	}
	if oldest.lock != nil {
		v.addEdge(waitEdge{target: b.holdersVertex(oldest)})
	}
	return v
}

// firstGrantWithIntent returns the mode and start time of the first grant or lock delay on l whose intent
// matches k. If there is none, the time is endOfTime.
func (b *waitGraphBuilder) firstGrantWithIntent(l *lock, k *grantSelector) (Mode, LogTime) {
	for g := range l.holders.all() {
		if mode.Intent(g.mode) == k.mode && !k.excludes(g) {
			return g.mode, g.grantedAt
		}
		if !b.spendScanStep(k) {
			break
		}
	}
	if l.queue != nil {
		for _, d := range cow.All(&l.queue.lockDelays) {
			if mode.Intent(d.Mode) == k.mode {
				return d.Mode, b.reader.logTime
			}
			if !b.spendScanStep(k) {
				break
			}
		}
	}
	return 0, endOfTime
}

// spendScanStep records one step of work and reports whether the scan may continue. Only scans that are
// specific to one owner count toward maxQuadraticGraphSteps.
func (b *waitGraphBuilder) spendScanStep(k *grantSelector) bool {
	b.onStep()
	if k.excludedOwner == (EnclosingOwner{}) {
		return true
	}
	b.quadraticStepsLeft--
	return b.quadraticStepsLeft >= 0
}

// truncateToBudget truncates a list of vertices to fit the remaining maxQuadraticGraphSteps budget.
func (b *waitGraphBuilder) truncateToBudget(all []*waitVertex) []*waitVertex {
	n := min(len(all), mode.MaxMode+max(b.quadraticStepsLeft, 0))
	b.quadraticStepsLeft -= max(n-mode.MaxMode, 0)
	return all[:n]
}

// addOwnerEdges links grants to their owners' waiting requests. Grants that are being revoked are skipped
// because they will end regardless.
func (b *waitGraphBuilder) addOwnerEdges() {
	owners, vertices := b.waitingOwners()
	if len(b.subtreeHoldersByPath) > 0 {
		for k, token := range b.grantsOfOwners(owners) {
			b.addAncestorEdges(k, token)
		}
	}
	for k, token := range b.grantsOfOwners(owners) {
		for _, v := range b.truncateToBudget(b.holdersByPath[k.path]) {
			if g, _ := v.selector.lock.holders.get(token); g.mode == v.selector.mode && !v.selector.excludes(g) && canCauseDeadlock(g) {
				v.addEdge(waitEdge{vertices[EnclosingOwner{g.session, g.owner}], g})
			}
		}
	}
}

// addAncestorEdges adds an edge to a grant from the vertexKindSubtreeHolders of each of its ancestor locks.
func (b *waitGraphBuilder) addAncestorEdges(k ownerGrantKey, token Token) {
	for path := range lockpath.Ancestors(k.path) {
		for _, v := range b.truncateToBudget(b.subtreeHoldersByPath[path]) {
			l, _ := b.reader.findLock(k.path)
			if g, _ := l.holders.get(token); k.intent == v.selector.mode && !v.selector.excludes(g) {
				v.addEdge(waitEdge{target: b.holdersVertex(grantSelector{lock: l, mode: g.mode, excludedOwner: v.selector.excludedOwner})})
			}
		}
	}
}

// waitingOwners returns the owners that are waiting while holding locks, and a vertexKindOwner for each.
func (b *waitGraphBuilder) waitingOwners() (owners []EnclosingOwner, vertices map[EnclosingOwner]*waitVertex) {
	vertices = map[EnclosingOwner]*waitVertex{}
	for _, v := range b.requests {
		b.onStep()
		w := v.waiter
		inner, exists := cow.Get(&b.reader.sessions, w.session)
		if !exists || !inner.mayHoldLocks(w.owner) || !b.reader.isEligibleForGrant(inner, w) {
			continue
		}
		for _, o := range append(slices.Clip(inner.enclosingOwners()), EnclosingOwner{w.session, w.owner}) {
			if outer, exists := cow.Get(&b.reader.sessions, o.Session); !exists || outer.state == SessionExpired {
				continue
			}
			if vertices[o] == nil {
				vertices[o] = b.addVertex(&waitVertex{kind: vertexKindOwner, startedAt: v.startedAt})
				owners = append(owners, o)
			}
			vertices[o].addEdge(waitEdge{target: v})
		}
	}
	return owners, vertices
}

func (b *waitGraphBuilder) grantsOfOwners(owners []EnclosingOwner) iter.Seq2[ownerGrantKey, Token] {
	return func(yield func(ownerGrantKey, Token) bool) {
		for _, o := range owners {
			record, _ := cow.Get(&b.reader.sessions, o.Session)
			for k, token := range record.ownerGrantsFrom(ownerGrantKey{owner: o.Owner}) {
				b.onStep()
				if k.owner != o.Owner {
					break
				}
				if !yield(k, token) {
					return
				}
			}
		}
	}
}
