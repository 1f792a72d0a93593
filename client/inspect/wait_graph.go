package inspect

import (
	"context"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client"
	"lockstep/internal/clientapi"
)

// WaitGraph shows which requests are blocked by which holders. It has one tree for each deadlock and one for
// each contended lock whose holder is not itself waiting. Every waiting request appears in exactly one tree.
type WaitGraph struct {
	// Roots holds the root of each tree. Deadlocks come first, followed by trees marked Stuck, unmarked
	// trees, and trees marked LongWaitExpected. Each group is sorted by total wait time.
	Roots []BlockingLock `json:"roots"`
	// TotalRoots and TotalWaiters include entries that were omitted from Roots.
	TotalRoots   uint32 `json:"total_roots"`
	TotalWaiters uint32 `json:"total_waiters"`
	// Sessions describes the sessions that appear in the trees.
	Sessions []SessionInfo   `json:"sessions"`
	ReadInfo client.ReadInfo `json:"read_info"`
}

// BlockingLock is a lock and the requests that it is blocking.
type BlockingLock struct {
	// Path is empty if the caller is not allowed to read the lock.
	Path string `json:"path"`
	// Holders lists the first few blocking grants. OmittedHolders is the number omitted.
	Holders        []client.GrantInfo `json:"holders,omitempty"`
	OmittedHolders uint32             `json:"omitted_holders,omitempty"`
	// LockDelay is the blocking lock delay, if any.
	LockDelay *client.LockDelayInfo `json:"lock_delay,omitempty"`
	// Requests lists the first few blocked requests, starting with those that block the most others.
	// OmittedRequests is the number omitted.
	Requests        []BlockedRequest `json:"requests,omitempty"`
	OmittedRequests uint32           `json:"omitted_requests,omitempty"`
	// Waiters is the number of requests in the whole subtree. WaitingSince is when the oldest was queued.
	Waiters      uint32         `json:"waiters"`
	WaitingSince client.LogTime `json:"waiting_since_ns,omitempty"`
	// Attempts counts requests from polling callers, which are not included in Waiters.
	Attempts client.Attempts `json:"attempts,omitzero"`
	// InDeadlock is set if the lock is part of a wait cycle. AlreadyListed is set on the entry that closes the
	// cycle by referring back to the root lock.
	InDeadlock    bool `json:"in_deadlock,omitempty"`
	AlreadyListed bool `json:"already_listed,omitempty"`
	// Cluster is the cluster that reported the lock. See client.LockInfo.
	Cluster string `json:"cluster,omitempty"`
	// Stuck is set if this lock, or one below it in the tree, has been held for more than 10 minutes
	// and is not covered by the server's alerts.ignore option. Stuck trees are listed right after deadlocks.
	Stuck bool `json:"stuck,omitempty"`
	// LongWaitExpected is set if this lock and all locks below it in the tree match the server's alerts.ignore
	// option. A typical example is an election with standby candidates. Such trees are listed last.
	LongWaitExpected bool `json:"long_wait_expected,omitempty"`
}

// BlockedRequest is a waiting request in a [WaitGraph].
type BlockedRequest struct {
	Waiter client.WaiterInfo `json:"waiter"`
	// BehindWaiter, if nonzero, identifies the earlier queued request that indirectly blocks this one.
	BehindWaiter client.WaiterID `json:"behind_waiter,omitempty"`
	// HeldLocks lists the first few contended locks that the waiter holds. OmittedLocks is the number omitted.
	HeldLocks    []BlockingLock `json:"held_locks,omitempty"`
	OmittedLocks uint32         `json:"omitted_locks,omitempty"`
}

// WaitGraph returns up to limit trees that involve a lock at or below prefix. If limit is 0, it
// defaults to 50. The maximum is 500. It returns the same errors as [client.Client.ListLocks].
func (c *Client) WaitGraph(ctx context.Context, prefix string, limit int, opts ...client.ReadOption) (*WaitGraph, error) {
	const op = "get wait graph"
	if err := c.checkSearchArgs(op, 0 /* skip */, limit); err != nil {
		return nil, err
	}
	build := func(p clientapi.ReadParams) *lockstepv1.ClientFrame {
		m := &lockstepv1.GetWaitGraph{Prefix: prefix, Consistency: p.Consistency, Limit: uint32(limit)}
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_GetWaitGraph{GetWaitGraph: m}}
	}
	fetch := func(ctx context.Context, from *client.Cluster, _ bool) (*lockstepv1.WaitGraph, error) {
		f, err := clientapi.Of(from).ReadWithoutReroute(ctx, op, prefix, opts, build)
		return expectResponse(op, f.GetWaitGraph(), err)
	}
	responses, read, err := readAcrossClusters(ctx, c.target, op, prefix, opts, fetch)
	if err != nil {
		return nil, err
	}
	return mergeWaitGraphs(responses, read, limit), nil
}
