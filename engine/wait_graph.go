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
	// maxWaitTreeHolders and maxWaitTreeRequests limit the number of holders and requests listed for each lock.
	// maxWaitTreeHeldLocks limits the number of held locks listed for each request.
	maxWaitTreeHolders   = 5
	maxWaitTreeRequests  = 10
	maxWaitTreeHeldLocks = 5
	// maxWaitTreeDepth is the maximum number of locks from a root to a leaf.
	maxWaitTreeDepth = 16
	// maxWaitTreeRecords is an approximate limit on the number of locks, grants and requests listed across all trees.
	maxWaitTreeRecords = 2000
)

// PolledLock is a lock that clients are polling for instead of queuing. RejectedSince is when their
// attempts started failing.
type PolledLock struct {
	LockRequest
	RejectedSince LogTime
}

// WaitGraphQuery specifies which trees to include in a WaitGraph.
type WaitGraphQuery struct {
	// Prefix selects the trees that involve a lock at or below this path.
	Prefix string
	// MaxTrees is the maximum number of trees.
	MaxTrees int
	// Now is the log time used to compute wait durations.
	Now          LogTime
	IgnoredPaths IgnoredPaths
	Pollers      []PolledLock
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
func (v *FilteredView) WaitGraph(q WaitGraphQuery) WaitGraph {
	builder := newWaitGraphBuilder(v, q.Pollers, q.Throttle)
	f := waitForest{
		waitGraphBuilder: builder, query: &q, nodeByKey: map[lockNodeKey]*lockNode{}, nodeByHoldersVertex: map[*waitVertex]*lockNode{},
	}
	f.addOwnerEdges()
	f.choosePrimaryBlockers()
	roots := f.buildTrees()
	graph := WaitGraph{TotalRoots: uint32(len(roots))}
	for _, root := range roots {
		graph.TotalWaiters += root.waiterCount
	}
	roots = roots[:min(len(roots), q.MaxTrees)]
	records := maxWaitTreeRecords
	for i, root := range roots {
		share := records / min(len(roots)-i, 10) // the highest-ranked trees get the largest share
		t := waitTreeExporter{waitGraphBuilder: builder, root: root, recordBudget: share}
		graph.Roots = append(graph.Roots, t.exportLock(root, 1))
		records -= share - t.recordBudget
	}
	return graph
}

// waitTreeExporter converts one tree to its exported form, truncating it when the record budget is spent.
type waitTreeExporter struct {
	*waitGraphBuilder
	root         *lockNode
	recordBudget int
}

func (t *waitTreeExporter) exportLock(b *lockNode, depth int) BlockingLock {
	out := BlockingLock{InDeadlock: b.inDeadlock, AlreadyListed: b == t.root && depth > 1}
	if b.lock != nil {
		out.Path = b.lock.path
		t.exportHolders(&out, b)
	}
	if out.AlreadyListed {
		return out
	}
	out.Waiters, out.WaitingSince = b.waiterCount, b.oldestQueuedAt
	out.Stuck, out.LongWaitExpected = b.urgency == urgencyStuck, b.urgency == urgencyExpectedWait
	var waiters []*requestNode
	polledSince := endOfTime
	for _, r := range b.requests {
		if r.id != 0 {
			waiters = append(waiters, r)
		} else if r.queuedAt < polledSince {
			out.PolledPath, polledSince = r.firstPath(), r.queuedAt
		}
	}
	slices.SortFunc(waiters, (*requestNode).compare)
	for _, r := range waiters[:min(len(waiters), maxWaitTreeRequests)] {
		if t.recordBudget > 0 {
			out.Requests = append(out.Requests, t.exportRequest(r, depth))
		}
	}
	out.OmittedRequests = uint32(len(waiters) - len(out.Requests))
	return out
}

func (t *waitTreeExporter) exportRequest(r *requestNode, depth int) BlockedRequest {
	l := r.blockingLock.lock
	if l == nil || r.lockRequestFor(l.path) == nil {
		l, _ = t.reader.findLock(t.view.firstReadablePath(r.waiter))
	}
	out := BlockedRequest{
		Waiter: t.view.redactWaiter(r.info(l.path, queue.CountAhead(&l.queue.waiters, r.queueKey))), BehindWaiter: r.behindWaiter,
	}
	t.recordBudget -= 1 + len(out.Waiter.AdditionalLocks)
	slices.SortStableFunc(r.heldLocks, (*lockNode).compare)
	for _, b := range r.heldLocks[:min(len(r.heldLocks), maxWaitTreeHeldLocks)] {
		if t.recordBudget > 0 && depth < maxWaitTreeDepth {
			t.recordBudget -= 1 + min(len(b.holderVertices), maxWaitTreeHolders)
			out.HeldLocks = append(out.HeldLocks, t.exportLock(b, depth+1))
		}
	}
	out.OmittedLocks = uint32(len(r.heldLocks) - len(out.HeldLocks))
	return out
}

// exportHolders fills in the blocking grants and lock delay.
func (t *waitTreeExporter) exportHolders(out *BlockingLock, b *lockNode) {
	var grants []*grant
	var counts [mode.MaxMode + 1]int
	for _, v := range b.holderVertices {
		in := &t.occupancyOf(b.lock)[v.selector.mode]
		counts[v.selector.mode] = max(counts[v.selector.mode], t.countMatchingGrants(v.selector)-in.delayCount)
		out.LockDelay = cmp.Or(out.LockDelay, in.lastEndingDelay)
		switch {
		case b.parentRequest != nil:
			grants = append(grants, v.primaryBlocker.grant)
		case v.selector.expiredGrant != nil:
			grants = append(grants, v.selector.expiredGrant)
		default:
			grants = append(grants, slices.DeleteFunc(slices.Clone(in.oldestGrants), v.selector.excludes)...)
		}
	}
	slices.SortFunc(grants, func(g, h *grant) int { return cmp.Compare(g.token, h.token) })
	grants = slices.Compact(grants)
	for _, g := range grants[:min(len(grants), maxWaitTreeHolders)] {
		out.Holders = append(out.Holders, b.lock.exportGrantWithSource(g))
	}
	total := 0
	for _, n := range counts {
		total += n
	}
	out.OmittedHolders = uint32(max(total, len(grants)) - len(out.Holders))
}

// PathStartTime records when a wait or grant on a path started.
type PathStartTime struct {
	Path      string
	StartedAt LogTime
}

// WaitsAndBlockers returns all waits, including pollers, and the oldest grants that block them. It checks only
// the first 1,000 descendants of each requested lock.
func (v *View) WaitsAndBlockers(pollers []PolledLock) (waits, grants []PathStartTime) {
	b := newWaitGraphBuilder(v.Unfiltered(), pollers, func() {})
	for _, r := range b.requests {
		waits = append(waits, PathStartTime{r.waiter.firstPath(), r.startedAt})
	}
	for _, held := range b.vertices {
		if held.kind == vertexKindHolders && b.oldestGrant(held) != nil {
			grants = append(grants, PathStartTime{held.selector.lock.path, held.startedAt})
		}
	}
	return waits, grants
}

// StuckLockThreshold is how long a lock can be held before it is reported as stuck. It applies only to locks that are
// blocking a request and are not in IgnoredPaths. The LockstepLockStuck alert uses the same threshold.
const StuckLockThreshold = 10 * time.Minute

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

// waitTreeUrgency ranks wait trees. A tree is as urgent as its most urgent lock or request.
type waitTreeUrgency uint8

const (
	urgencyExpectedWait waitTreeUrgency = iota
	urgencyNormal
	urgencyStuck
)

func (f *waitForest) pathUrgency(path string) waitTreeUrgency {
	if f.query.IgnoredPaths.Contains(path) {
		return urgencyExpectedWait
	}
	return urgencyNormal
}

func (f *waitForest) lockUrgency(b *lockNode) waitTreeUrgency {
	if b.lock == nil || b.inDeadlock && f.query.IgnoredPaths.Contains(b.lock.path) {
		return urgencyNormal
	}
	u := f.pathUrgency(b.lock.path)
	overdue := func(v *waitVertex) bool {
		return f.oldestGrant(v) != nil && f.query.Now.Sub(v.startedAt) > StuckLockThreshold
	}
	if u == urgencyNormal && slices.ContainsFunc(b.holderVertices, overdue) {
		return urgencyStuck
	}
	return u
}
