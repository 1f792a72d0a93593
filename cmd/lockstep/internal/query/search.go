package query

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"lockstep/client"
	"lockstep/client/inspect"
	"lockstep/internal/render"
)

// largestPage is the most items that a node sends in one answer.
const largestPage = 10_000

// Locks returns the first s.Limit locks that a search finds, or all of them if that is 0. A node sorts them if they fit into one
// answer. Otherwise Locks reads all by path and sorts them itself: only in that order does no lock move between pages.
func Locks(ctx context.Context, c *client.Cluster, s inspect.LockSearch, options []client.ReadOption) (render.Locks, error) {
	if s.Limit > 0 && s.Limit <= largestPage {
		found, err := inspect.New(c).SearchLocks(ctx, s, options...)
		if err != nil {
			return render.Locks{}, err
		}
		if len(found.Locks) == s.Limit || !found.Read.More {
			return render.Locks{Locks: found.Locks, Total: found.Total, Sessions: found.Sessions, Read: found.Read}, nil
		}
	}
	l, err := allLocks(ctx, c, s, options)
	if err != nil {
		return l, err
	}
	l.Total = uint64(len(l.Locks))
	sortLocks(l.Locks, s.Order)
	l.Locks, l.Read.More = first(l.Locks, s.Limit)
	l.Sessions, err = inspect.New(c).FindSessions(ctx, render.Involved(l.Locks, nil), options...)
	return l, err
}

// allLocks returns all matches by path, with all their holders.
func allLocks(ctx context.Context, c *client.Cluster, s inspect.LockSearch, options []client.ReadOption) (l render.Locks, err error) {
	if s == (inspect.LockSearch{Prefix: s.Prefix, Limit: s.Limit}) { // a plain listing costs the node less
		l.Locks, err = Collect(c.ListLocks(ctx, s.Prefix, options...), &l.Read)
		return l, err
	}
	s.Order, s.Limit = inspect.LocksByPath, largestPage
	for more := true; more; more = l.Read.More {
		found, err := inspect.New(c).SearchLocks(ctx, s, options...)
		if err != nil {
			return l, err
		}
		l.Read = found.Read
		for _, lock := range found.Locks {
			if lock.MoreHolders > 0 {
				whole, _, err := Lock(ctx, c, lock.Path, options...)
				if err != nil {
					return l, err
				}
				lock.Holders, lock.MoreHolders = whole.Holders, 0
			}
			l.Locks, s.After = append(l.Locks, lock), lock.Path
		}
	}
	return l, nil
}

// sortLocks brings locks from the order of their paths into that by waiters or by age.
func sortLocks(locks []client.LockInfo, order inspect.LockOrder) {
	if order == inspect.LocksByPath {
		return
	}
	heldSince := func(l *client.LockInfo) client.LogTime {
		if len(l.Holders) == 0 {
			return math.MaxInt64
		}
		return l.Holders[0].SinceTime
	}
	slices.SortFunc(locks, func(a, b client.LockInfo) int {
		demand := 0
		if order == inspect.LocksByWaiters {
			demand = cmp.Or(cmp.Compare(b.Waiters, a.Waiters), cmp.Compare(b.Attempts.Refused, a.Attempts.Refused))
		}
		return cmp.Or(demand, cmp.Compare(heldSince(&a), heldSince(&b)), cmp.Compare(a.Path, b.Path))
	})
}

// first returns at most limit items, or all if limit is 0, and whether there are more.
func first[T any](items []T, limit int) (kept []T, more bool) {
	if limit == 0 || len(items) <= limit {
		return items, false
	}
	return items[:limit], true
}

// Sessions is like Locks. Unless prefix is "/", it returns only sessions that hold or wait for a lock at or below it.
func Sessions(
	ctx context.Context, c *client.Cluster, prefix string, s inspect.SessionSearch, options []client.ReadOption,
) (render.Sessions, error) {
	if prefix == "/" && s.Limit > 0 && s.Limit <= largestPage {
		found, err := inspect.New(c).SearchSessions(ctx, s, options...)
		if err != nil {
			return render.Sessions{}, err
		}
		if len(found.Sessions) == s.Limit || !found.Read.More {
			return render.Sessions{Sessions: found.Sessions, Total: found.Total, Read: found.Read}, nil
		}
	}
	l, err := allSessions(ctx, c, prefix, s, options)
	l.Total = uint64(len(l.Sessions))
	slices.SortFunc(l.Sessions, func(a, b client.SessionInfo) int {
		return cmp.Or(compareSessions(&a, &b, s.Order), cmp.Compare(a.Session, b.Session))
	})
	l.Sessions, l.Read.More = first(l.Sessions, s.Limit)
	return l, err
}

// allSessions returns all matches by number.
func allSessions(
	ctx context.Context, c *client.Cluster, prefix string, s inspect.SessionSearch, options []client.ReadOption,
) (l render.Sessions, err error) {
	filtered := s != inspect.SessionSearch{Order: s.Order, Limit: s.Limit}
	switch {
	case prefix == "/" && filtered:
		return matchingSessions(ctx, c, s, options)
	case prefix == "/":
		l.Sessions, err = Collect(c.ListSessions(ctx, options...), &l.Read)
		return l, err
	}
	locks, err := Collect(c.ListLocks(ctx, prefix, options...), &l.Read)
	if err != nil {
		return l, err
	}
	waiters, err := c.ListWaiters(ctx, prefix, options...).Collect()
	if err != nil {
		return l, err
	}
	involved := render.Involved(locks, waiters)
	if !filtered {
		l.Sessions, err = inspect.New(c).FindSessions(ctx, involved, options...)
		return l, err
	}
	slices.Sort(involved)
	l, err = matchingSessions(ctx, c, s, options)
	l.Sessions = slices.DeleteFunc(l.Sessions, func(info client.SessionInfo) bool {
		_, found := slices.BinarySearch(involved, info.Session)
		return !found
	})
	return l, err
}

func matchingSessions(ctx context.Context, c *client.Cluster, s inspect.SessionSearch, options []client.ReadOption) (render.Sessions, error) {
	var l render.Sessions
	s.Order, s.Limit = inspect.SessionsByNumber, largestPage
	for {
		found, err := inspect.New(c).SearchSessions(ctx, s, options...)
		if err != nil {
			return l, err
		}
		l.Sessions, l.Read = append(l.Sessions, found.Sessions...), found.Read
		if !l.Read.More {
			return l, nil
		}
		s.After = l.Sessions[len(l.Sessions)-1].Session
	}
}

func compareSessions(a, b *client.SessionInfo, order inspect.SessionOrder) int {
	switch {
	case order == inspect.SessionsByNumber:
		return 0
	case order == inspect.SessionsByGrants:
		return cmp.Or(cmp.Compare(b.Grants, a.Grants), cmp.Compare(b.Waiters, a.Waiters))
	case order == inspect.SessionsByRequests:
		return cmp.Compare(b.Requests, a.Requests)
	case a.Ending == b.Ending:
		return cmp.Compare(remaining(a), remaining(b))
	case a.Ending:
		return -1
	default:
		return 1
	}
}

// remaining returns the time until a session or lease ends, unless its client acts.
func remaining(s *client.SessionInfo) time.Duration {
	switch {
	case s.State == client.StateExpired:
		return 0
	case s.Lease:
		return cmp.Or(s.Remaining, math.MaxInt64)
	default:
		return s.TTL - max(s.Silence, s.Heard)
	}
}
