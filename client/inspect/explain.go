package inspect

import (
	"context"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/internal/clientapi"
)

// MaxExplainedWaiters is the maximum number of waiters that Explain returns.
const MaxExplainedWaiters = 100

// Explanation describes why requests for a lock are waiting.
type Explanation struct {
	// Lock is the lock's current state, which is LockFree if it is not in use.
	Lock  client.LockInfo `json:"lock"`
	Rules admin.Rules     `json:"rules"`
	// Waiters lists the first waiters in the order in which they will be served.
	Waiters []ExplainedWaiter `json:"waiters"`
	// Sessions lists the sessions that the explanation mentions.
	Sessions []SessionInfo `json:"sessions"`
	// Description is nil unless the explanation comes from Describe.
	Description *Description `json:"-"`
	// ReadInfo describes the source and freshness of the explanation.
	ReadInfo client.ReadInfo `json:"-"`
}

// ExplainedWaiter is a waiting request and its blockers.
type ExplainedWaiter struct {
	client.WaiterInfo
	// Blockers lists the grants, lock delays and earlier requests that are blocking this request.
	Blockers []Blocker `json:"blockers"`
	// HasMoreBlockers is set if there are more blockers than listed.
	HasMoreBlockers bool `json:"has_more_blockers,omitempty"`
	// HasHiddenBlockers is set if there are blockers that the caller is not allowed to see.
	HasHiddenBlockers bool `json:"has_hidden_blockers,omitempty"`
	// LockIsMoving is set if the request is waiting for one of its locks to move to another cluster.
	LockIsMoving bool `json:"lock_is_moving,omitempty"`
}

// Blocker describes one reason that a request is waiting. Exactly one of Holder, LockDelay and WaiterAhead is set.
type Blocker struct {
	Path string `json:"path"`
	// Mode is the mode that the request needs on Path. It is 0 if Path is a descendant of a requested lock.
	Mode   client.Mode       `json:"mode,omitempty"`
	Holder *client.GrantInfo `json:"holder,omitempty"`
	// WaitsFor is the path that the holder is itself waiting for, if any.
	WaitsFor string `json:"waits_for,omitempty"`
	// NestedSessionWaits is true if the holder is waiting in a nested session.
	NestedSessionWaits bool                  `json:"nested_session_waits,omitempty"`
	LockDelay          *client.LockDelayInfo `json:"lock_delay,omitempty"`
	// WaiterAhead is the first request ahead of this one in the queue.
	WaiterAhead *client.WaiterInfo `json:"waiter_ahead,omitempty"`
}

// Explain reports why requests for the lock at path are waiting. It returns the first limit waiters, where limit
// is between 1 and [MaxExplainedWaiters]. It returns the same errors as [client.Client.ListLocks].
func (c *Client) Explain(ctx context.Context, path string, limit int, opts ...client.ReadOption) (*Explanation, error) {
	return c.explain(ctx, &lockstepv1.Explain{Path: path}, limit, opts)
}

// Describe is like Explain, and also returns a Description.
func (c *Client) Describe(ctx context.Context, path string, limit int, opts ...client.ReadOption) (*Explanation, error) {
	return c.explain(ctx, &lockstepv1.Explain{Path: path, Describe: true}, limit, opts)
}

func (c *Client) explain(ctx context.Context, m *lockstepv1.Explain, limit int, opts []client.ReadOption) (*Explanation, error) {
	const op = "explain"
	if limit < 1 || limit > MaxExplainedWaiters {
		return nil, newInvalidError(op, "invalid limit %d: must be between 1 and %d", limit, MaxExplainedWaiters)
	}
	f, from, err := clientapi.Of(c.target).ReadRouted(ctx, op, m.GetPath(), opts, func(p clientapi.ReadParams) *lockstepv1.ClientFrame {
		m.Consistency, m.Limit = p.Consistency, uint32(limit)
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Explain{Explain: m}}
	})
	response, err := expectResponse(op, f.GetExplanation(), err)
	if err != nil {
		return nil, err
	}
	api := clientapi.Of(from)
	x := explanation(response)
	x.Lock = api.LockInfo(response.GetLock())
	x.Sessions = convertAll(response.GetSessions(), sessionConverter(from))
	x.ReadInfo = api.ReadInfo(response.GetReadInfo())
	for i := range x.Waiters {
		api.SetWaiterOrigin(&x.Waiters[i].WaiterInfo)
	}
	return x, nil
}
