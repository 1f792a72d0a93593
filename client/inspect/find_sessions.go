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
func (c *Client) FindSessions(ctx context.Context, ids []client.SessionID, opts ...client.ReadOption) ([]client.SessionInfo, error) {
	const op = "find sessions"
	api := clientapi.Of(c.target)
	var rest []uint64
	for _, id := range ids {
		if id != 0 {
			rest = append(rest, uint64(id))
		}
	}
	slices.Sort(rest)
	var found []client.SessionInfo
	for rest = slices.Compact(rest); len(rest) > 0; {
		asked := rest[:min(len(rest), maxSessionsPerRequest)]
		f, err := api.Read(ctx, op, "", opts, func(p clientapi.ReadParams) *lockstepv1.ClientFrame {
			m := &lockstepv1.ListSessions{
				Consistency: p.Consistency, Limit: p.PageSize, AfterSession: asked[0] - 1, SessionIds: asked, WithoutLeases: p.WithoutLeases,
			}
			return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListSessions{ListSessions: m}}
		})
		l, err := expect(op, f.GetSessionList(), err)
		if err != nil {
			return nil, err
		}
		responded := len(asked)
		for _, s := range l.GetSessions() {
			at, is := slices.BinarySearch(asked, s.GetSession())
			if is { // ignore sessions that were not requested
				found, at = append(found, api.SessionInfo(s)), at+1
			}
			if l.GetMore() {
				responded = at
			}
		}
		rest = rest[responded:]
	}
	return found, nil
}
