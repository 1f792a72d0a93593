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
	// onStep is called after each small unit of work.
	onStep             func()
	quadraticStepsLeft int

	vertices []*waitVertex
	// requests holds the waiters in ID order, followed by the pollers.
	requests       []*waitVertex
	vertexByWaiter map[*waiter]*waitVertex
	queueVertices  map[queueVertexKey]*waitVertex
	vertexByGrants map[grantSelector]*waitVertex
	// holdersByPath and subtreeHoldersByPath index the vertexKindHolders and vertexKindSubtreeHolders vertices by path.
	holdersByPath, subtreeHoldersByPath map[string][]*waitVertex
	occupancyByLock                     map[*lock]*lockOccupancy
	// hiddenLocksVertex represents all locks that the principal cannot read.
	hiddenLocksVertex *waitVertex
}

// maxQuadraticGraphSteps limits the potentially quadratic work for requests that cannot share a vertex.
// Past the limit, edges are omitted. Every request is still listed, but a deadlock may be missed.
const maxQuadraticGraphSteps = 1 << 18

type vertexKind uint8

const (
	// vertexKindRequest represents a queued request or a polling client.
	vertexKindRequest vertexKind = iota + 1
	// vertexKindHolders represents a lock's grants and lock delays in one mode. It has edges to the holders
	// that are themselves waiting.
	vertexKindHolders
	// vertexKindSubtreeHolders represents all grants below a lock that place the same intent mode on it.
	vertexKindSubtreeHolders
	// vertexKindQueue represents a waiter and all earlier waiters in the same mode.
	vertexKindQueue
	// vertexKindOwner represents an owner. It has edges to the owner's pending requests, including requests
	// from nested sessions.
	vertexKindOwner
)

type waitVertex struct {
	kind vertexKind
	// isGrantable is set if the vertex is neither part of a deadlock nor blocked by one.
	isGrantable bool
	// waiter is the request that a vertexKindRequest represents. Its ID is 0 for a polling client.
	waiter *waiter
	// selector identifies the grants that a vertexKindHolders or vertexKindSubtreeHolders represents.
	selector *grantSelector
	// startedAt is when a request was queued, or when the oldest grant began.
	startedAt         LogTime
	outEdges, inEdges []waitEdge
	// unresolvedEdgeWeight is the total weight of the outgoing edges that must be resolved before this
	// vertex.
	unresolvedEdgeWeight int64
	// primaryBlocker has no target for a root blocker.
	primaryBlocker waitEdge
	// treeNode is the request's node in the output tree.
	treeNode *requestNode
}

// endOfTime is later than every log time.
const endOfTime LogTime = math.MaxInt64

// waitEdge is an edge to another vertex. grant is set on edges between a vertexKindHolders and an
// owner.
type waitEdge struct {
	target *waitVertex
	grant  *grant
}

func (e waitEdge) weight() int64 {
	if e.grant != nil && e.grant.mode == mode.Permit {
		return int64(e.grant.extras().permits)
	}
	return 1
}

func (v *waitVertex) addEdge(a waitEdge) {
	v.outEdges = append(v.outEdges, a)
	v.unresolvedEdgeWeight += a.weight()
	a.target.inEdges = append(a.target.inEdges, waitEdge{v, a.grant})
}

type queueVertexKey struct {
	lock       *lock
	lastWaiter *waiter
}

