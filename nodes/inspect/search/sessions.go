package search

import (
	"iter"
	"math"
	"sync"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
)

// endingWithin is the maximum time that a lease can have left and still be reported as expiring soon.
const endingWithin = time.Minute

// forever is the remaining time of a lease that is queued or has no TTL.
const forever time.Duration = math.MaxInt64

// Sessions returns a page of the candidates that match the request. The page starts after the ID in
// After, but Total includes all matches.
func (s *Searcher) Sessions(candidates iter.Seq[engine.SessionInfo], request *lockstepv1.ListSessions, limit int) Found[engine.SessionID] {
	m := request.GetSearch()
	best := ranking[engine.SessionID]{page: window{int(m.GetSkip()), limit}}
	f := clientFilter{newPattern(m.GetClient()), newPattern(m.GetHost()), s.Leader}
	total, ends := 0, s.leaseEnds(m.GetNearExpiry())
	for info := range candidates {
		s.Step()
		c := engine.Client{Principal: info.Principal, Label: info.Label, Host: info.Host, IsLease: info.IsLease}
		if info.IsLease && request.GetWithoutLeases() || !f.matches(info.ID, &c) ||
			m.GetNearExpiry() && !ending(&info, s.remaining(&info, ends)) {
			continue
		}
		total++
		if uint64(info.ID) > request.GetAfterSession() {
			best.offer(info.ID, s.sessionRank(&info, m.GetOrder(), ends))
		}
	}
	return best.found(total)
}

func (s *Searcher) sessionRank(info *engine.SessionInfo, order lockstepv1.SessionSearch_Order, ends leaseEnds) rank {
	switch order {
	case lockstepv1.SessionSearch_ORDER_REMAINING:
		remaining := s.remaining(info, ends)
		if ending(info, remaining) {
			return rank{0, int64(remaining)}
		}
		return rank{1, int64(remaining)}
	case lockstepv1.SessionSearch_ORDER_GRANTS:
		return rank{-int64(info.Grants), -int64(info.Waiters)}
	case lockstepv1.SessionSearch_ORDER_REQUESTS:
		_, rate := s.Leader.Connection(info.ID, info.Principal)
		return rank{-int64(rate * 1e6)}
	case lockstepv1.SessionSearch_ORDER_UNSPECIFIED:
	}
	return rank{}
}

// Ending reports whether a session or lease is about to expire.
func (s *Searcher) Ending(info *engine.SessionInfo) bool {
	return ending(info, s.remaining(info, s.View.LeaseExpiry))
}

func ending(info *engine.SessionInfo, remaining time.Duration) bool {
	if info.IsLease {
		return remaining <= min(info.TTL/4, endingWithin)
	}
	return info.State != engine.SessionAlive
}

// remaining returns the time until a session or lease expires if it is not renewed.
func (s *Searcher) remaining(info *engine.SessionInfo, ends leaseEnds) time.Duration {
	switch {
	case info.State == engine.SessionExpired:
		return 0
	case !info.IsLease:
		return max(info.TTL-max(info.Unresponsive, s.Leader.Heard(info.ID)), 0)
	}
	if end := ends(info.ID); end != 0 {
		return max(end.Sub(s.Now), 0)
	}
	return forever
}

// leaseEnds returns a lease's expiry time, or 0.
type leaseEnds func(engine.SessionID) engine.LogTime

// leaseEnds returns a function that looks up lease expiry times. The function switches to a single full scan if
// it is called often enough. If onlySoon is set, it may return 0 for leases that are not expiring soon.
func (s *Searcher) leaseEnds(onlySoon bool) leaseEnds {
	grants, n := s.View.GrantExpiries()
	lookups := n / recordsPerLookup
	ends := map[engine.SessionID]engine.LogTime{}
	var scanOnce sync.Once
	scanGrants := func() {
		for id, end := range grants {
			s.Step()
			if end != 0 && (!onlySoon || end.Sub(s.Now) <= endingWithin) {
				ends[id] = end
			}
		}
	}
	return func(id engine.SessionID) engine.LogTime {
		if lookups > 0 {
			lookups--
			return s.View.LeaseExpiry(id)
		}
		scanOnce.Do(scanGrants)
		return ends[id]
	}
}
