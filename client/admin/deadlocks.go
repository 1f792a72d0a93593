package admin

import (
	"context"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client"
	"lockstep/internal/clientapi"
)

// Deadlock describes a deadlock that the cluster broke by rejecting the first request in Links.
type Deadlock struct {
	Position client.Position `json:"position"`
	Time     client.LogTime  `json:"time_ns"`
	Links    []DeadlockLink  `json:"links"`
	// CycleLength is the number of owners in the cycle. Links may be truncated.
	CycleLength uint32 `json:"cycle_length"`
}

// DeadlockLink describes one owner in a deadlock cycle. Each owner was waiting for the next, and the
// last was waiting for the first.
type DeadlockLink struct {
	Session client.SessionID `json:"session"`
	Owner   client.OwnerID   `json:"owner"`
	Path    string           `json:"path"`
	Mode    client.Mode      `json:"mode"`
	// Token identifies the blocking grant. It is 0 if the next owner was ahead in the queue instead of
	// holding the lock.
	Token client.Token `json:"token,omitempty"`
	// Label is the session label at the time of the deadlock.
	Label string `json:"label,omitempty"`
}

// ListDeadlocks lists the most recently broken deadlocks, oldest first. It returns the same errors as [client.Client.ListLocks].
func (a *Client) ListDeadlocks(ctx context.Context, opts ...client.ReadOption) ([]Deadlock, client.ReadInfo, error) {
	const op = "list deadlocks"
	f, err := a.backend.Read(ctx, op, "", opts, func(p clientapi.ReadParams) *lockstepv1.ClientFrame {
		m := &lockstepv1.ListDeadlocks{Consistency: p.Consistency}
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListDeadlocks{ListDeadlocks: m}}
	})
	list, err := expectResponse(op, f.GetDeadlockList(), err)
	var all []Deadlock
	for _, d := range list.GetDeadlocks() {
		all = append(all, deadlock(d))
	}
	return all, a.backend.ReadInfo(list.GetReadInfo()), err
}
