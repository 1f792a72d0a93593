package engine

import (
	"iter"
	"slices"

	"lockstep/api/lockpath"
	"lockstep/engine/cow"
	"lockstep/engine/mode"
)

// grantsKey selects the grants and lock delays that occupy a lock in one mode.
type grantsKey struct {
	lock *lock
	// except optionally excludes one owner's grants, because an owner does not block itself.
	except EnclosingOwner
	// expired, if set, is the only grant selected, and mode is 0. The grant is about to be removed,
	// so it is never linked to its owner and cannot be part of a deadlock.
	expired *grant
	// mayStay is the number of permits that can remain held without blocking the request.
	mayStay uint32
	mode    Mode
	// below selects grants on descendants instead of on the lock itself.
	below bool
}

func (k *grantsKey) excepts(g *grant) bool {
	return g.session != 0 && k.except == EnclosingOwner{g.session, g.owner}
}

// occupancy summarizes a lock's grants and lock delays by mode.
type occupancy [mode.Last + 1]struct {
	grants, delays int
	// oldest holds the oldest grants. It keeps one more than maxTreeHolders because the requester's own
	// grant may be filtered out.
	oldest []*grant
	// delay is the lock delay that ends last.
	delay *LockDelay
}

// occupancyOf returns a cached summary of l's grants and lock delays. The summary is empty if l is nil.
func (b *waitGraphBuilder) occupancyOf(l *lock) *occupancy {
	if known := b.occupancies[l]; known != nil {
		return known
	}
	c := new(occupancy)
	b.occupancies[l] = c
	if l == nil {
		return c
	}
	for g := range l.holders.all() {
		b.step()
		in := &c[g.mode]
		in.grants++
		if len(in.oldest) <= maxTreeHolders {
			in.oldest = append(in.oldest, g)
		}
	}
	if l.line != nil {
		for _, d := range cow.All(&l.line.lockDelays) {
			in := &c[d.Mode]
			in.delays++
			if in.delay == nil || d.ExpiresAt > in.delay.ExpiresAt {
				in.delay = new(d.LockDelay)
			}
		}
	}
	return c
}

// count returns the number of grants and lock delays that match k, excluding descendants.
func (b *waitGraphBuilder) count(k *grantsKey) int {
	in := &b.occupancyOf(k.lock)[k.mode]
	if own, lives := cow.Get(&b.reader.sessions, k.except.Session); lives {
		if g, held := k.lock.ofOwner(own, k.except.Owner); held && g.mode == k.mode {
			return in.grants + in.delays - 1
		}
	}
	return in.grants + in.delays
}

// waitForGrants links a request to the grants that match k on the lock and its descendants.
func (b *waitGraphBuilder) waitForGrants(v *vertex, k grantsKey) {
	if b.count(&k) > 0 {
		v.waitFor(arc{end: b.held(k)})
	}
	if in := &b.occupancyOf(k.lock)[k.mode]; int(k.lock.granted.Of(k.mode)) > in.grants+in.delays {
		if below := b.below(k); len(below.out) > 0 {
			v.waitFor(arc{end: below})
		}
	}
}

// held returns the vertexHeld for k, creating it if necessary.
func (b *waitGraphBuilder) held(k grantsKey) *vertex {
	if known := b.byGrants[k]; known != nil {
		return known
	}
	v := b.add(&vertex{kind: vertexHeld, grants: new(k), since: b.reader.time, pending: -int64(k.mayStay)})
	if g := b.oldest(v); g != nil {
		v.since = g.sinceTime
	}
	b.byGrants[k] = v
	b.heldAt[k.lock.path] = append(b.heldAt[k.lock.path], v)
	return v
}

// oldest returns the oldest grant of a vertexHeld, or nil.
func (b *waitGraphBuilder) oldest(v *vertex) *grant {
	for _, g := range b.occupancyOf(v.grants.lock)[v.grants.mode].oldest {
		if !v.grants.excepts(g) {
			return g
		}
	}
	return nil
}

// below returns the vertexBelow for k. A lock can have millions of descendants, so this scans only the first few
// and links to the oldest grant among them. addOwners adds any others that could be part of a deadlock.
func (b *waitGraphBuilder) below(k grantsKey) *vertex {
	k.below = true
	if known := b.byGrants[k]; known != nil {
		return known
	}
	v := b.add(&vertex{kind: vertexBelow, grants: new(k), since: never})
	b.byGrants[k] = v
	b.heldBelow[k.lock.path] = append(b.heldBelow[k.lock.path], v)
	oldest, examined := grantsKey{except: k.except}, 0
	for path, l := range cow.From(&b.reader.locks, k.lock.path+"/") {
		if !lockpath.Contains(k.lock.path, path) || oldest.lock != nil && examined >= maxLocksExamined || !b.afford(&k) {
			break
		}
		examined++
		if m, since := b.firstAnnounced(l, &k); since < v.since {
			oldest.lock, oldest.mode, v.since = l, m, since
		}
	}
	if oldest.lock != nil {
		v.waitFor(arc{end: b.held(oldest)})
	}
	return v
}

