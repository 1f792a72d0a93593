package inspect

import (
	"cmp"
	"context"
	"math"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client"
	"lockstep/internal/clientapi"
)

// LockOrder is the sort order for a lock search. Ties are broken by path.
type LockOrder uint8

const (
	// LocksByPath sorts by path, like [client.Client.ListLocks].
	LocksByPath LockOrder = iota
	// LocksByWaiters sorts locks by number of waiters, highest first. Ties go to the lock with more
	// rejected attempts, then to the lock with the oldest grant.
	LocksByWaiters
	// LocksByAge sorts the locks that have been held the longest first.
	LocksByAge
	// LocksByWait sorts the locks with the longest-waiting requests first. For polling callers, the wait
	// is measured from Attempts.RejectedSince.
	LocksByWait
)

// LockSearch selects the locks that match all of its conditions. The zero value matches every lock.
// Text conditions are case-insensitive substring matches of up to 512 bytes.
type LockSearch struct {
	// Prefix selects the locks at or below a path. Path matches any substring of the path.
	Prefix, Path string
	// Client, Host and Session match a holder or waiter by label or principal, hostname or address, and
	// session ID, respectively.
	Client, Host string
	Session      client.SessionID
	Order        LockOrder
	// Limit is the maximum number of results. The default is 1,000. Responses are capped at 10,000 locks
	// and about 1 MB.
	Limit int
	// Skip is the number of matches to skip, up to 10,000. AfterPath resumes after the given path and
	// requires [LocksByPath].
	Skip      int
	AfterPath string
	// OmitTotal makes paging with AfterPath faster, because the server does not count every match for
	// each page. FoundLocks.Total is then meaningless.
	OmitTotal bool
}

// FoundLocks is the result of [Client.SearchLocks].
type FoundLocks struct {
	Locks []client.LockInfo `json:"locks"`
	// Total is the total number of matches. ReadInfo.More is true if more follow this page.
	Total uint64 `json:"total"`
	// Sessions describes the listed holders and each lock's oldest waiter.
	Sessions []SessionInfo   `json:"sessions"`
	ReadInfo client.ReadInfo `json:"read_info"`
}

// SearchLocks filters and sorts locks on the server and returns one page of results. Unless OmitTotal
// is set, the server scans every lock under the prefix. It charges that work to the caller's principal.
// SearchLocks returns the same errors as [client.Client.ListLocks].
func (c *Client) SearchLocks(ctx context.Context, s LockSearch, opts ...client.ReadOption) (*FoundLocks, error) {
	if err := c.checkSearchArgs(opSearch, s.Skip, s.Limit, s.Path, s.Client, s.Host, s.AfterPath); err != nil {
		return nil, err
	}
	fetch := func(ctx context.Context, from *client.Cluster, isOnly bool) (lockSearchResponse, error) {
		search := searchClusterForMerge
		if isOnly {
			search = searchClusterLocks
		}
		l, err := search(ctx, from, s, opts)
		return lockSearchResponse{l, isOnly}, err
	}
	responses, read, err := readAcrossClusters(ctx, c.target, opSearch, s.Prefix, opts, fetch)
	if err != nil {
		return nil, err
	}
	return mergeLockSearches(s, responses, read), nil
}

const opSearch = "search locks"

func searchClusterLocks(ctx context.Context, c *client.Cluster, s LockSearch, opts []client.ReadOption) (*lockstepv1.LockList, error) {
	m := &lockstepv1.ListLocks{Prefix: s.Prefix, Limit: uint32(s.Limit), AfterPath: s.AfterPath}
	m.Search = &lockstepv1.LockSearch{
		Path: s.Path, Client: s.Client, Host: s.Host, Session: uint64(s.Session),
		Order: lockstepv1.LockSearch_Order(s.Order), Skip: uint32(s.Skip), OmitTotal: s.OmitTotal,
	}
	f, err := clientapi.Of(c).ReadWithoutReroute(ctx, opSearch, s.Prefix, opts, func(p clientapi.ReadParams) *lockstepv1.ClientFrame {
		m.Consistency = p.Consistency
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListLocks{ListLocks: m}}
	})
	return expectResponse(opSearch, f.GetLockList(), err)
}

// SessionOrder is the sort order for a session search. Ties are broken by ID.
type SessionOrder uint8

const (
	// SessionsByID sorts by ID, like [client.Cluster.ListSessions].
	SessionsByID SessionOrder = iota
	// SessionsByRemaining lists sessions that are about to expire first, then sorts by remaining time.
	SessionsByRemaining
	// SessionsByGrants sorts sessions by number of grants and then by number of waiters, highest first.
	SessionsByGrants
	// SessionsByRequests sorts sessions by request rate, highest first.
	SessionsByRequests
)

// SessionSearch is like [LockSearch], but selects sessions and leases.
type SessionSearch struct {
	Client, Host string
	// NearExpiry selects only sessions with SessionInfo.NearExpiry set.
	NearExpiry  bool
	Order       SessionOrder
	Limit, Skip int
	// AfterSession resumes the listing after the given session ID. It can only be used with [SessionsByID].
	AfterSession client.SessionID
	OmitTotal    bool
}

// FoundSessions is the result of [Client.SearchSessions].
type FoundSessions struct {
	Sessions []SessionInfo `json:"sessions"`
	// Total is the total number of matches. ReadInfo.More is true if more follow this page.
	Total    uint64          `json:"total"`
	ReadInfo client.ReadInfo `json:"read_info"`
}

// SearchSessions is like [Client.SearchLocks], but searches sessions and leases. Use
// [ReadWithoutLeases] to exclude leases.
func (c *Client) SearchSessions(ctx context.Context, s SessionSearch, opts ...client.ReadOption) (*FoundSessions, error) {
	const op = "search sessions"
	if err := c.checkSearchArgs(op, s.Skip, s.Limit, s.Client, s.Host); err != nil {
		return nil, err
	}
	m := &lockstepv1.ListSessions{Limit: uint32(s.Limit), AfterSession: uint64(s.AfterSession)}
	m.Search = &lockstepv1.SessionSearch{
		Client: s.Client, Host: s.Host, NearExpiry: s.NearExpiry, Order: lockstepv1.SessionSearch_Order(s.Order), Skip: uint32(s.Skip),
		OmitTotal: s.OmitTotal,
	}
	api := clientapi.Of(c.target)
	f, err := api.Read(ctx, op, "", opts, func(p clientapi.ReadParams) *lockstepv1.ClientFrame {
		m.Consistency, m.WithoutLeases = p.Consistency, p.WithoutLeases
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListSessions{ListSessions: m}}
	})
	l, err := expectResponse(op, f.GetSessionList(), err)
	if err != nil {
		return nil, err
	}
	found := &FoundSessions{
		Sessions: convertAll(l.GetSessions(), sessionConverter(c.target)), Total: l.GetTotal(), ReadInfo: api.ReadInfo(l.GetReadInfo()),
	}
	found.ReadInfo.More = l.GetMore()
	return found, nil
}

func (c *Client) checkSearchArgs(op string, skip, limit int, texts ...string) (err error) {
	if min(skip, limit) < 0 || max(skip, limit) > math.MaxInt32 {
		return newInvalidError(op, "limit and skip must not be negative or too large")
	}
	for _, text := range texts {
		err = cmp.Or(err, clientapi.Of(c.target).CheckString(op, "the search text", text))
	}
	return err
}
