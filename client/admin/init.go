package admin

import "context"

// InitCluster creates a new cluster from running nodes that have empty data directories and the same
// members option. It retries until all members and endpoints are reachable or ctx is done. When it
// returns nil, the members finish on their own and elect a leader. It may outlast ctx by a few
// seconds, to learn the outcome of a request that it has sent.
//
// Never call it automatically, for example at startup. Nodes whose volumes are not mounted look empty,
// and the new cluster would grant locks that are held in the real one.
//
// Errors:
//   - ErrInvalid with ReasonClusterExists: an endpoint or member has data. This is also the result if
//     the call created the cluster, but the response was lost.
//   - ErrInvalid with ReasonMembership: the member lists differ, or a node has heard from an existing cluster.
//   - ErrNotPermitted: the caller is not in the node's operators option.
//   - ErrUnavailable: a node was unreachable. Nothing has changed, unless the error wraps ErrOutcomeUnknown.
func (a *Client) InitCluster(ctx context.Context) error { return a.backend.InitCluster(ctx) }
