package admin

import (
	"context"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client"
	"lockstep/client/internal/backend"
)

// Deadlock describes a deadlock that was broken by rejecting the first of its links.
type Deadlock struct {
	Position client.Position `json:"position"`
	Time     client.LogTime  `json:"time_ns"`
	Links    []DeadlockLink  `json:"links"`
	// Length is the number of owners in the cycle. Links may have fewer.
	Length uint32 `json:"length"`
}

// DeadlockLink is an owner that waited for the next one in the cycle. The last one waited for the
// first.
type DeadlockLink struct {
	Session client.SessionID `json:"session"`
	Owner   client.OwnerID   `json:"owner"`
	Path    string           `json:"path"`
	Mode    client.Mode      `json:"mode"`
	// Token is the token of the next owner's grant that was in the way. It is 0 if the next owner
	// was ahead in the queue.
	Token client.Token `json:"token,omitempty"`
	// Label is the label of the session, which may be gone by now.
	Label string `json:"label,omitempty"`
}

// ListDeadlocks lists the most recently broken deadlocks, oldest first. It returns the same errors as [client.Client.ListLocks].
func (a *Client) ListDeadlocks(ctx context.Context, opts ...client.ReadOption) ([]Deadlock, client.ReadInfo, error) {
	const op = "list deadlocks"
	f, err := a.backend.Read(ctx, op, "", opts, func(p backend.ReadParams) *lockstepv1.ClientFrame {
		m := &lockstepv1.ListDeadlocks{Consistency: p.Consistency}
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListDeadlocks{ListDeadlocks: m}}
	})
	list, err := expect(op, f.GetDeadlockList(), err)
	var all []Deadlock
	for _, d := range list.GetDeadlocks() {
		all = append(all, deadlock(d))
	}
	return all, a.backend.ReadInfo(list.GetInfo()), err
}
