package engine

import (
	"math"
	"slices"

	"lockstep/engine/cow"
	"lockstep/engine/mode"
	"lockstep/engine/queue"
)

// waitGraphBuilder builds the wait-for graph of all requests visible to a principal. It is used only
// for reads. The graph type is not suitable for this because it starts from a single request and needs
// indexes that views do not have.
//
// Requests with the same blocker share a vertex, so the graph is linear in the number of requests and
// grants held by waiting owners.
type waitGraphBuilder struct {
	view   *FilteredView
	reader *lockReader
	// step is called after each small unit of work.
	step func()
	// spare is the number of steps left before maxUnsharedSteps is reached.
	spare int

	vertices []*vertex
	// requests holds the waiters in ID order, followed by the pollers.
	requests []*vertex
	byWaiter map[*waiter]*vertex
	queued   map[queuedKey]*vertex
	byGrants map[grantsKey]*vertex
	// heldAt and heldBelow index the vertexHeld and vertexBelow vertices by path.
	heldAt, heldBelow map[string][]*vertex
	occupancies       map[*lock]*occupancy
	// hidden represents all locks that the principal cannot read.
	hidden *vertex
}

// maxUnsharedSteps limits the potentially quadratic work for requests that cannot share a vertex. Past
// the limit, arcs are omitted. Every request is still listed, but a deadlock may be missed.
const maxUnsharedSteps = 1 << 18

type vertexKind uint8

const (
	// vertexRequest represents a queued request or a polling client.
	vertexRequest vertexKind = iota + 1
	// vertexHeld represents a lock's grants and lock delays in one mode. It has edges to the holders
	// that are themselves waiting.
	vertexHeld
	// vertexBelow represents all grants below a lock that place the same intent mode on it.
	vertexBelow
	// vertexQueued represents a waiter and all earlier waiters in the same mode.
	vertexQueued
	// vertexOwner represents an owner. It has edges to the owner's pending requests, including requests
	// from nested sessions.
	vertexOwner
)

// vertex is a node in the wait-for graph.
type vertex struct {
	kind vertexKind
	// served is set if the vertex is neither part of a deadlock nor blocked by one.
	served bool
	// waiter is the request that a vertexRequest represents. Its ID is 0 for a polling client.
	waiter *waiter
	// grants identifies the grants that a vertexHeld or vertexBelow represents.
	grants *grantsKey
	// since is when a request was queued, or when the oldest grant began.
	since   LogTime
	out, in []arc
	// pending is the total weight of the outgoing arcs that must be resolved before this vertex.
	pending int64
	// next is the arc to the primary blocker. next.end is nil for a root blocker.
	next arc
	// treeNode is the request's node in the output tree.
	treeNode *requestNode
}

// never is later than every log time.
const never LogTime = math.MaxInt64

// arc is an edge to another vertex. grant is set on arcs between a vertexHeld and an owner.
type arc struct {
	end   *vertex
	grant *grant
}

func (a arc) weight() int64 {
	if a.grant != nil && a.grant.mode == mode.Permit {
		return int64(a.grant.terms().permits)
	}
	return 1
}

func (v *vertex) waitFor(a arc) {
	v.out = append(v.out, a)
	v.pending += a.weight()
	a.end.in = append(a.end.in, arc{v, a.grant})
}

type queuedKey struct {
	lock *lock
	last *waiter
}

// newWaitGraphBuilder creates a graph with arcs from requests to their blockers. Call addOwners to
// link grants to their owners.
func newWaitGraphBuilder(view *FilteredView, pollers []Poller, step func()) *waitGraphBuilder {
	b := &waitGraphBuilder{
		view: view, reader: &lockReader{state: view.view.state}, step: step, spare: maxUnsharedSteps,
		byWaiter: map[*waiter]*vertex{}, queued: map[queuedKey]*vertex{}, byGrants: map[grantsKey]*vertex{},
		heldAt: map[string][]*vertex{}, heldBelow: map[string][]*vertex{}, occupancies: map[*lock]*occupancy{},
	}
	b.hidden = b.add(&vertex{kind: vertexHeld, grants: new(grantsKey), since: never})
	for _, w := range cow.All(&b.reader.waiting) {
		step()
		if slices.ContainsFunc(w.requested, func(r LockRequest) bool { return view.Reads(r.Path) }) {
			b.byWaiter[w] = b.addRequest(w)
		}
	}
	for _, p := range pollers {
		if view.Reads(p.Path) {
			requested := []LockRequest{p.LockRequest}
			b.addRequest(&waiter{key: queue.Last, requested: requested, places: b.reader.places(nil, requested), sinceTime: p.RejectedSince})
		}
	}
	for _, v := range b.requests {
		b.follow(v)
	}
	b.requests = slices.DeleteFunc(b.requests, func(v *vertex) bool { return len(v.out) == 0 }) // drop pollers that are not blocked
	return b
}

func (b *waitGraphBuilder) add(v *vertex) *vertex {
	b.vertices = append(b.vertices, v)
	return v
}

func (b *waitGraphBuilder) addRequest(w *waiter) *vertex {
	v := b.add(&vertex{kind: vertexRequest, waiter: w, since: w.sinceTime})
	b.requests = append(b.requests, v)
	return v
}

