package selection

import (
	"iter"
	"math"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
)

// endingWithin is the longest time that can remain of a lease that is about to end.
const endingWithin = time.Minute

// forever is what remains of a lease that waits or has no end.
const forever time.Duration = math.MaxInt64

// Sessions returns a page of the candidates that match a request with a search. The page has only numbers beyond the request's
// After, but all matches count.
func (s *Searcher) Sessions(candidates iter.Seq[engine.SessionInfo], request *lockstepv1.ListSessions, limit int) Found[engine.SessionID] {
	m := request.GetSearch()
	best := ranking[engine.SessionID]{page: window{int(m.GetSkip()), limit}}
	f := clientFilter{newPattern(m.GetClient()), newPattern(m.GetHost()), s.Leader}
	total := 0
	for info := range candidates {
		s.Step()
		c := engine.Client{Principal: info.Principal, Label: info.Label, Lease: info.Lease}
		if info.Lease && request.GetWithoutLeases() || !f.isClient(&c) || !f.isHost(info.ID, &c) || m.GetEnding() && !s.Ending(&info) {
			continue
		}
		total++
		if uint64(info.ID) > request.GetAfter() {
			best.offer(info.ID, s.sessionRank(&info, m.GetOrder()))
		}
	}
	return best.found(total)
}

func (s *Searcher) sessionRank(info *engine.SessionInfo, order lockstepv1.SessionSearch_Order) rank {
	switch order {
	case lockstepv1.SessionSearch_ORDER_REMAINING:
		remaining := s.remaining(info)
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

// Ending reports whether a session or lease is about to end.
func (s *Searcher) Ending(info *engine.SessionInfo) bool { return ending(info, s.remaining(info)) }

func ending(info *engine.SessionInfo, remaining time.Duration) bool {
	if info.Lease || info.Left { // nobody is expected to send heartbeats
		return remaining <= min(info.TTL/4, endingWithin)
	}
	return info.State != engine.SessionAlive
}

// remaining returns the time until a session or lease ends, unless its client acts.
func (s *Searcher) remaining(info *engine.SessionInfo) time.Duration {
	switch {
	case info.State == engine.SessionExpired:
		return 0
	case !info.Lease:
		return max(info.TTL-max(info.Silence, s.Leader.Heard(info.ID)), 0)
	}
	if end := s.View.LeaseEnd(info.ID); end != 0 {
		return max(end.Sub(s.Now), 0)
	}
	return forever
}
