package model

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"lockstep/linearizability/history"
)

// Each log entry has a budget for queue processing, measured in abstract work units.
// Unfinished work carries over to later entries.
const (
	// grantWorkCost is the fixed cost of granting or requeuing a request. dequeueWorkCost is the cost of
	// removing a waiter from one queue.
	grantWorkCost   = 4
	dequeueWorkCost = 2
	// extraPathWorkCost is the additional cost of each queue position that a request has beyond the
	// first maxPathsAtBaseCost.
	maxPathsAtBaseCost = 8
	extraPathWorkCost  = 3
	// Requeuing has initialRequeueBudget when the rules change, and periodicRequeueBudget in each
	// subsequent requeueInterval.
	initialRequeueBudget  = 128
	periodicRequeueBudget = 512
	requeueInterval       = 10 * time.Millisecond
)

// runApplyPhase runs one phase of applying a log entry. Each phase gets at least an eighth of the work budget,
// even if earlier phases have used it up.
func (s *Service) runApplyPhase(run func()) {
	s.workBudget = max(s.workBudget, int(s.limits.WorkPerEntry)/8)
	run()
}

func (s *Service) chargeWork(cost int) { s.workBudget = max(s.workBudget-cost, 0) }

// workCost returns the cost of updating all the queues that w is in.
func (s *Service) workCost(w *waiter) int {
	return len(w.pathModes) + extraPathWorkCost*max(len(w.pathModes)-maxPathsAtBaseCost, 0)
}

// evictWaiter removes a waiter that the client did not cancel, for example after a timeout, and
// charges the work to the entry's budget.
func (s *Service) evictWaiter(w *waiter, reason history.EndReason) {
	s.chargeWork(dequeueWorkCost * s.workCost(w))
	s.endWait(w, reason)
	s.grantUnblockedWaiters()
}

// pathDepth returns the path depth, which is also the cost of removing a grant or lock delay.
func (l *lock) pathDepth() int { return strings.Count(l.path, "/") }

// waiterScan is an incremental scan of all waiters in log order. It can span several entries.
type waiterScan struct {
	// nextWaiterID is the lowest ID that has not been visited, or 0 if no scan is running. needsRescan
	// is set if another scan is scheduled.
	nextWaiterID uint64
	needsRescan  bool
}

// start starts a scan, or schedules another if one is in progress.
func (s *waiterScan) start() {
	s.needsRescan = s.needsRescan || s.nextWaiterID > 1
	s.nextWaiterID = max(s.nextWaiterID, 1)
}

// continueWaiterScan continues a scan of the waiters until the work budget drops to reserve. Each waiter costs
// one unit. It reports whether the scan completed.
func (s *Service) continueWaiterScan(scan *waiterScan, reserve int, visit func(w *waiter)) bool {
	if scan.nextWaiterID == 0 {
		return false
	}
	for _, w := range s.allWaiters() {
		if w.id < scan.nextWaiterID || !s.isStillWaiting(w) {
			continue
		}
		scan.nextWaiterID = w.id
		if s.workBudget <= reserve {
			return false
		}
		scan.nextWaiterID++
		s.chargeWork(1)
		visit(w)
	}
	rescan := scan.needsRescan
	*scan = (waiterScan{})
	if rescan {
		scan.start()
	}
	return true
}

// allWaiters returns all waiting requests in log order.
func (s *Service) allWaiters() (waiters []*waiter) {
	for _, sess := range s.sessions {
		waiters = append(waiters, sess.waiters...)
	}
	slices.SortFunc(waiters, func(a, b *waiter) int { return cmp.Compare(a.id, b.id) })
	return waiters
}
