package search

import (
	"iter"
	"math"
	"sync"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
)

const nearExpiryThreshold = time.Minute

// noExpiry is the remaining time of a lease that is queued or has no TTL.
const noExpiry time.Duration = math.MaxInt64

// SearchSessions returns a page of the candidates that match the request. The candidates must be in ID order.
// The page starts after the ID in AfterSession, but TotalMatches includes all matches.
func (s *Searcher) SearchSessions(
	candidates iter.Seq[engine.SessionInfo], request *lockstepv1.ListSessions, limit int,
) ResultPage[engine.SessionID] {
	m := request.GetSearch()
	best := topMatches[engine.SessionID]{page: pageRange{int(m.GetSkip()), limit}}
	f := clientFilter{newSubstringPattern(m.GetClient()), newSubstringPattern(m.GetHost()), s.LeaderInfo}
	total, expiries := 0, s.newLeaseExpiryLookup(m.GetNearExpiry())
	canStopEarly := m.GetOmitTotal() && m.GetOrder() == lockstepv1.SessionSearch_ORDER_UNSPECIFIED
	for info := range candidates {
		if canStopEarly && best.hasMore() {
			break
		}
		s.OnRecordScanned()
		c := engine.Client{Principal: info.Principal, Label: info.Label, Host: info.Host, IsLease: info.IsLease}
		if info.IsLease && request.GetWithoutLeases() || !f.matches(info.ID, &c) ||
			m.GetNearExpiry() && !isNearExpiry(&info, s.timeUntilExpiry(&info, expiries)) {
			continue
		}
		if !m.GetOmitTotal() {
			total++
		}
		if uint64(info.ID) > request.GetAfterSession() {
			best.addCandidate(info.ID, s.sessionSortKey(&info, m.GetOrder(), expiries))
		}
	}
	return best.resultPage(total)
}

func (s *Searcher) sessionSortKey(info *engine.SessionInfo, order lockstepv1.SessionSearch_Order, expiries leaseExpiryLookup) sortKey {
	switch order {
	case lockstepv1.SessionSearch_ORDER_REMAINING:
		remaining := s.timeUntilExpiry(info, expiries)
		if isNearExpiry(info, remaining) {
			return sortKey{0, int64(remaining)}
		}
		return sortKey{1, int64(remaining)}
	case lockstepv1.SessionSearch_ORDER_GRANTS:
		return sortKey{-int64(info.Grants), -int64(info.Waiters)}
	case lockstepv1.SessionSearch_ORDER_REQUESTS:
		_, rate := s.LeaderInfo.ConnectionInfo(info.ID, info.Principal)
		return sortKey{-int64(rate * 1e6)}
	case lockstepv1.SessionSearch_ORDER_UNSPECIFIED:
	}
	return sortKey{}
}

// IsNearExpiry reports whether a session or lease is about to expire.
func (s *Searcher) IsNearExpiry(info *engine.SessionInfo) bool {
	return isNearExpiry(info, s.timeUntilExpiry(info, s.View.LeaseExpiry))
}

func isNearExpiry(info *engine.SessionInfo, remaining time.Duration) bool {
	if info.IsLease {
		return remaining <= min(info.TTL/4, nearExpiryThreshold)
	}
	return info.State != engine.SessionAlive
}

// timeUntilExpiry returns the time until a session or lease expires if it is not renewed.
func (s *Searcher) timeUntilExpiry(info *engine.SessionInfo, expiries leaseExpiryLookup) time.Duration {
	switch {
	case info.State == engine.SessionExpired:
		return 0
	case !info.IsLease:
		return max(info.TTL-max(info.Unresponsive, s.LeaderInfo.SinceLastHeartbeat(info.ID)), 0)
	}
	if end := expiries(info.ID); end != 0 {
		return max(end.Sub(s.ReadTime), 0)
	}
	return noExpiry
}

// leaseExpiryLookup returns a lease's expiry time, or 0.
type leaseExpiryLookup func(engine.SessionID) engine.LogTime

// newLeaseExpiryLookup returns a function that looks up lease expiry times. The function switches
// to a single full scan if it is called often enough. If onlySoon is set, it may return 0 for
// leases that are not expiring soon.
func (s *Searcher) newLeaseExpiryLookup(onlySoon bool) leaseExpiryLookup {
	grants, n := s.View.GrantExpiries()
	lookups := n / lookupToScanCostRatio
	expiries := map[engine.SessionID]engine.LogTime{}
	var scanOnce sync.Once
	scanGrants := func() {
		for id, end := range grants {
			s.OnRecordScanned()
			if end != 0 && (!onlySoon || end.Sub(s.ReadTime) <= nearExpiryThreshold) {
				expiries[id] = end
			}
		}
	}
	return func(id engine.SessionID) engine.LogTime {
		if lookups > 0 {
			lookups--
			return s.View.LeaseExpiry(id)
		}
		scanOnce.Do(scanGrants)
		return expiries[id]
	}
}
