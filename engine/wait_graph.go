package engine

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"lockstep/api/lockpath"
	"lockstep/engine/mode"
	"lockstep/engine/queue"
)

// Size limits for a WaitGraph. Omitted items are still included in the counts.
const (
	// maxTreeHolders and maxTreeRequests limit the number of holders and requests listed for each lock.
	// maxTreeHolds limits the number of held locks listed for each request.
	maxTreeHolders  = 5
	maxTreeRequests = 10
	maxTreeHolds    = 5
	// maxTreeDepth is the maximum number of locks from a root to a leaf.
	maxTreeDepth = 16
	// maxTreeRecords is an approximate limit on the number of locks, grants and requests listed across all trees.
	maxTreeRecords = 2000
)

// Poller represents the clients that are polling for a lock instead of queuing. Since is when their
// attempts started failing.
type Poller struct {
	LockRequest
	RejectedSince LogTime
}

// WaitQuery specifies which trees to include in a WaitGraph.
type WaitQuery struct {
	// Prefix selects the trees that involve a lock at or below this path.
	Prefix string
	// Limit is the maximum number of trees.
	Limit int
	// Now is the log time used to compute wait durations.
	Now     LogTime
	Ignore  IgnoredPaths
	Pollers []Poller
	// Throttle is called after each small unit of work. It may block to throttle the query.
	Throttle func()
}

// WaitGraph is the wait-for graph, arranged as trees. See the corresponding lockstepv1 messages for
// field descriptions.
type WaitGraph struct {
	Roots                    []BlockingLock
	TotalRoots, TotalWaiters uint32
}

// BlockingLock describes a lock and the requests that it is blocking.
type BlockingLock struct {
	Path            string
	Holders         []Grant
	OmittedHolders  uint32
	LockDelay       *LockDelay
	Requests        []BlockedRequest
	OmittedRequests uint32
	Waiters         uint32
	WaitingSince    LogTime
	// PolledPath is the path requested by the oldest poller that this lock blocks, if any.
	PolledPath                string
	InDeadlock, AlreadyListed bool
	Stuck, LongWaitExpected   bool
}

// BlockedRequest describes a waiting request and the contended locks that its owner holds.
type BlockedRequest struct {
	Waiter       Waiter
	HeldLocks    []BlockingLock
	OmittedLocks uint32
	BehindWaiter WaiterID
}

// WaitGraph returns one tree per root blocker or deadlock. The cost is proportional to the number of
// waiters, their owners' grants, and the holders of contended locks.
func (s *FilteredView) WaitGraph(q WaitQuery) WaitGraph {
	builder := newWaitGraphBuilder(s, q.Pollers, q.Throttle)
	f := forest{waitGraphBuilder: builder, query: &q, byKey: map[branchKey]*branch{}, byHeld: map[*vertex]*branch{}}
	f.addOwners()
	f.resolve()
	roots := f.roots()
	graph := WaitGraph{TotalRoots: uint32(len(roots))}
	for _, root := range roots {
		graph.TotalWaiters += root.waiters
	}
	roots = roots[:min(len(roots), q.Limit)]
	records := maxTreeRecords
	for i, root := range roots {
		share := records / min(len(roots)-i, 10) // the highest-ranked trees get the largest share
		t := treeLister{waitGraphBuilder: builder, root: root, records: share}
		graph.Roots = append(graph.Roots, t.lock(root, 1))
		records -= share - t.records
	}
	return graph
}

// treeLister converts one tree to its exported form, truncating it when the record budget is spent.
type treeLister struct {
	*waitGraphBuilder
	root    *branch
	records int
}

func (t *treeLister) lock(b *branch, depth int) BlockingLock {
	out := BlockingLock{InDeadlock: b.deadlock, AlreadyListed: b == t.root && depth > 1}
	if b.lock != nil {
		out.Path = b.lock.path
		t.holders(&out, b)
	}
	if out.AlreadyListed {
		return out
	}
	out.Waiters, out.WaitingSince = b.waiters, b.oldest
	out.Stuck, out.LongWaitExpected = b.urgency == urgencyStuck, b.urgency == urgencyExpected
	var waiters []*requestNode
	polledSince := never
	for _, r := range b.requests {
		if r.id != 0 {
			waiters = append(waiters, r)
		} else if r.sinceTime < polledSince {
			out.PolledPath, polledSince = r.path(), r.sinceTime
		}
	}
	slices.SortFunc(waiters, (*requestNode).compare)
	for _, r := range waiters[:min(len(waiters), maxTreeRequests)] {
		if t.records > 0 {
			out.Requests = append(out.Requests, t.request(r, depth))
		}
	}
	out.OmittedRequests = uint32(len(waiters) - len(out.Requests))
	return out
}

