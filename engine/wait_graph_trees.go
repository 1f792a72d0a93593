package engine

import (
	"cmp"
	"slices"

	"lockstep/api/lockpath"
)

type lockNode struct {
	lockNodeKey
	subtreeStats
	// holderVertices lists the lock's vertices that block requests.
	holderVertices []*waitVertex
	requests       []*requestNode
	// cycleSearchID identifies the first findCycle call that visited this lock node.
	cycleSearchID int
}

type lockNodeKey struct {
	// lock is nil if the principal may not read it.
	lock *lock
	// parentRequest is the request that the lock's holder is waiting on, or nil if the holder is not waiting.
	parentRequest *waitVertex
}

type requestNode struct {
	*waiter
	subtreeStats
	blockingLock *lockNode
	// behindWaiter is the earlier waiter that blocks this request, or 0 if the lock blocks it directly.
	behindWaiter WaiterID
	heldLocks    []*lockNode
}

type subtreeStats struct {
	// waiterCount excludes pollers. oldestQueuedAt is the earliest queue time of those waiters.
	waiterCount      uint32
	oldestQueuedAt   LogTime
	totalWaitSeconds float64
	// matchesPrefix is set if the subtree involves a lock under the query prefix.
	matchesPrefix bool
	// inDeadlock is set if the subtree's root is part of a cycle.
	inDeadlock bool
	urgency    waitTreeUrgency
}

func (s *subtreeStats) merge(part subtreeStats) {
	if part.waiterCount > 0 && (s.waiterCount == 0 || part.oldestQueuedAt < s.oldestQueuedAt) {
		s.oldestQueuedAt = part.oldestQueuedAt
	}
	s.waiterCount += part.waiterCount
	s.totalWaitSeconds += part.totalWaitSeconds
	s.urgency = max(s.urgency, part.urgency)
	s.matchesPrefix = s.matchesPrefix || part.matchesPrefix
}

func compareDeadlocksFirst(a, b *subtreeStats) int {
	switch {
	case a.inDeadlock == b.inDeadlock:
		return 0
	case a.inDeadlock:
		return -1
	default:
		return 1
	}
}

func (n *lockNode) compare(c *lockNode) int {
	return cmp.Or(
		compareDeadlocksFirst(&n.subtreeStats, &c.subtreeStats), cmp.Compare(c.urgency, n.urgency),
		cmp.Compare(c.totalWaitSeconds, n.totalWaitSeconds), cmp.Compare(c.waiterCount, n.waiterCount),
	)
}

func (n *requestNode) compare(u *requestNode) int {
	return cmp.Or(compareDeadlocksFirst(&n.subtreeStats, &u.subtreeStats), cmp.Compare(u.waiterCount, n.waiterCount), cmp.Compare(n.id, u.id))
}

// waitForest arranges the requests of a resolved wait graph in trees.
type waitForest struct {
	*waitGraphBuilder
	query               *WaitGraphQuery
	lockNodes           []*lockNode
	nodeByKey           map[lockNodeKey]*lockNode
	nodeByHoldersVertex map[*waitVertex]*lockNode
}

// buildTrees returns the trees that match the query, most severe first.
func (f *waitForest) buildTrees() (roots []*lockNode) {
	for _, v := range f.requests {
		f.attachRequest(v)
	}
	for i, b := range f.lockNodes {
		if b.parentRequest == nil {
			roots = append(roots, b)
			continue
		}
		b.parentRequest.treeNode.heldLocks = append(b.parentRequest.treeNode.heldLocks, b)
		if root := b.findCycle(i + 1); root != nil {
			roots = append(roots, root)
		}
	}
	for _, root := range roots {
		f.computeStats(root)
	}
	roots = slices.DeleteFunc(roots, func(b *lockNode) bool { return !b.matchesPrefix })
	slices.SortStableFunc(roots, (*lockNode).compare)
	return roots
}

// attachRequest follows a request's chain of primary blockers to a lock. It adds the request, and any
// waiters along the way, to that lock's node.
func (f *waitForest) attachRequest(v *waitVertex) {
	var passed []*requestNode
	for ; v.kind != vertexKindHolders; v = v.primaryBlocker.target {
		f.onStep()
		if v.kind != vertexKindRequest {
			continue
		}
		if len(passed) > 0 {
			passed[len(passed)-1].behindWaiter = v.waiter.id
		}
		if v.treeNode != nil {
			break
		}
		v.treeNode = &requestNode{waiter: v.waiter}
		passed = append(passed, v.treeNode)
	}
	b := f.lockNodeOf(v)
	for _, t := range passed {
		t.blockingLock = b
	}
	b.requests = append(b.requests, passed...)
}

// lockNodeOf returns the lock node for v, which must be a vertexKindHolders or a request that is
// already in a tree.
func (f *waitForest) lockNodeOf(v *waitVertex) *lockNode {
	if v.treeNode != nil {
		return v.treeNode.blockingLock
	}
	if known := f.nodeByHoldersVertex[v]; known != nil {
		return known
	}
	key := lockNodeKey{lock: v.selector.lock}
	if owner := v.primaryBlocker.target; owner != nil {
		key.parentRequest = owner.primaryBlocker.target
	}
	b := f.nodeByKey[key]
	if b == nil {
		b = &lockNode{lockNodeKey: key}
		f.nodeByKey[key] = b
		f.lockNodes = append(f.lockNodes, b)
	}
	b.holderVertices = append(b.holderVertices, v)
	f.nodeByHoldersVertex[v] = b
	return b
}

// findCycle follows parent links from n. If it discovers a new cycle, it marks the cycle and returns
// one of its lock nodes.
func (n *lockNode) findCycle(walk int) *lockNode {
	at := n
	for at.parentRequest != nil && at.cycleSearchID == 0 {
		at.cycleSearchID = walk
		at = at.parentRequest.treeNode.blockingLock
	}
	if at.cycleSearchID != walk {
		return nil
	}
	for !at.inDeadlock {
		at.inDeadlock, at.parentRequest.treeNode.inDeadlock = true, true
		at = at.parentRequest.treeNode.blockingLock
	}
	return at
}

// computeStats computes the statistics for every subtree. It is iterative because a chain of waiters can be
// arbitrarily deep.
func (f *waitForest) computeStats(root *lockNode) {
	downward := []*lockNode{root}
	for i := 0; i < len(downward); i++ {
		for _, t := range downward[i].requests {
			for _, b := range t.heldLocks {
				if b != root {
					downward = append(downward, b)
				}
			}
		}
	}
	for _, b := range slices.Backward(downward) {
		b.matchesPrefix = b.lock != nil && lockpath.Contains(f.query.Prefix, b.lock.path)
		b.urgency = f.lockUrgency(b)
		for _, t := range b.requests {
			f.onStep()
			t.merge(f.waiterStats(t.waiter))
			b.merge(t.subtreeStats)
		}
		if b != root {
			b.parentRequest.treeNode.merge(b.subtreeStats)
		}
	}
}

func (f *waitForest) waiterStats(w *waiter) subtreeStats {
	b := subtreeStats{
		oldestQueuedAt: w.queuedAt, totalWaitSeconds: max(f.query.Now.Sub(w.queuedAt).Seconds(), 0),
		urgency: f.pathUrgency(f.view.firstReadablePath(w)),
	}
	b.matchesPrefix = slices.ContainsFunc(w.requestedLocks, func(r LockRequest) bool {
		return lockpath.Contains(f.query.Prefix, r.Path) && f.view.CanRead(r.Path)
	})
	if w.id != 0 {
		b.waiterCount = 1
	}
	return b
}
