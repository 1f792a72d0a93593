package engine

import (
	"math"
	"slices"

	"lockstep/engine/mode"
	"lockstep/engine/queue"
)

// waitGraphBuilder builds the wait-for graph of all requests that a principal may see. It only serves
// reads. Type graph cannot do this: it examines one request, and needs indexes that views lack.
//
// Requests share the vertices for which they wait, so the size is linear in the requests and in the grants of waiting owners.
type waitGraphBuilder struct {
	view *FilteredView
	// e has the view's state, and caches of its own.
	e *Engine
	// step is called for each small piece of work.
	step func()
	// spare is what remains of maxUnsharedSteps.
	spare int

	vertices []*vertex
	// requests has the waiters by ID, and then the pollers.
	requests []*vertex
	byWaiter map[*waiter]*vertex
	queued   map[queuedKey]*vertex
	byGrants map[grantsKey]*vertex
	// heldAt and heldBelow have the vertices of these kinds by path.
	heldAt, heldBelow map[string][]*vertex
	occupancies       map[*lock]*occupancy
	// hidden stands for everything that the principal may not read.
	hidden *vertex
}

// maxUnsharedSteps bounds the work for requests that cannot share a vertex, which could otherwise be quadratic. Beyond it, the builder
// lacks arcs: it still has each request, but may miss a deadlock.
const maxUnsharedSteps = 1 << 18

type vertexKind uint8

const (
	// vertexRequest is a waiter or a poller.
	vertexRequest vertexKind = iota + 1
	// vertexHeld is the grants and lock delays of one lock in one mode. It waits for their owners.
	vertexHeld
	// vertexBelow waits for what is held below a lock, and announced there in one mode.
	vertexBelow
	// vertexQueued waits for a request, and for all before it that are queued at a lock in the same mode.
	vertexQueued
	// vertexOwner waits for the request of an owner, and for those of the sessions nested in it.
	vertexOwner
)

// vertex is something that waits, or is waited for.
type vertex struct {
	kind vertexKind
	// served is set if the vertex is no part of a deadlock, and waits for none.
	served bool
	// waiter is set in a request. The waiter of a poller has ID 0.
	waiter *waiter
	// grants is set in vertexHeld and vertexBelow.
	grants *grantsKey
	// since is when a request was queued, or when the oldest grant began.
	since   LogTime
	out, in []arc
	// pending is the weight of the arcs whose ends have to be served before this vertex.
	pending int64
	// next is the arc that explains the wait best. It has no end in a first blocker.
	next arc
	// twig is the place of a request in its tree.
	twig *twig
}

// never is later than every log time.
const never LogTime = math.MaxInt64

// arc connects a vertex with another one. grant is set between vertexHeld and the grant's owner.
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

// newWaitGraphBuilder adds the arcs of the requests. Grants do not lead to their owners yet; see addOwners.
func newWaitGraphBuilder(view *FilteredView, pollers []Poller, step func()) *waitGraphBuilder {
	b := &waitGraphBuilder{
		view: view, e: &Engine{state: view.view.state}, step: step, spare: maxUnsharedSteps,
		byWaiter: map[*waiter]*vertex{}, queued: map[queuedKey]*vertex{}, byGrants: map[grantsKey]*vertex{},
		heldAt: map[string][]*vertex{}, heldBelow: map[string][]*vertex{}, occupancies: map[*lock]*occupancy{},
	}
	b.hidden = b.add(&vertex{kind: vertexHeld, grants: new(grantsKey), since: never})
	for _, w := range b.e.waiting.All() {
		step()
		if slices.ContainsFunc(w.requested, func(r LockRequest) bool { return view.Reads(r.Path) }) {
			b.byWaiter[w] = b.addRequest(w)
		}
	}
	for _, p := range pollers {
		if view.Reads(p.Path) {
			requested := []LockRequest{p.LockRequest}
			b.addRequest(&waiter{key: queue.Last, requested: requested, places: b.e.places(nil, requested), sinceTime: p.Since})
		}
	}
	for _, v := range b.requests {
		b.follow(v)
	}
	b.requests = slices.DeleteFunc(b.requests, func(v *vertex) bool { return len(v.out) == 0 }) // pollers whose next attempt can succeed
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

// follow adds the arcs of a request. A waiter gets at least one.
func (b *waitGraphBuilder) follow(v *vertex) {
	w := v.waiter
	holder, lives := b.e.sessions.Get(w.session)
	if !lives || b.e.insideOf(holder, w) == 0 {
		holder = nil
	}
	for _, p := range w.places {
		b.step()
		if l, found := b.e.findLock(p.path); found {
			b.followAt(v, holder, l, p.mode)
		}
	}
	if len(v.out) == 0 && w.id != 0 { // a later entry will grant the request, or end it
		l, _ := b.e.findLock(b.view.first(w))
		v.waitFor(arc{end: b.held(grantsKey{lock: l})})
	}
}

// followAt adds the arcs of a request that is queued at a lock in mode m. holder is its session, or nil if its owner holds nothing at
// any of its places.
func (b *waitGraphBuilder) followAt(v *vertex, holder *session, l *lock, m Mode) {
	w := v.waiter
	held, own := l.granted.Set(), mode.Set(0)
	ahead := queue.Blockers(m) & l.modesAhead(w.key)
	if holder != nil {
		held, own = b.e.apart(l, holder, w.owner)
		if hasAlready(own, m) {
			return
		}
		ahead = b.e.notKeptOut(l.path, holder, w.owner, ahead)
	}
	held &= queue.Blockers(m)
	var mayStay uint32
	if m == mode.Permit {
		want := w.wanted(l.path)
		mayStay = want.Of - want.Permits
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
			key.except = Outer{w.session, w.owner}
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

// waitForQueue makes a request wait for those ahead of it at a lock in mode m.
func (b *waitGraphBuilder) waitForQueue(v *vertex, l *lock, m Mode) {
	for key := v.waiter.key; ; {
		b.step()
		_, before, found := l.line.waiters.Before(m, key)
		if !found {
			return
		}
		if known := b.queued[queuedKey{l, before}]; known != nil {
			v.waitFor(arc{end: known})
			return
		}
		group := b.add(&vertex{kind: vertexQueued, since: never})
		b.queued[queuedKey{l, before}] = group
		group.waitFor(arc{end: b.byWaiter[before]}) // it is visible, because a permission at a lock covers those below
		v.waitFor(arc{end: group})
		v, key = group, before.key
	}
}

// resolve sets next in each vertex. It serves the vertices in an order that would be possible if every owner released its locks once
// its requests were granted. The vertices that remain lead to a deadlock.
func (b *waitGraphBuilder) resolve() {
	ready := slices.DeleteFunc(slices.Clone(b.vertices), func(v *vertex) bool { return v.pending > 0 })
	for i := 0; i < len(ready); i++ {
		b.step()
		v := ready[i]
		v.served = true
		if v.kind != vertexHeld || len(v.out) == b.count(v.grants) { // otherwise a holder waits for nothing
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

// shortenQueues lets each vertexQueued lead straight to a request. Otherwise many requests could walk along the same queue.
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

// choose sets next to the oldest end that is served if the vertex is. So the chosen arcs form cycles exactly where there are deadlocks.
func (v *vertex) choose() {
	for _, a := range v.out {
		if a.end.served == v.served && (v.next.end == nil || a.end.since < v.next.end.since) {
			v.next = a
		}
	}
}
