package client

import (
	"cmp"
	"context"
	"math"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// LockOrder is the order of the locks that a search finds. Ties are in the order of the paths.
type LockOrder uint8

const (
	// LocksByPath is the order of [Client.ListLocks].
	LocksByPath LockOrder = iota
	// LocksByWaiters starts with most waiters, then most refused attempts, then the oldest grant.
	LocksByWaiters
	// LocksByAge starts with the oldest grant.
	LocksByAge
	// LocksByWait starts with the oldest waiter. Callers that poll count from Attempts.RefusedSince.
	LocksByWait
)

// LockSearch selects the locks that meet all of its conditions. The zero value selects all. Texts have at most 512 bytes,
// match in any place, and ignore case.
type LockSearch struct {
	// Prefix selects the locks at and below a path. Path is any part of the path.
	Prefix, Path string
	// Client is a part of the label or principal of a holder or waiter, Host a part of its host name or address, and Session its number.
	Client, Host string
	Session      SessionID
	Order        LockOrder
	// Limit is the maximum number of locks; 0 means 1,000. The node sends at most 10,000, and about 1 MB.
	Limit int
	// Skip leaves out the first matches, at most 10,000. After continues behind a path, and needs [LocksByPath].
	Skip  int
	After string
}

// FoundLocks is the result of [Client.SearchLocks].
type FoundLocks struct {
	Locks []LockInfo `json:"locks"`
	// Total counts all matches. Read.More is set if some of them follow Locks.
	Total uint64 `json:"total"`
	// Sessions has the sessions of the listed holders, and of each lock's oldest waiter.
	Sessions []SessionInfo `json:"sessions"`
	Read     ReadInfo      `json:"read"`
}

// SearchLocks lets a node select, sort and count locks, and returns one page of them. The node looks at every lock below the prefix,
// and charges that work to the principal. The errors are those of [Client.ListLocks].
func (c *Client) SearchLocks(ctx context.Context, s LockSearch, opts ...ReadOption) (*FoundLocks, error) {
	options := readOptionsOf(opts)
	options.wrong = cmp.Or(options.wrong, checkSearch(s.Skip, s.Limit, s.Path, s.Client, s.Host, s.After))
	g := gathering[matches]{client: c, op: opSearch, prefix: s.Prefix, options: options}
	g.fetch = func(ctx context.Context, one *Client, alone bool) (matches, error) {
		search := one.searchAmong
		if alone {
			search = one.searchOwn
		}
		l, err := search(ctx, s, options)
		return matches{l, alone}, err
	}
	shares, err := g.gather(ctx)
	if err != nil {
		return nil, err
	}
	return mergeMatches(s, shares), nil
}

const opSearch = "search locks"

// searchOwn searches the client's own cluster.
func (c *Client) searchOwn(ctx context.Context, s LockSearch, options readOptions) (*lockstepv1.LockList, error) {
	m := &lockstepv1.ListLocks{Prefix: s.Prefix, Consistency: options.consistency(), Limit: uint32(s.Limit), After: s.After}
	m.Search = &lockstepv1.LockSearch{
		Path: s.Path, Client: s.Client, Host: s.Host, Session: uint64(s.Session),
		Order: lockstepv1.LockSearch_Order(s.Order), Skip: uint32(s.Skip),
	}
	frame := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListLocks{ListLocks: m}}
	return readOwn(ctx, c, opSearch, s.Prefix, options, frame, (*lockstepv1.NodeFrame).GetLockList)
}

// SessionOrder is the order of the sessions that a search finds. Ties are in the order of the numbers.
type SessionOrder uint8

const (
	// SessionsByNumber is the order of [Client.ListSessions].
	SessionsByNumber SessionOrder = iota
	// SessionsByRemaining starts with those that are about to end. Both groups are ordered by the time that remains.
	SessionsByRemaining
	// SessionsByGrants starts with most grants, then most waiters.
	SessionsByGrants
	// SessionsByRequests starts with most requests per second.
	SessionsByRequests
)

// SessionSearch selects sessions and leases as [LockSearch] selects locks.
type SessionSearch struct {
	Client, Host string
	// Ending selects those with SessionInfo.Ending.
	Ending      bool
	Order       SessionOrder
	Limit, Skip int
	// After continues behind a number, and needs [SessionsByNumber].
	After SessionID
}

// FoundSessions is the result of [Client.SearchSessions].
type FoundSessions struct {
	Sessions []SessionInfo `json:"sessions"`
	// Total counts all matches. Read.More is set if some of them follow Sessions.
	Total uint64   `json:"total"`
	Read  ReadInfo `json:"read"`
}

// SearchSessions is like [Client.SearchLocks] for sessions and leases. [ReadWithoutLeases] applies.
func (c *Client) SearchSessions(ctx context.Context, s SessionSearch, opts ...ReadOption) (*FoundSessions, error) {
	options := readOptionsOf(opts)
	options.wrong = cmp.Or(options.wrong, checkSearch(s.Skip, s.Limit, s.Client, s.Host))
	m := &lockstepv1.ListSessions{
		Consistency: options.consistency(), Limit: uint32(s.Limit), After: uint64(s.After), WithoutLeases: options.noLeases,
	}
	m.Search = &lockstepv1.SessionSearch{
		Client: s.Client, Host: s.Host, Ending: s.Ending, Order: lockstepv1.SessionSearch_Order(s.Order), Skip: uint32(s.Skip),
	}
	frame := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListSessions{ListSessions: m}}
	l, err := read(ctx, c, "search sessions", "", options, frame, (*lockstepv1.NodeFrame).GetSessionList)
	if err != nil {
		return nil, err
	}
	found := foundSessions(l)
	forEach(found.Sessions, c.origin().session)
	c.origin().read(&found.Read)
	found.Read.More = l.GetMore()
	return found, nil
}

// checkSearch returns why a search cannot be sent, or "".
func checkSearch(skip, limit int, texts ...string) (wrong string) {
	if min(skip, limit) < 0 || max(skip, limit) > math.MaxInt32 {
		return "the limit or the number of matches to skip is negative or too large"
	}
	for _, text := range texts {
		wrong = cmp.Or(wrong, checkString("a text to search for", text))
	}
	return wrong
}
