package inspect

import (
	"context"
	"slices"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client"
	"lockstep/internal/clientapi"
)

// maxSessionsPerRequest is roughly the number of sessions that fit in one response.
const maxSessionsPerRequest = 500

// FindSessions returns the sessions and leases with the given IDs, sorted by ID. It omits any that
// have ended or that the client is not allowed to see. Long lists are split across several reads.
func (c *Client) FindSessions(ctx context.Context, ids []client.SessionID, opts ...client.ReadOption) ([]SessionInfo, error) {
	const op = "find sessions"
	api := clientapi.Of(c.target)
	var remaining []uint64
	for _, id := range ids {
		if id != 0 {
			remaining = append(remaining, uint64(id))
		}
	}
	slices.Sort(remaining)
	var found []SessionInfo
	for remaining = slices.Compact(remaining); len(remaining) > 0; {
		batch := remaining[:min(len(remaining), maxSessionsPerRequest)]
		f, err := api.Read(ctx, op, "", opts, func(p clientapi.ReadParams) *lockstepv1.ClientFrame {
			m := &lockstepv1.ListSessions{
				Consistency: p.Consistency, Limit: p.PageSize, AfterSession: batch[0] - 1, SessionIds: batch, WithoutLeases: p.WithoutLeases,
			}
			return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListSessions{ListSessions: m}}
		})
		l, err := expectResponse(op, f.GetSessionList(), err)
		if err != nil {
			return nil, err
		}
		responded := len(batch)
		for _, s := range l.GetSessions() {
			i, ok := slices.BinarySearch(batch, s.GetSession())
			if ok { // ignore sessions that were not requested
				found, i = append(found, sessionConverter(c.target)(s)), i+1
			}
			if l.GetMore() {
				responded = i
			}
		}
		remaining = remaining[responded:]
	}
	return found, nil
}
