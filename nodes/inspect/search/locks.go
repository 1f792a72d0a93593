package search

import (
	"math"
	"slices"
	"sync"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
)

// Locks returns a page of matching locks at or below prefix. The page starts after the given path, but
// Total includes all matches.
func (s *Searcher) Locks(prefix, after string, m *lockstepv1.LockSearch, limit int) Found[engine.LockRef] {
	best := ranking[engine.LockRef]{page: window{int(m.GetSkip()), limit}}
	inPath, involved := newPattern(m.GetPath()), s.involved(m)
	total := 0
	for path, l := range s.View.LockRefs(prefix) {
		s.Step()
		if !inPath.inLockName(path) || !l.InUse() || involved != nil && !l.InvolvesSession(involved) {
			continue
		}
		total++
		if path > after {
			best.offer(l, s.lockRank(path, l, m.GetOrder()))
		}
	}
	return best.found(total)
}

// involved returns a predicate that at least one holder or waiter must satisfy, or nil if the search
// does not filter by client.
func (s *Searcher) involved(m *lockstepv1.LockSearch) func(engine.SessionID) bool {
	f := clientFilter{newPattern(m.GetClient()), newPattern(m.GetHost()), s.Leader}
	only := engine.SessionID(m.GetSession())
	if only == 0 && f.client.empty() && f.host.empty() {
		return nil
	}
	matches := s.matcher(&f)
	var last engine.SessionID // neighboring locks often have the same holder
	var matched bool
	return func(id engine.SessionID) bool {
		s.Step()
		if id != last {
			last, matched = id, (only == 0 || id == only) && matches(id)
		}
		return matched
	}
}

// matcher returns a function that reports whether a session matches f. It starts with point lookups,
// and switches to a single full scan if it is called often enough.
func (s *Searcher) matcher(f *clientFilter) func(engine.SessionID) bool {
	clients, n := s.View.Clients()
	lookups := n / recordsPerLookup
	var matching []engine.SessionID
	var scanOnce sync.Once
	scanClients := func() {
		for id, c := range clients {
			s.Step()
			if f.matches(id, c) {
				matching = append(matching, id)
			}
		}
	}
	return func(id engine.SessionID) bool {
		if lookups > 0 {
			lookups--
			c := s.View.ClientOf(id)
			return c != nil && f.matches(id, c)
		}
		scanOnce.Do(scanClients)
		_, found := slices.BinarySearch(matching, id)
		return found
	}
}

func (s *Searcher) lockRank(path string, l engine.LockRef, order lockstepv1.LockSearch_Order) rank {
	switch order {
	case lockstepv1.LockSearch_ORDER_WAITERS:
		return rank{-int64(l.WaiterCount()), -int64(s.Attempts[path].Rejected), heldSince(l)}
	case lockstepv1.LockSearch_ORDER_AGE:
		return rank{heldSince(l)}
	case lockstepv1.LockSearch_ORDER_WAIT:
		return rank{s.wantedSince(path, l), heldSince(l)}
	case lockstepv1.LockSearch_ORDER_UNSPECIFIED:
	}
	return rank{}
}

func heldSince(l engine.LockRef) int64 {
	if since, held := l.HeldSince(); held {
		return int64(since)
	}
	return math.MaxInt64
}

func (s *Searcher) wantedSince(path string, l engine.LockRef) int64 {
	since := engine.LogTime(math.MaxInt64)
	if session, queued := l.OldestWaiter(); session != 0 {
		since = queued
	}
	if rejected := s.Attempts[path].RejectedSince; rejected != 0 {
		since = min(since, rejected)
	}
	return int64(since)
}
