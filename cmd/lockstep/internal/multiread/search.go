package multiread

import (
	"context"
	"fmt"
	"slices"

	"lockstep/client"
	"lockstep/client/inspect"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
)

// largestPage is the most items that a node sends in one answer.
const largestPage = 10_000

// errTooManyToSort rejects a sorted list that needs several responses. Entries could move between
// pages, so the result might skip or repeat some.
func errTooManyToSort(sorted int, total uint64, hint string) error {
	return &cli.Error{Text: fmt.Sprintf("--sort can return only the first %d of %d entries", sorted, total), Code: cli.ExitUsage, Hint: hint}
}

// Locks returns the first s.Limit locks that a search finds, or all of them if that is 0. The node
// sorts them. In any order other than by path, Locks fails unless they fit into one response.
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
	l.Locks, l.Read.More = first(l.Locks, s.Limit)
	l.Sessions, err = inspect.New(c).FindSessions(ctx, render.Involved(l.Locks, nil), options...)
	return l, err
}

// allLocks returns all matches, with all their holders.
func allLocks(ctx context.Context, c *client.Cluster, s inspect.LockSearch, options []client.ReadOption) (l render.Locks, err error) {
	if s == (inspect.LockSearch{Prefix: s.Prefix, Limit: s.Limit}) { // a plain listing costs the node less
		l.Locks, err = Collect(c.ListLocks(ctx, s.Prefix, options...), &l.Read)
		return l, err
	}
	s.Limit = largestPage
	for more := true; more; more = l.Read.More {
		found, err := inspect.New(c).SearchLocks(ctx, s, options...)
		if err != nil {
			return l, err
		}
		if found.Read.More && s.Order != inspect.LocksByPath {
			return l, errTooManyToSort(len(found.Locks), found.Total, "use a lower --limit, narrow the search, or omit --sort")
		}
		l.Read = found.Read
		for _, lock := range found.Locks {
			if lock.MoreHolders > 0 {
				whole, _, err := c.GetLock(ctx, lock.Path, options...)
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
	l.Sessions, l.Read.More = first(l.Sessions, s.Limit)
	return l, err
}

// allSessions returns all matches.
func allSessions(
	ctx context.Context, c *client.Cluster, prefix string, s inspect.SessionSearch, options []client.ReadOption,
) (l render.Sessions, err error) {
	needsSearch := s != inspect.SessionSearch{Limit: s.Limit}
	switch {
	case prefix == "/" && needsSearch:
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
	if !needsSearch {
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

func matchingSessions(
	ctx context.Context, c *client.Cluster, s inspect.SessionSearch, options []client.ReadOption,
) (render.Sessions, error) {
	var l render.Sessions
	s.Limit = largestPage
	for {
		found, err := inspect.New(c).SearchSessions(ctx, s, options...)
		if err != nil {
			return l, err
		}
		l.Sessions, l.Read = append(l.Sessions, found.Sessions...), found.Read
		if !l.Read.More {
			return l, nil
		}
		if s.Order != inspect.SessionsByNumber {
			return l, errTooManyToSort(len(l.Sessions), found.Total, "use a lower --limit without PREFIX, add --client or --host, or omit --sort")
		}
		s.After = l.Sessions[len(l.Sessions)-1].Session
	}
}
