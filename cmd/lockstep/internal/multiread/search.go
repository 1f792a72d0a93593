package multiread

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"lockstep/api/routes"
	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/inspect"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
)

const maxResponseItems = 10_000

// newTooManyToSortError returns the error for sorted results that do not fit in one response. They cannot
// be paginated, because entries could change position between requests and be skipped or repeated.
func newTooManyToSortError(sorted int, total uint64, hint string) error {
	return &cli.Error{
		Message: fmt.Sprintf("--sort can return only the first %d of %d entries", sorted, total), ExitCode: cli.ExitUsage, Hint: hint,
	}
}

// errMovedDuringListing aborts a listing if a range moves, since paths could otherwise be duplicated or omitted.
var errMovedDuringListing error = &cli.Error{
	Message: "the listing is incomplete, because paths moved between clusters", ExitCode: cli.ExitUnavailable, Hint: "run the command again",
}

// printPageSize is the number of items to buffer before printing them.
const printPageSize = 1000

type pager[T any] struct {
	render.PageInfo
	// limit, if nonzero, truncates the listing to a single page of this size. Remaining items are only counted.
	limit    int
	emitPage func([]T, render.PageInfo) error
	items    []T
}

func (p *pager[T]) addItem(item T, read client.ReadInfo) error {
	if p.limit == 0 && len(p.items) == printPageSize {
		p.HasMorePages = true
		if err := p.emitPage(p.items, p.PageInfo); err != nil {
			return err
		}
		p.items = p.items[:0]
	}
	if p.limit == 0 || len(p.items) < p.limit {
		p.items = append(p.items, item)
	}
	p.TotalMatches++
	p.ReadInfo = read
	return nil
}

func (p *pager[T]) emitLastPage(read client.ReadInfo) error {
	p.HasMorePages, p.ReadInfo = false, read
	p.ReadInfo.More = p.limit > 0 && p.TotalMatches > uint64(p.limit)
	return p.emitPage(p.items, p.PageInfo)
}

func (p *pager[T]) emitAll(list *client.List[T]) error {
	for item, err := range list.All() {
		if err == nil {
			err = p.addItem(item, list.ReadInfo())
		}
		if err != nil {
			return err
		}
	}
	return p.emitLastPage(list.ReadInfo())
}

// StreamLocks emits up to s.Limit matching locks, or all of them if the limit is 0. Sorting is done by the
// server. Unless the locks are sorted by path, they must fit in a single response.
//
// No request is pending while emit runs, so it may block indefinitely. It must not retain the page.
func StreamLocks(
	ctx context.Context, c *client.Cluster, s inspect.LockSearch, options []client.ReadOption, emit func(render.LocksPage) error,
) error {
	sorted := s.Order != inspect.LocksByPath
	progress := render.PageInfo{IsFiltered: s != inspect.LockSearch{Prefix: s.Prefix, Order: s.Order, Limit: s.Limit}}
	if s.Limit > 0 && s.Limit <= maxResponseItems {
		found, err := inspect.New(c).SearchLocks(ctx, s, options...)
		if err != nil {
			return err
		}
		if len(found.Locks) == s.Limit || !found.ReadInfo.More {
			progress.TotalMatches, progress.ReadInfo = found.Total, found.ReadInfo
			return emit(render.LocksPage{PageInfo: progress, Locks: found.Locks, Sessions: found.Sessions})
		}
	}
	p := &pager[client.LockInfo]{PageInfo: progress, limit: s.Limit}
	if sorted {
		p.limit = cmp.Or(s.Limit, maxResponseItems)
	}
	var before *routes.Table
	holders := holderCache{}
	p.emitPage = func(locks []client.LockInfo, progress render.PageInfo) error {
		if before != nil || progress.HasMorePages && progress.ReadInfo.Cluster != "" {
			after, _, err := admin.New(c).Routes(ctx, options...)
			if err != nil {
				return err
			}
			if change := (routes.TableChange{Before: before, After: after}); before != nil && change.AffectsPrefix(s.Prefix) {
				return errMovedDuringListing
			}
			before = after
		}
		sessions, err := holders.findSessions(ctx, c, render.CollectSessionIDs(locks, nil), options)
		if err != nil {
			return err
		}
		return emit(render.LocksPage{PageInfo: progress, Locks: locks, Sessions: sessions})
	}
	if !sorted && !p.IsFiltered { // ListLocks is cheaper for the server than a search
		return p.emitAll(c.ListLocks(ctx, s.Prefix, options...))
	}
	return searchLocks(ctx, c, s, options, p)
}

// holderCache keeps the sessions that may appear on several pages of a listing. If the principal cannot read
// every path, looking up a session costs the server time for each lock that the session holds.
type holderCache map[client.SessionID]inspect.SessionInfo

// findSessions is like inspect.Client.FindSessions, but the results are not sorted.
func (h holderCache) findSessions(
	ctx context.Context, c *client.Cluster, ids []client.SessionID, opts []client.ReadOption,
) ([]inspect.SessionInfo, error) {
	var cached []inspect.SessionInfo
	var unknown []client.SessionID
	for _, id := range slices.Compact(slices.Sorted(slices.Values(ids))) {
		if s, found := h[id]; found {
			cached = append(cached, s)
		} else {
			unknown = append(unknown, id)
		}
	}
	fetched, err := inspect.New(c).FindSessions(ctx, unknown, opts...)
	for _, s := range fetched {
		if s.Grants > 1 && !s.IsLease {
			h[s.Session] = s
		}
	}
	return append(cached, fetched...), err
}

