package client

import (
	"context"
	"slices"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// maxSessionsPerRequest is how many sessions one request asks for. About that many fit into an answer.
const maxSessionsPerRequest = 500

// FindSessions returns the sessions and leases with these numbers, such as the holders of some locks, in ascending order. It leaves
// out those that have ended, and those that the client may not see. Several hundred numbers take several reads.
func (c *Client) FindSessions(ctx context.Context, ids []SessionID, opts ...ReadOption) ([]SessionInfo, error) {
	options := readOptionsOf(opts)
	var rest []uint64
	for _, id := range ids {
		if id != 0 {
			rest = append(rest, uint64(id))
		}
	}
	slices.Sort(rest)
	var found []SessionInfo
	for rest = slices.Compact(rest); len(rest) > 0; {
		asked := rest[:min(len(rest), maxSessionsPerRequest)]
		m := &lockstepv1.ListSessions{
			Consistency: options.consistency(), Limit: options.page, After: asked[0] - 1, Only: asked, WithoutLeases: options.noLeases,
		}
		frame := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListSessions{ListSessions: m}}
		l, err := read(ctx, c, "find sessions", "", options, frame, (*lockstepv1.NodeFrame).GetSessionList)
		if err != nil {
			return nil, err
		}
		answered := len(asked)
		for _, s := range l.GetSessions() {
			at, is := slices.BinarySearch(asked, s.GetSession())
			if is { // ignore sessions that were not requested
				found, at = append(found, c.origin().sessionInfo(s)), at+1
			}
			if l.GetMore() {
				answered = at
			}
		}
		rest = rest[answered:]
	}
	return found, nil
}