// newWaitGraphBuilder creates a graph with edges from requests to their blockers. Call addOwnerEdges to
// link grants to their owners.
func newWaitGraphBuilder(view *FilteredView, pollers []PolledLock, step func()) *waitGraphBuilder {
	b := &waitGraphBuilder{
		view: view, reader: &lockReader{state: view.view.state}, onStep: step, quadraticStepsLeft: maxQuadraticGraphSteps,
		vertexByWaiter: map[*waiter]*waitVertex{}, queueVertices: map[queueVertexKey]*waitVertex{},
		vertexByGrants: map[grantSelector]*waitVertex{},
		holdersByPath:  map[string][]*waitVertex{}, subtreeHoldersByPath: map[string][]*waitVertex{},
		occupancyByLock: map[*lock]*lockOccupancy{},
	}
	b.hiddenLocksVertex = b.addVertex(&waitVertex{kind: vertexKindHolders, selector: new(grantSelector), startedAt: endOfTime})
	for _, w := range cow.All(&b.reader.waitersByID) {
		step()
		if slices.ContainsFunc(w.requestedLocks, func(r LockRequest) bool { return view.CanRead(r.Path) }) {
			b.vertexByWaiter[w] = b.addRequest(w)
		}
	}
	for _, p := range pollers {
		if view.CanRead(p.Path) {
			requested := []LockRequest{p.LockRequest}
			b.addRequest(&waiter{
				queueKey: queue.MaxKey, requestedLocks: requested, queueSlots: b.reader.appendQueueSlots(nil, requested), queuedAt: p.RejectedSince,
			})
		}
	}
	for _, v := range b.requests {
		b.addRequestEdges(v)
	}
	b.requests = slices.DeleteFunc(b.requests, func(v *waitVertex) bool { return len(v.outEdges) == 0 }) // drop pollers that are not blocked
	return b
}

func (b *waitGraphBuilder) addVertex(v *waitVertex) *waitVertex {
	b.vertices = append(b.vertices, v)
	return v
}

func (b *waitGraphBuilder) addRequest(w *waiter) *waitVertex {
	v := b.addVertex(&waitVertex{kind: vertexKindRequest, waiter: w, startedAt: w.queuedAt})
	b.requests = append(b.requests, v)
	return v
}

// addRequestEdges adds a request's outgoing edges. Every waiter gets at least one.
func (b *waitGraphBuilder) addRequestEdges(v *waitVertex) {
	w := v.waiter
	holder, exists := cow.Get(&b.reader.sessions, w.session)
	if !exists || b.reader.countOverlappingOwnGrants(holder, w) == 0 {
		holder = nil
	}
	for _, p := range w.queueSlots {
		b.onStep()
		if l, found := b.reader.findLock(p.path); found {
			b.addSlotEdges(v, holder, l, p.mode)
		}
	}
	if len(v.outEdges) == 0 && w.id != 0 {
		v.addEdge(waitEdge{target: b.fallbackBlocker(w, holder)})
	}
}

// fallbackBlocker returns the vertex for a waiter that no other owner blocks. Either its owner's
// expired grant has not been removed yet, or it is no longer blocked but is still queued.
func (b *waitGraphBuilder) fallbackBlocker(w *waiter, holder *session) *waitVertex {
	for _, want := range w.requestedLocks {
		l, _ := b.reader.findLock(want.Path)
		if g := l.expiredOwnGrant(holder, w); g != nil {
			if !b.view.CanRead(l.path) {
				return b.hiddenLocksVertex
			}
			return b.holdersVertex(grantSelector{lock: l, expiredGrant: g})
		}
	}
	l, _ := b.reader.findLock(b.view.firstReadablePath(w))
	return b.holdersVertex(grantSelector{lock: l})
}