// follow adds a request's outgoing arcs. Every waiter gets at least one.
func (b *waitGraphBuilder) follow(v *vertex) {
	w := v.waiter
	holder, lives := cow.Get(&b.reader.sessions, w.session)
	if !lives || b.reader.insideOf(holder, w) == 0 {
		holder = nil
	}
	for _, p := range w.places {
		b.step()
		if l, found := b.reader.findLock(p.path); found {
			b.followAt(v, holder, l, p.mode)
		}
	}
	if len(v.out) == 0 && w.id != 0 {
		v.waitFor(arc{end: b.fallbackBlocker(w, holder)})
	}
}

// fallbackBlocker returns the vertex for a waiter that no other owner blocks. Either its owner's
// expired grant has not been removed yet, or it is no longer blocked but is still queued.
func (b *waitGraphBuilder) fallbackBlocker(w *waiter, holder *session) *vertex {
	for _, want := range w.requested {
		l, _ := b.reader.findLock(want.Path)
		if g := l.expiredOwnGrant(holder, w); g != nil {
			if !b.view.Reads(l.path) {
				return b.hidden
			}
			return b.held(grantsKey{lock: l, expired: g})
		}
	}
	l, _ := b.reader.findLock(b.view.first(w))
	return b.held(grantsKey{lock: l})
}

// followAt adds the arcs for a request that is queued on l in mode m. holder is the request's session,
// or nil if its owner holds no overlapping locks.
func (b *waitGraphBuilder) followAt(v *vertex, holder *session, l *lock, m Mode) {
	w := v.waiter
	held, own := l.granted.Set(), mode.Set(0)
	ahead := queue.Blockers(m) & l.modesAhead(w.key)
	if holder != nil {
		held, own = b.reader.splitModes(l, holder, w.owner)
		if hasAlready(own, m) {
			return
		}
		ahead = b.reader.notKeptOut(l.path, holder, w.owner, ahead)
	}
	held &= queue.Blockers(m)
	var mayStay uint32
	if m == mode.Permit {
		want := w.wanted(l.path)
		mayStay = want.TotalPermits - want.Permits
		if l.taken <= mayStay {
			held = held.Without(m)
		}
	}
	if held|ahead != 0 && !b.view.Reads(l.path) {
		v.waitFor(arc{end: b.hidden})
		return
	}
	for as := range held.All() {
		key := grantsKey{lock: l, mode: as}
		if own.Has(as) {
			key.except = EnclosingOwner{w.session, w.owner}
		}
		if as == mode.Permit {
			key.mayStay = mayStay
		}
		b.waitForGrants(v, key)
	}
	for as := range ahead.All() {
		b.waitForQueue(v, l, as)
	}
}

// waitForQueue links a request to the earlier waiters on l in mode m.
func (b *waitGraphBuilder) waitForQueue(v *vertex, l *lock, m Mode) {
	for key := v.waiter.key; ; {
		b.step()
		_, before, found := queue.Before(&l.line.waiters, m, key)
		if !found {
			return
		}
		if known := b.queued[queuedKey{l, before}]; known != nil {
			v.waitFor(arc{end: known})
			return
		}
		group := b.add(&vertex{kind: vertexQueued, since: never})
		b.queued[queuedKey{l, before}] = group
		group.waitFor(arc{end: b.byWaiter[before]}) // always visible, because permissions also apply to descendants
		v.waitFor(arc{end: group})
		v, key = group, before.key
	}
}

// resolve chooses each vertex's primary blocker. It simulates every owner releasing its locks once its requests
// are granted. Any vertex that is still blocked afterward is part of a deadlock or is waiting on one.
func (b *waitGraphBuilder) resolve() {
	ready := slices.DeleteFunc(slices.Clone(b.vertices), func(v *vertex) bool { return v.pending > 0 })
	for i := 0; i < len(ready); i++ {
		b.step()
		v := ready[i]
		v.served = true
		if v.kind != vertexHeld || len(v.out) == b.count(v.grants) { // otherwise some holder is not waiting
			v.choose()
		}
		for _, a := range v.in {
			waited := a.end.pending > 0
			a.end.pending -= a.weight()
			if waited && a.end.pending <= 0 {
				ready = append(ready, a.end)
			}
		}
	}
	for _, v := range b.vertices {
		if !v.served {
			v.choose()
		}
	}
	b.shortenQueues()
}

// shortenQueues points each vertexQueued directly at a request, which avoids walking the same queue repeatedly.
func (b *waitGraphBuilder) shortenQueues() {
	for _, v := range b.vertices {
		request := v
		for request.kind == vertexQueued {
			request = request.next.end
		}
		for at := v; at != request; {
			following := at.next.end
			at.next.end = request
			at = following
		}
	}
}

// choose sets v.next to the oldest blocker. A deadlocked vertex considers only deadlocked blockers, and any
// other vertex ignores them. The chosen edges therefore form a cycle exactly when there is a deadlock.
func (v *vertex) choose() {
	for _, a := range v.out {
		if a.end.served == v.served && (v.next.end == nil || a.end.since < v.next.end.since) {
			v.next = a
		}
	}
}
