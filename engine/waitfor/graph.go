package waitfor

import (
	"cmp"
	"slices"
)

// Graph is the part of a wait-for graph that is reachable from one request, which is node 0. A node is
// either a request or a group that lets many requests share the same edges. Call Reset before each use.
type Graph struct {
	nodes []node
	// Index 0 of edges and semaphores is unused and means none.
	edges      []linkedEdge
	semaphores []semaphore
}

// Edge points from a waiting node to the node that blocks it.
type Edge struct {
	From, To int32
	// IsBlocking is set if From cannot proceed until To does. It is false for semaphores, because other
	// holders may release enough permits.
	IsBlocking bool
	// Permits is the number of semaphore permits that To holds.
	Permits uint32
	// Token identifies the blocking grant, if any. The search does not interpret it.
	Token uint64
}

// linkedEdge links the source's outgoing edges and the target's incoming edges.
type linkedEdge struct {
	Edge
	nextOutEdge, nextInEdge int32
}

type node struct {
	firstOutEdge, firstInEdge int32
	// blockerCount counts the unresolved blocking edges and the semaphores with too few permits.
	blockerCount int32
	isRequest    bool
	// isGrantable is set if the node's requests can eventually be granted.
	isGrantable bool
	// visited is set once the search for a victim has reached this node.
	visited bool
	// semaphoreIndex is an index into Graph.semaphores if this node groups a semaphore's holders.
	semaphoreIndex int32
	// parentEdge is the edge through which the cycle search reached this node, or 0.
	parentEdge int32
	// cyclePosition is the node's 1-based position in the cycle, or 0 if it is not in the cycle.
	cyclePosition int32
}

// semaphore tracks the permits held by owners that are themselves waiting.
type semaphore struct {
	heldPermits, totalPermits int64
	requests                  []permitRequest
}

type permitRequest struct {
	node    int32
	permits int64
}

// Reset empties the graph but keeps its memory.
func (g *Graph) Reset() {
	*g = Graph{nodes: g.nodes[:0], edges: append(g.edges[:0], linkedEdge{}), semaphores: make([]semaphore, 1)}
}

// AddNode adds a request or a group, and returns its number. Nodes are numbered consecutively from 0.
func (g *Graph) AddNode(isRequest bool) int32 {
	g.nodes = append(g.nodes, node{isRequest: isRequest})
	return int32(len(g.nodes) - 1)
}

// AddEdge adds an edge between two existing nodes.
func (g *Graph) AddEdge(e Edge) {
	from, to := &g.nodes[e.From], &g.nodes[e.To]
	k := int32(len(g.edges))
	g.edges = append(g.edges, linkedEdge{Edge: e, nextOutEdge: from.firstOutEdge, nextInEdge: to.firstInEdge})
	from.firstOutEdge, to.firstInEdge = k, k
	if e.IsBlocking {
		from.blockerCount++
	}
}

// AddSemaphore declares that the edges from a group lead to the holders of a semaphore.
func (g *Graph) AddSemaphore(group int32, totalPermits uint32) {
	g.nodes[group].semaphoreIndex = int32(len(g.semaphores))
	g.semaphores = append(g.semaphores, semaphore{totalPermits: int64(totalPermits)})
}

// AddPermitRequest blocks a request until the group's semaphore has enough free permits.
func (g *Graph) AddPermitRequest(request, group int32, permits int64) {
	s := &g.semaphores[g.nodes[group].semaphoreIndex]
	s.requests = append(s.requests, permitRequest{node: request, permits: permits})
	g.nodes[request].blockerCount++
}