// searchLocks pages through the search results and passes each lock to p, with its complete list of holders.
func searchLocks(ctx context.Context, c *client.Cluster, s inspect.LockSearch, opts []client.ReadOption, p *pager[client.LockInfo]) error {
	s.Limit, s.OmitTotal = maxResponseItems, s.Order == inspect.LocksByPath
	for {
		found, err := inspect.New(c).SearchLocks(ctx, s, opts...)
		if err != nil {
			return err
		}
		if found.ReadInfo.More && s.Order != inspect.LocksByPath {
			return newTooManyToSortError(len(found.Locks), found.Total, "use a lower --limit, narrow the search, or omit --sort")
		}
		if err := FetchFullHolderLists(ctx, c, found.Locks, opts...); err != nil {
			return err
		}
		for _, lock := range found.Locks {
			if err := p.addItem(lock, found.ReadInfo); err != nil {
				return err
			}
			s.AfterPath = lock.Path
		}
		if !found.ReadInfo.More {
			return p.emitLastPage(found.ReadInfo)
		}
	}
}

// FetchFullHolderLists fetches the full holder list for each lock whose holders were truncated in a search result.
func FetchFullHolderLists(ctx context.Context, c *client.Cluster, locks []client.LockInfo, options ...client.ReadOption) error {
	for i := range locks {
		if lock := &locks[i]; lock.OmittedHolders > 0 {
			whole, _, err := c.GetLock(ctx, lock.Path, options...)
			if err != nil {
				return err
			}
			lock.Holders, lock.OmittedHolders = whole.Holders, 0
		}
	}
	return nil
}

// StreamSessions is like StreamLocks, but lists sessions. If prefix is not "/", it includes only
// sessions that hold or are waiting for a lock under prefix.
func StreamSessions(
	ctx context.Context, c *client.Cluster, prefix string, s inspect.SessionSearch, options []client.ReadOption,
	emit func(render.SessionsPage) error,
) error {
	p := &pager[inspect.SessionInfo]{limit: s.Limit, emitPage: func(sessions []inspect.SessionInfo, progress render.PageInfo) error {
		return emit(render.SessionsPage{PageInfo: progress, Sessions: sessions})
	}}
	p.IsFiltered = s != inspect.SessionSearch{Order: s.Order, Limit: s.Limit}
	if prefix == "/" && s.Limit > 0 && s.Limit <= maxResponseItems {
		found, err := inspect.New(c).SearchSessions(ctx, s, options...)
		if err != nil {
			return err
		}
		if len(found.Sessions) == s.Limit || !found.ReadInfo.More {
			return p.emitPage(found.Sessions, render.PageInfo{TotalMatches: found.Total, IsFiltered: p.IsFiltered, ReadInfo: found.ReadInfo})
		}
	}
	switch {
	case p.IsFiltered || s.Order != inspect.SessionsByID:
		return searchSessions(ctx, c, prefix, s, options, p)
	case prefix == "/":
		return p.emitAll(inspect.New(c).ListSessions(ctx, options...))
	}
	involved, read, err := sessionIDsUnderPrefix(ctx, c, prefix, options)
	if err != nil {
		return err
	}
	for ids := range slices.Chunk(involved, printPageSize) {
		sessions, err := inspect.New(c).FindSessions(ctx, ids, options...)
		if err != nil {
			return err
		}
		for _, session := range sessions {
			if err := p.addItem(session, read); err != nil {
				return err
			}
		}
	}
	return p.emitLastPage(read)
}

// sessionIDsUnderPrefix returns the sorted IDs of the holders and waiters at and below prefix.
func sessionIDsUnderPrefix(
	ctx context.Context, c *client.Cluster, prefix string, options []client.ReadOption,
) (ids []client.SessionID, read client.ReadInfo, err error) {
	locks := c.ListLocks(ctx, prefix, options...)
	for lock, err := range locks.All() {
		if err != nil {
			return nil, read, err
		}
		for _, h := range lock.Holders {
			ids = append(ids, h.Session)
		}
	}
	waiters, err := c.ListWaiters(ctx, prefix, options...).Collect()
	ids = append(ids, render.CollectSessionIDs(nil, waiters)...)
	slices.Sort(ids)
	return slices.Compact(ids), locks.ReadInfo(), err
}

func searchSessions(
	ctx context.Context, c *client.Cluster, prefix string, s inspect.SessionSearch, options []client.ReadOption, p *pager[inspect.SessionInfo],
) (err error) {
	var involved []client.SessionID
	if prefix != "/" {
		involved, _, err = sessionIDsUnderPrefix(ctx, c, prefix, options)
		if err != nil {
			return err
		}
	}
	s.Limit, s.OmitTotal = maxResponseItems, s.Order == inspect.SessionsByID
	for {
		found, err := inspect.New(c).SearchSessions(ctx, s, options...)
		if err != nil {
			return err
		}
		if found.ReadInfo.More && s.Order != inspect.SessionsByID {
			return newTooManyToSortError(len(found.Sessions), found.Total,
				"use a lower --limit without PREFIX, add --client or --host, or omit --sort")
		}
		for _, session := range found.Sessions {
			if _, below := slices.BinarySearch(involved, session.Session); below || prefix == "/" {
				if err := p.addItem(session, found.ReadInfo); err != nil {
					return err
				}
			}
			s.AfterSession = session.Session
		}
		if !found.ReadInfo.More {
			return p.emitLastPage(found.ReadInfo)
		}
	}
}