// firstAnnounced returns the mode and start time of the first grant or lock delay on l whose intent
// matches k. If there is none, the time is the constant never.
func (b *waitGraphBuilder) firstAnnounced(l *lock, k *grantsKey) (Mode, LogTime) {
	for g := range l.holders.all() {
		if mode.Intent(g.mode) == k.mode && !k.excepts(g) {
			return g.mode, g.sinceTime
		}
		if !b.afford(k) {
			break
		}
	}
	if l.line != nil {
		for _, d := range cow.All(&l.line.lockDelays) {
			if mode.Intent(d.Mode) == k.mode {
				return d.Mode, b.reader.time
			}
			if !b.afford(k) {
				break
			}
		}
	}
	return 0, never
}

// afford records one step of work and reports whether the scan may continue. Only scans that are
// specific to one owner count toward maxUnsharedSteps.
func (b *waitGraphBuilder) afford(k *grantsKey) bool {
	b.step()
	if k.except == (EnclosingOwner{}) {
		return true
	}
	b.spare--
	return b.spare >= 0
}

// affordable truncates a list of vertices to fit the remaining maxUnsharedSteps budget.
func (b *waitGraphBuilder) affordable(all []*vertex) []*vertex {
	n := min(len(all), mode.Last+max(b.spare, 0))
	b.spare -= max(n-mode.Last, 0)
	return all[:n]
}

// addOwners links grants to their owners' waiting requests. Grants that are being revoked are skipped
// because they will end regardless.
func (b *waitGraphBuilder) addOwners() {
	owners, vertices := b.waitingOwners()
	if len(b.heldBelow) > 0 {
		for k, token := range b.owned(owners) {
			b.announce(k, token)
		}
	}
	for k, token := range b.owned(owners) {
		for _, v := range b.affordable(b.heldAt[k.path]) {
			if g, _ := v.grants.lock.holders.get(token); g.mode == v.grants.mode && !v.grants.excepts(g) && blockers(g) {
				v.waitFor(arc{vertices[EnclosingOwner{g.session, g.owner}], g})
			}
		}
	}
}

// announce adds an edge to a grant from the vertexBelow of each of its ancestor locks.
func (b *waitGraphBuilder) announce(k ownKey, token Token) {
	for path := range lockpath.Ancestors(k.path) {
		for _, v := range b.affordable(b.heldBelow[path]) {
			l, _ := b.reader.findLock(k.path)
			if g, _ := l.holders.get(token); k.intent == v.grants.mode && !v.grants.excepts(g) {
				v.waitFor(arc{end: b.held(grantsKey{lock: l, mode: g.mode, except: v.grants.except})})
			}
		}
	}
}

// waitingOwners returns the owners that are waiting while holding locks, and a vertexOwner for each.
func (b *waitGraphBuilder) waitingOwners() (owners []EnclosingOwner, vertices map[EnclosingOwner]*vertex) {
	vertices = map[EnclosingOwner]*vertex{}
	for _, v := range b.requests {
		b.step()
		w := v.waiter
		inner, lives := cow.Get(&b.reader.sessions, w.session)
		if !lives || !inner.carries(w.owner) || !b.reader.fit(inner, w) {
			continue
		}
		for _, o := range append(slices.Clip(inner.outers()), EnclosingOwner{w.session, w.owner}) {
			if outer, lives := cow.Get(&b.reader.sessions, o.Session); !lives || outer.state == SessionExpired {
				continue
			}
			if vertices[o] == nil {
				vertices[o] = b.add(&vertex{kind: vertexOwner, since: v.since})
				owners = append(owners, o)
			}
			vertices[o].waitFor(arc{end: v})
		}
	}
	return owners, vertices
}

// owned yields all grants held by the given owners.
func (b *waitGraphBuilder) owned(owners []EnclosingOwner) iter.Seq2[ownKey, Token] {
	return func(yield func(ownKey, Token) bool) {
		for _, o := range owners {
			record, _ := cow.Get(&b.reader.sessions, o.Session)
			for k, token := range record.ownedFrom(ownKey{owner: o.Owner}) {
				b.step()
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
