package model

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"lockstep/linearizability/history"
)

// An entry has a budget of moves for its work on queues. Later entries do what it leaves.
const (
	// movesToServe is what it costs to grant or requeue a request, besides its places. movesToEnd is the cost, for each
	// place, of ending a wait.
	movesToServe = 4
	movesToEnd   = 2
	// Each place beyond the first plainPlaces costs movesPerDeepPlace more.
	plainPlaces       = 8
	movesPerDeepPlace = 3
	// A change of rules spends requeuedAtOnce moves on requeueing, and the first entry of each requeueInterval requeuedLater.
	requeuedAtOnce  = 128
	requeuedLater   = 512
	requeueInterval = 10 * time.Millisecond
)

// step runs one step of an entry. It has the moves that earlier steps have left, and at least an eighth of the budget.
func (s *Service) step(run func()) {
	s.moves = max(s.moves, int(s.limits.MovesPerEntry)/8)
	run()
}

func (s *Service) spend(moves int) { s.moves = max(s.moves-moves, 0) }

// movesOf returns what the places of a request cost.
func (s *Service) movesOf(w *waiter) int {
	return len(w.places) + movesPerDeepPlace*max(len(w.places)-plainPlaces, 0)
}

// dismiss ends a wait that no client has asked to end.
func (s *Service) dismiss(w *waiter, why history.EndReason) {
	s.spend(movesToEnd * s.movesOf(w))
	s.endWait(w, why)
	s.settle()
}

// depth returns what it costs to end a grant or a lock delay.
func (l *lock) depth() int { return strings.Count(l.path, "/") }

// pass goes through all waiting requests in log order, and may take several entries.
type pass struct {
	// next is the lowest ID that has not been visited, or 0 if no pass is under way. again means that another pass follows.
	next  uint64
	again bool
}

// begin begins a pass, or schedules another after the current one.
func (p *pass) begin() {
	p.again = p.again || p.next > 1
	p.next = max(p.next, 1)
}

// proceed visits requests, for one move each, while more than reserve moves are left. It reports whether the pass
// has reached its end.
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
