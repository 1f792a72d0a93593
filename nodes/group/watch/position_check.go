package watch

import (
	"math"
	"slices"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/internal/testprobe"
	"lockstep/nodes/protoconv"
)

// positionCheckRetryDelay is the pause after a position check that could not reach the leader.
const positionCheckRetryDelay = 250 * time.Millisecond

// positionCheck holds the watches whose positions are ahead of this node. Usually the node is just behind the one that
// the watcher used before. But the position may also come from a deleted cluster, in which case the watch would silently
// skip events. Only the leader can tell, so these watches start once the node has caught up with it. The
// stream's other watches keep running.
type positionCheck struct {
	// waiting holds the watches in order of arrival. They are already registered with the hub.
	waiting []aheadWatch
	// resultCh receives the result of the running check, and is nil if there is none. retryCh is set
	// during the pause after a failed check.
	resultCh chan *lockstepv1.Problem
	retryCh  <-chan time.Time
}

type aheadWatch struct {
	request *lockstepv1.StartWatch
	// isCovered is set if the running check started after the request arrived. A valid position was
	// committed by then, so it cannot exceed the commit index that the check reads.
	isCovered bool
}

func (c *positionCheck) indexOf(id uint64) int {
	return slices.IndexFunc(c.waiting, func(w aheadWatch) bool { return w.request.GetWatch() == id })
}

// isAheadOfNode reports whether a watch resumes after an entry that this node has not applied.
func (p *eventPump) isAheadOfNode(request *lockstepv1.StartWatch) (isAhead bool) {
	index := request.GetAfterPosition().GetIndex()
	if index > p.hub.HeadPosition().Index { // the hub does not see Raft's own entries
		p.deps.StateSource.WithLock(func(e *engine.Engine) { isAhead = index > e.Index() })
	}
	return isAhead
}

// startPositionCheck starts a check if a watch is waiting for one.
func (p *eventPump) startPositionCheck() {
	c := &p.positionCheck
	if len(c.waiting) == 0 || c.resultCh != nil || c.retryCh != nil {
		return
	}
	for i := range c.waiting {
		c.waiting[i].isCovered = true
	}
	resultCh := make(chan *lockstepv1.Problem, 1)
	c.resultCh = resultCh
	go func() { resultCh <- p.deps.ConfirmUpToDate(0 /* maxAge */) }()
}

// handlePositionCheckResult starts the watches that the node has caught up with. If the check has
// succeeded, the other watches that it covers are beyond the leader's commit index.
func (p *eventPump) handlePositionCheckResult(problem *lockstepv1.Problem) {
	c := &p.positionCheck
	waiting := c.waiting
	*c = positionCheck{}
	for _, w := range waiting {
		switch {
		case !p.isAheadOfNode(w.request):
			testprobe.Reached(testprobe.WatchWaitedForNodeToCatchUp)
			p.startOrUnregisterWatch(w.request)
		case problem == nil && w.isCovered:
			p.hub.unregisterWatch(&p.watchCounter)
			p.sendPositionNotInLog(w.request)
		default:
			c.waiting = append(c.waiting, w)
		}
	}
	if problem != nil && len(c.waiting) > 0 {
		c.retryCh = p.deps.Clock.After(positionCheckRetryDelay)
	}
}

// sendPositionNotInLog reports a gap. Clients resume a watch that is at or after the oldest position, so
// that must be higher than any position from the other log.
func (p *eventPump) sendPositionNotInLog(request *lockstepv1.StartWatch) {
	p.bufferFrame(&lockstepv1.WatchFrame{Watch: request.GetWatch(), Body: &lockstepv1.WatchFrame_Ended{Ended: &lockstepv1.WatchEnded{
		Reason: lockstepv1.WatchEnded_REASON_HISTORY_GONE, OldestPosition: protoconv.Position(entryEndPosition(math.MaxUint64)),
		Detail: "watch: position " + protoconv.FromPosition(request.GetAfterPosition()).String() +
			" is beyond the end of the log, so it belongs to a deleted or restored cluster; restart the watch with a listing",
	}}})
}
