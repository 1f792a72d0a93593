package search

import (
	"math"
	"slices"
	"sync"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
)

// SearchLocks returns a page of matching locks at or below prefix. The page starts after the given path, but
// TotalMatches includes all matches.
func (s *Searcher) SearchLocks(prefix, after string, m *lockstepv1.LockSearch, limit int) ResultPage[engine.LockRef] {
	best := topMatches[engine.LockRef]{page: pageRange{int(m.GetSkip()), limit}}
	inPath, involved := newSubstringPattern(m.GetPath()), s.newSessionPredicate(m)
	total, from := 0, ""
	if m.GetOmitTotal() {
		from = after
	}
	canStopEarly := m.GetOmitTotal() && m.GetOrder() == lockstepv1.LockSearch_ORDER_UNSPECIFIED
	for path, l := range s.View.LockRefs(prefix, from) {
		if canStopEarly && best.hasMore() {
			break
		}
		s.OnRecordScanned()
		if !inPath.matchesLockName(path) || !l.InUse() || involved != nil && !l.InvolvesSession(involved) {
			continue
		}
		if !m.GetOmitTotal() {
			total++
		}
		if path > after {
			best.addCandidate(l, s.lockSortKey(path, l, m.GetOrder()))
		}
	}
	return best.resultPage(total)
}

// newSessionPredicate returns a predicate that at least one holder or waiter must satisfy, or nil if the search
// does not filter by client.
func (s *Searcher) newSessionPredicate(m *lockstepv1.LockSearch) func(engine.SessionID) bool {
	f := clientFilter{newSubstringPattern(m.GetClient()), newSubstringPattern(m.GetHost()), s.LeaderInfo}
	only := engine.SessionID(m.GetSession())
	if only == 0 && f.clientPattern.isEmpty() && f.hostPattern.isEmpty() {
		return nil
	}
	matches := s.newClientMatcher(&f)
	var last engine.SessionID // neighboring locks often have the same holder
	var matched bool
	return func(id engine.SessionID) bool {
		s.OnRecordScanned()
		if id != last {
			last, matched = id, (only == 0 || id == only) && matches(id)
		}
		return matched
	}
}

// newClientMatcher returns a function that reports whether a session matches f. It starts with point lookups,
// and switches to a single full scan if it is called often enough.
func (s *Searcher) newClientMatcher(f *clientFilter) func(engine.SessionID) bool {
	clients, n := s.View.Clients()
	lookups := n / lookupToScanCostRatio
	var matching []engine.SessionID
	var scanOnce sync.Once
	scanClients := func() {
		for id, c := range clients {
			s.OnRecordScanned()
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

func (s *Searcher) lockSortKey(path string, l engine.LockRef, order lockstepv1.LockSearch_Order) sortKey {
	switch order {
	case lockstepv1.LockSearch_ORDER_WAITERS:
		return sortKey{-int64(l.WaiterCount()), -int64(s.AttemptsByPath[path].Rejected), heldSinceSortValue(l)}
	case lockstepv1.LockSearch_ORDER_AGE:
		return sortKey{heldSinceSortValue(l)}
	case lockstepv1.LockSearch_ORDER_WAIT:
		return sortKey{s.oldestWaitStart(path, l), heldSinceSortValue(l)}
	case lockstepv1.LockSearch_ORDER_UNSPECIFIED:
	}
	return sortKey{}
}

func heldSinceSortValue(l engine.LockRef) int64 {
	if since, held := l.HeldSince(); held {
		return int64(since)
	}
	return math.MaxInt64
}

func (s *Searcher) oldestWaitStart(path string, l engine.LockRef) int64 {
	since := engine.LogTime(math.MaxInt64)
	if session, queued := l.OldestWaiter(); session != 0 {
		since = queued
	}
	if rejected := s.AttemptsByPath[path].RejectionStreakStart; rejected != 0 {
		since = min(since, rejected)
	}
	return int64(since)
}