func (t *treeLister) request(r *requestNode, depth int) BlockedRequest {
	l := r.branch.lock
	if l == nil || r.wanted(l.path) == nil {
		l, _ = t.reader.findLock(t.view.first(r.waiter))
	}
	out := BlockedRequest{Waiter: t.view.waiter(r.info(l.path, queue.Ahead(&l.line.waiters, r.key))), BehindWaiter: r.behind}
	t.records -= 1 + len(out.Waiter.AdditionalLocks)
	slices.SortStableFunc(r.holds, (*branch).compare)
	for _, b := range r.holds[:min(len(r.holds), maxTreeHolds)] {
		if t.records > 0 && depth < maxTreeDepth {
			t.records -= 1 + min(len(b.held), maxTreeHolders)
			out.HeldLocks = append(out.HeldLocks, t.lock(b, depth+1))
		}
	}
	out.OmittedLocks = uint32(len(r.holds) - len(out.HeldLocks))
	return out
}

// holders fills in the blocking grants and lock delay.
func (t *treeLister) holders(out *BlockingLock, b *branch) {
	var grants []*grant
	var counts [mode.Last + 1]int
	for _, v := range b.held {
		in := &t.occupancyOf(b.lock)[v.grants.mode]
		counts[v.grants.mode] = max(counts[v.grants.mode], t.count(v.grants)-in.delays)
		out.LockDelay = cmp.Or(out.LockDelay, in.delay)
		switch {
		case b.parent != nil:
			grants = append(grants, v.next.grant)
		case v.grants.expired != nil:
			grants = append(grants, v.grants.expired)
		default:
			grants = append(grants, slices.DeleteFunc(slices.Clone(in.oldest), v.grants.excepts)...)
		}
	}
	slices.SortFunc(grants, func(g, h *grant) int { return cmp.Compare(g.token, h.token) })
	grants = slices.Compact(grants)
	for _, g := range grants[:min(len(grants), maxTreeHolders)] {
		out.Holders = append(out.Holders, b.lock.listed(g))
	}
	total := 0
	for _, n := range counts {
		total += n
	}
	out.OmittedHolders = uint32(max(total, len(grants)) - len(out.Holders))
}

// PathStart records when a wait or grant on a path started.
type PathStart struct {
	Path      string
	StartedAt LogTime
}

// Blocked returns all waits, including pollers, and the oldest grants that block them. It checks only
// the first 1,000 descendants of each requested lock.
func (v *View) Blocked(pollers []Poller) (waits, grants []PathStart) {
	b := newWaitGraphBuilder(v.Unfiltered(), pollers, func() {})
	for _, r := range b.requests {
		waits = append(waits, PathStart{r.waiter.path(), r.since})
	}
	for _, held := range b.vertices {
		if held.kind == vertexHeld && b.oldest(held) != nil {
			grants = append(grants, PathStart{held.grants.lock.path, held.since})
		}
	}
	return waits, grants
}

// StuckAfter is how long a lock can be held before it is reported as stuck. It applies only to locks that are
// blocking a request and are not in IgnoredPaths. The LockstepLockStuck alert uses the same threshold.
const StuckAfter = 10 * time.Minute

// IgnoredPaths lists the paths where long waits and expired leases are normal, such as leader election locks. It
// is set by the alerts.ignore option. Each entry also matches its descendants, and a trailing * is a wildcard.
type IgnoredPaths []string

// Contains reports whether any entry matches path.
func (p IgnoredPaths) Contains(path string) bool {
	return slices.ContainsFunc(p, func(pattern string) bool {
		if prefix, wildcard := strings.CutSuffix(pattern, "*"); wildcard {
			return strings.HasPrefix(path, prefix)
		}
		return lockpath.Contains(pattern, path)
	})
}

// urgency ranks wait trees. A tree is as urgent as its most urgent lock or request.
type urgency uint8

const (
	urgencyExpected urgency = iota
	urgencyNormal
	urgencyStuck
)

func (f *forest) pathUrgency(path string) urgency {
	if f.query.Ignore.Contains(path) {
		return urgencyExpected
	}
	return urgencyNormal
}

func (f *forest) lockUrgency(b *branch) urgency {
	if b.lock == nil || b.deadlock && f.query.Ignore.Contains(b.lock.path) {
		return urgencyNormal
	}
	u := f.pathUrgency(b.lock.path)
	overdue := func(v *vertex) bool { return f.oldest(v) != nil && f.query.Now.Sub(v.since) > StuckAfter }
	if u == urgencyNormal && slices.ContainsFunc(b.held, overdue) {
		return urgencyStuck
	}
	return u
}
