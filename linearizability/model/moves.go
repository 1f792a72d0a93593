package model

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"lockstep/linearizability/history"
)

// Each log entry has a budget for queue processing, measured in abstract units called moves.
// Unfinished work carries over to later entries.
const (
	// movesToServe is the fixed cost of granting or requeuing a request. movesToEnd is the cost of
	// removing a waiter from one queue.
	movesToServe = 4
	movesToEnd   = 2
	// movesPerDeepPlace is the additional cost, in moves, of each queue position that a request has beyond the first plainPlaces.
	plainPlaces       = 8
	movesPerDeepPlace = 3
	// Requeuing has a budget of requeuedAtOnce moves when the rules change, and of requeuedLater moves in each subsequent
	// requeueInterval.
	requeuedAtOnce  = 128
	requeuedLater   = 512
	requeueInterval = 10 * time.Millisecond
)

// step runs one phase of applying a log entry. Each phase gets at least an eighth of the work budget,
// even if earlier phases have used it up.
func (s *Service) step(run func()) {
	s.moves = max(s.moves, int(s.limits.WorkPerEntry)/8)
	run()
}

func (s *Service) spend(moves int) { s.moves = max(s.moves-moves, 0) }

// movesOf returns the cost of updating all the queues that w is in.
func (s *Service) movesOf(w *waiter) int {
	return len(w.places) + movesPerDeepPlace*max(len(w.places)-plainPlaces, 0)
}

// evictWaiter removes a waiter that the client did not cancel, for example after a timeout, and
// charges the work to the entry's budget.
func (s *Service) evictWaiter(w *waiter, why history.EndReason) {
	s.spend(movesToEnd * s.movesOf(w))
	s.endWait(w, why)
	s.settle()
}

// depth returns the path depth, which is also the cost of removing a grant or lock delay.
func (l *lock) depth() int { return strings.Count(l.path, "/") }

// pass is an incremental scan of all waiters in log order. It can span several entries.
type pass struct {
	// next is the lowest waiter ID that has not been visited, or 0 if no pass is running. again is set
	// if another pass is scheduled.
	next  uint64
	again bool
}

// begin starts a pass, or schedules another if one is in progress.
func (p *pass) begin() {
	p.again = p.again || p.next > 1
	p.next = max(p.next, 1)
}

// proceed continues a scan of the waiters until the work budget drops to reserve. Each waiter costs
// one move. It reports whether the scan completed.
func (s *Service) proceed(p *pass, reserve int, visit func(w *waiter)) bool {
	if p.next == 0 {
		return false
	}
	for _, w := range s.waiting() {
		if w.id < p.next || !s.waitsStill(w) {
			continue
		}
		p.next = w.id
		if s.moves <= reserve {
			return false
		}
		p.next++
		s.spend(1)
		visit(w)
	}
	again := p.again
	*p = (pass{})
	if again {
		p.begin()
	}
	return true
}

// waiting returns all waiting requests in log order.
func (s *Service) waiting() (all []*waiter) {
	for _, x := range s.sessions {
		all = append(all, x.waits...)
	}
	slices.SortFunc(all, func(a, b *waiter) int { return cmp.Compare(a.id, b.id) })
	return all
}