// MarkGrantable marks every request that can eventually be granted, assuming that unblocked owners release
// their locks. It reports whether any request is left. Finding a cycle is not sufficient, because a
// semaphore request may get enough permits from holders outside the cycle.
func (g *Graph) MarkGrantable() (hasDeadlock bool) {
	var unblocked []int32
	removeBlocker := func(i int32) {
		g.nodes[i].blockerCount--
		if g.nodes[i].blockerCount == 0 {
			unblocked = append(unblocked, i)
		}
	}
	grantPermits := func(s *semaphore) {
		for len(s.requests) > 0 && s.heldPermits+s.requests[0].permits <= s.totalPermits {
			removeBlocker(s.requests[0].node)
			s.requests = s.requests[1:]
		}
	}
	for i := range g.nodes {
		if g.nodes[i].blockerCount == 0 && g.nodes[i].semaphoreIndex == 0 {
			unblocked = append(unblocked, int32(i))
		}
	}
	for _, e := range g.edges {
		g.semaphores[g.nodes[e.From].semaphoreIndex].heldPermits += int64(e.Permits)
	}
	for i := range g.semaphores {
		s := &g.semaphores[i]
		slices.SortFunc(s.requests, func(a, b permitRequest) int { return cmp.Compare(a.permits, b.permits) })
		grantPermits(s)
	}
	for len(unblocked) > 0 {
		i := unblocked[len(unblocked)-1]
		unblocked = unblocked[:len(unblocked)-1]
		g.nodes[i].isGrantable = true
		for k := g.nodes[i].firstInEdge; k != 0; k = g.edges[k].nextInEdge {
			e := &g.edges[k]
			if e.IsBlocking {
				removeBlocker(e.From)
			}
			if e.Permits > 0 {
				s := &g.semaphores[g.nodes[e.From].semaphoreIndex]
				s.heldPermits -= int64(e.Permits)
				grantPermits(s)
			}
		}
	}
	return slices.ContainsFunc(g.nodes, func(n node) bool { return n.isRequest && !n.isGrantable })
}

// ShortestCycle returns a shortest deadlock cycle through node 0, or nil if there is none. Groups do not
// count toward the length. A complete graph must be resolved first. In an incomplete graph, semaphore
// edges are ignored because some permit holders may be missing.
func (g *Graph) ShortestCycle(isComplete bool) []Edge {
	if g.nodes[0].isGrantable {
		return nil // even if it is part of a cycle
	}
	for level, next := []int32{0}, []int32(nil); len(level) > 0; level, next = next, level[:0] {
		for len(level) > 0 {
			i := level[len(level)-1]
			level = level[:len(level)-1]
			for k := g.nodes[i].firstOutEdge; k != 0; k = g.edges[k].nextOutEdge {
				switch to := g.edges[k].To; {
				case !isComplete && !g.edges[k].IsBlocking:
				case to == 0:
					return g.pathEndingWith(g.edges[k].Edge)
				case g.nodes[to].isGrantable || g.nodes[to].parentEdge != 0:
				case !g.nodes[to].isRequest:
					g.nodes[to].parentEdge = k
					level = append(level, to)
				default:
					g.nodes[to].parentEdge = k
					next = append(next, to)
				}
			}
		}
	}
	return nil
}

func (g *Graph) pathEndingWith(e Edge) (path []Edge) {
	for path = append(path, e); e.From != 0; path = append(path, e) {
		e = g.edges[g.nodes[e.From].parentEdge].Edge
	}
	slices.Reverse(path)
	return path
}

// ChooseVictim returns the youngest request that is part of every cycle through node 0, so that
// rejecting it breaks them all. cycle is any one of those cycles.
//
// A request is part of every cycle if no other path bypasses it by connecting an earlier node in the
// cycle to a later one.
func (g *Graph) ChooseVictim(cycle []Edge, isYounger func(a, b int32) bool) (victim int32) {
	for i, e := range cycle {
		g.nodes[e.From].cyclePosition = int32(i + 1)
	}
	furthest := int32(1)
	var stack []int32
	for _, e := range cycle {
		if n := &g.nodes[e.From]; n.isRequest && furthest <= n.cyclePosition && isYounger(e.From, victim) {
			victim = e.From
		}
		for stack = append(stack, e.From); len(stack) > 0; {
			i := stack[len(stack)-1]
			stack = stack[:len(stack)-1]
			for k := g.nodes[i].firstOutEdge; k != 0; k = g.edges[k].nextOutEdge {
				switch to := &g.nodes[g.edges[k].To]; {
				case g.edges[k].To == 0:
					furthest = int32(len(cycle) + 1)
				case to.cyclePosition > 0:
					furthest = max(furthest, to.cyclePosition)
				case !to.isGrantable && !to.visited:
					to.visited = true
					stack = append(stack, g.edges[k].To)
				}
			}
		}
	}
	return victim
}