// addSlotEdges adds the edges for a request that is queued on l in mode m. holder is the request's
// session, or nil if its owner holds no overlapping locks.
func (b *waitGraphBuilder) addSlotEdges(v *waitVertex, holder *session, l *lock, m Mode) {
	w := v.waiter
	held, own := l.heldModes.Modes(), mode.Set(0)
	ahead := queue.BlockingModes(m) & l.modesAhead(w.queueKey)
	if holder != nil {
		held, own = b.reader.splitModesByOwner(l, holder, w.owner)
		switch {
		case !coversMode(own, m):
			ahead = b.reader.unskippableModes(l.path, holder, w.owner, ahead)
		case mode.CompatibleWithAll(m, held):
			return
		default: // the owner bypasses the queue, but not the lock delay of a grant that it has lost
			ahead = 0
		}
	}
	held &= queue.BlockingModes(m)
	var toleratedPermits uint32
	if m == mode.Permit {
		want := w.lockRequestFor(l.path)
		toleratedPermits = want.TotalPermits - want.Permits
		if l.usedPermits <= toleratedPermits {
			held = held.Without(m)
		}
	}
	if held|ahead != 0 && !b.view.CanRead(l.path) {
		v.addEdge(waitEdge{target: b.hiddenLocksVertex})
		return
	}
	for otherMode := range held.All() {
		key := grantSelector{lock: l, mode: otherMode}
		if own.Has(otherMode) {
			key.excludedOwner = EnclosingOwner{w.session, w.owner}
		}
		if otherMode == mode.Permit {
			key.toleratedPermits = toleratedPermits
		}
		b.addGrantEdges(v, key)
	}
	for otherMode := range ahead.All() {
		b.addQueueEdges(v, l, otherMode)
	}
}

func (b *waitGraphBuilder) addQueueEdges(v *waitVertex, l *lock, m Mode) {
	for key := v.waiter.queueKey; ; {
		b.onStep()
		_, before, found := queue.LastAheadInMode(&l.queue.waiters, m, key)
		if !found {
			return
		}
		if known := b.queueVertices[queueVertexKey{l, before}]; known != nil {
			v.addEdge(waitEdge{target: known})
			return
		}
		group := b.addVertex(&waitVertex{kind: vertexKindQueue, startedAt: endOfTime})
		b.queueVertices[queueVertexKey{l, before}] = group
		group.addEdge(waitEdge{target: b.vertexByWaiter[before]}) // always visible, because permissions also apply to descendants
		v.addEdge(waitEdge{target: group})
		v, key = group, before.queueKey
	}
}

// choosePrimaryBlockers chooses each vertex's primary blocker. It simulates every owner releasing
// its locks once its requests are granted. Any vertex that is still blocked afterward is part of a
// deadlock or is waiting on one.
func (b *waitGraphBuilder) choosePrimaryBlockers() {
	ready := slices.DeleteFunc(slices.Clone(b.vertices), func(v *waitVertex) bool { return v.unresolvedEdgeWeight > 0 })
	for i := 0; i < len(ready); i++ {
		b.onStep()
		v := ready[i]
		v.isGrantable = true
		if v.kind != vertexKindHolders || len(v.outEdges) == b.countMatchingGrants(v.selector) { // otherwise some holder is not waiting
			v.choosePrimaryBlocker()
		}
		for _, a := range v.inEdges {
			waited := a.target.unresolvedEdgeWeight > 0
			a.target.unresolvedEdgeWeight -= a.weight()
			if waited && a.target.unresolvedEdgeWeight <= 0 {
				ready = append(ready, a.target)
			}
		}
	}
	for _, v := range b.vertices {
		if !v.isGrantable {
			v.choosePrimaryBlocker()
		}
	}
	b.shortcutQueueVertices()
}

// shortcutQueueVertices points each vertexKindQueue directly at a request, which avoids walking the same
// queue repeatedly.
func (b *waitGraphBuilder) shortcutQueueVertices() {
	for _, v := range b.vertices {
		request := v
		for request.kind == vertexKindQueue {
			request = request.primaryBlocker.target
		}
		for at := v; at != request; {
			following := at.primaryBlocker.target
			at.primaryBlocker.target = request
			at = following
		}
	}
}

// choosePrimaryBlocker picks the oldest blocker. A deadlocked vertex considers only deadlocked
// blockers, and any other vertex ignores them. The chosen edges therefore form a cycle exactly when
// there is a deadlock.
func (v *waitVertex) choosePrimaryBlocker() {
	for _, a := range v.outEdges {
		if a.target.isGrantable == v.isGrantable && (v.primaryBlocker.target == nil || a.target.startedAt < v.primaryBlocker.target.startedAt) {
			v.primaryBlocker = a
		}
	}
}
