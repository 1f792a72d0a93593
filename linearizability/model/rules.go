package model

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"lockstep/linearizability/history"
)

// rules configures a namespace or a single lock.
type rules struct {
	// path is where the rules were set, or empty for the built-in defaults.
	path      string
	hierarchy bool
	policy    history.Policy
	scheme    history.Scheme
	step      time.Duration
	seed      uint64
	// maker is the principal that is charged for these rules.
	maker string
}

// everything is the root path, which holds the default rules.
const everything = "/"

// namespaceOf returns a path's first segment.
func namespaceOf(path string) string {
	return "/" + strings.Split(path, "/")[1]
}

func (s *Service) rulesOf(path string) rules { return s.rulesWithout(path, "") }

// rulesWithout returns the rules for path, ignoring any that are set on except.
func (s *Service) rulesWithout(path, except string) rules {
	for _, p := range []string{path, namespaceOf(path), everything} {
		if r, set := s.rules[p]; set && p != except {
			return r
		}
	}
	return rules{hierarchy: true, policy: history.FIFO, scheme: history.Detect, step: time.Second}
}

// setRules updates or removes the default rules, or the rules for a namespace or lock.
func (s *Service) setRules(x *session, c *history.Command) history.Result {
	namespace, none := namespaceOf(c.Path), c.Hierarchy == history.SwitchUnset
	r := s.rulesOf(c.Path)
	single := c.Path != namespace
	_, set := s.rules[c.Path]
	if none && !set {
		return s.done()
	}
	if single && !none && (r.hierarchy || c.Hierarchy != 0 || c.DeadlockScheme != 0) {
		return s.reject(history.ReasonNamespaceOnlyRule)
	}
	hierarchy := c.Hierarchy == history.SwitchOn || c.Hierarchy == 0 && r.hierarchy
	if none {
		hierarchy = s.rulesWithout(c.Path, c.Path).hierarchy
	}
	if r.hierarchy != hierarchy {
		for _, path := range s.paths(namespace) {
			if l := s.locks[path]; len(l.claims)+len(l.queue) > 0 {
				return s.reject(history.ReasonNamespaceInUse)
			}
		}
		for _, path := range s.paths(namespace) { // reset the token history of value-only locks
			s.locks[path].base, s.locks[path].last = s.lastToken, [history.Permit + 1]uint64{}
		}
		r.hierarchy = hierarchy
	}
	r.policy = cmp.Or(c.Policy, r.policy)
	r.scheme = cmp.Or(c.DeadlockScheme, r.scheme)
	r.step = cmp.Or(c.AgingStep, r.step)
	r.seed = cmp.Or(c.Seed, r.seed)
	if limit := s.checkRulesCapacity(x.principal); !set && limit != "" {
		return s.exhausted(limit)
	}
	s.change(history.Change{Kind: history.ChangeRulesSet, Path: c.Path})
	if _, set := s.rules[namespace]; single && !set {
		s.putRules(namespace, s.rulesOf(namespace), x.principal)
	}
	s.putRules(c.Path, r, x.principal)
	if none {
		delete(s.rules, c.Path)
	}
	if !single && namespace != everything {
		for path, own := range s.rules {
			switch {
			case path == namespace || !Below(path, namespace):
			case r.hierarchy || none:
				delete(s.rules, path)
			default:
				own.scheme = r.scheme
				s.rules[path] = own
			}
		}
	}
	s.requeueing.begin()
	s.requeue(s.limits.RequeuedAtOnce)
	s.searchReordered()
	return s.done()
}

func (s *Service) putRules(path string, r rules, principal string) {
	r.path, r.maker = path, principal
	s.rules[path] = r
}

// checkRulesCapacity returns the limit that new rules would exceed, or "". It reserves two entries
// because lock rules may also create namespace rules.
func (s *Service) checkRulesCapacity(principal string) string {
	return s.exceeded(principal, limitRules, maxRules, len(s.rules)+2, s.usageOf(principal).Rules+2)
}

// requeue continues reordering waiters under the current rules, within the given budget.
func (s *Service) requeue(moves int) {
	if s.requeueing.next == 0 {
		return
	}
	done := s.proceed(&s.requeueing, max(s.moves-moves, 0), func(w *waiter) {
		switch next, parked := s.keyOf(w, w.id), w.parked && s.mustPark(w); {
		case s.hasMoved(w):
			s.spend(movesToEnd * s.movesOf(w))
			s.endWait(w, history.EndMoved)
		case next != w.key || parked != w.parked:
			s.spend(movesToServe + s.movesOf(w))
			s.leaveQueues(w)
			w.key, w.parked = next, parked
			s.enterQueues(w)
		}
	})
	s.reordered = s.reordered || done
	s.settle()
}

// searchReordered looks for deadlocks caused by reordering the queues. It only checks waiters that
// hold a lock or belong to a nested session, because every deadlock involves at least one of these.
func (s *Service) searchReordered() {
	if !s.reordered {
		return
	}
	s.reordered = false
	for _, w := range s.waiting() {
		if s.waitsStill(w) && (len(w.session.outers) > 0 || slices.ContainsFunc(w.session.grants, w.mine)) &&
			detects(s.rulesOf(w.requested[0].Path).scheme) {
			s.breakDeadlock(w)
		}
	}
}

// key determines a request's position in all of its queues. Conversions sort first. FIFO requests are
// ranked by log time, so they sort after priority and random requests.
type key struct {
	class int
	rank  int64
	id    uint64
}

// Request classes, in the order in which they are sorted in a queue.
const (
	classConversion = iota
	classNested
	classOrdinary
)

func (k key) compare(l key) int {
	return cmp.Or(cmp.Compare(k.class, l.class), cmp.Compare(k.rank, l.rank), cmp.Compare(k.id, l.id))
}

// keyOf returns the queue key for w, given its actual or prospective waiter ID.
func (s *Service) keyOf(w *waiter, id uint64) key {
	r := s.rulesOf(w.requested[0].Path)
	if w.converts != nil {
		return key{classConversion, int64(w.index), id}
	}
	for _, want := range w.requested {
		if s.rulesOf(want.Path).path != r.path {
			r.policy = history.FIFO // fall back to FIFO if the locks have different rules
		}
	}
	k := key{class: classOrdinary, id: id}
	if s.holdsUpDrain(w.session, w.owner) && s.affectedByDrain(w) {
		k.class = classNested
	}
	switch r.policy {
	case history.FIFO:
		k.rank = int64(w.sinceTime)
	case history.Priority:
		k.rank = maxPriority - int64(w.priority)
	case history.Hybrid:
		k.rank = int64(w.sinceTime) - int64(w.priority)*int64(r.step)
	case history.Deadline:
		k.rank = math.MaxInt64
		if w.deadline != 0 { // timeouts shorter than the step are ranked as if they were one step long
			k.rank = int64(max(w.deadline-r.step, w.sinceTime))
		}
	case history.Random:
		k.rank = int64(splitMix(r.seed^id) >> 34)
	}
	return k
}

// splitMix is one step of SplitMix64. Its output is part of the documented behavior.
func splitMix(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ (x >> 30)) * 0xbf58476d1ce4e5b9
	x = (x ^ (x >> 27)) * 0x94d049bb133111eb
	return x ^ (x >> 31)
}
