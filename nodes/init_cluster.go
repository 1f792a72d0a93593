package nodes

import (
	"context"
	"maps"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// startupProbeTimeout limits the probes that must succeed before a node can proceed. Each opens a new
// connection, which takes several round trips between regions.
const startupProbeTimeout = 4 * time.Second

// InitCluster creates a cluster from Config.InitialMembers, which must all be reachable and empty. It returns
// nil once the decision is durable, and the members then finish on their own. Otherwise nothing has
// changed. A problem with CODE_MEMBERSHIP_REJECTED needs an operator's attention, and any other is temporary.
func (n *Node) InitCluster(ctx context.Context) *lockstepv1.Problem {
	if !n.isRunning() {
		return &lockstepv1.Problem{Code: lockstepv1.Code_CODE_STOPPING, Detail: n.cfg.Node + " is starting or stopping"}
	}
	if n.deps.Clocks.Mono.Since(n.startedAt) < n.cfg.PeerContactDelay {
		return &lockstepv1.Problem{Code: lockstepv1.Code_CODE_NO_LEADER, Detail: n.cfg.Node + " has only just started"}
	}
	others := maps.Clone(n.cfg.InitialMembers)
	delete(others, n.cfg.Node)
	problem := n.identity.Load().InitCluster(n.peers.ProbeNodesWithTimeout(ctx, others, startupProbeTimeout))
	if problem.GetCode() == lockstepv1.Code_CODE_NOT_JOINED { // clients would retry this code
		problem.Code = lockstepv1.Code_CODE_MEMBERSHIP_REJECTED
	}
	return problem
}

func (n *Node) notifyCreatingCluster() {
	if n.deps.OnCreateCluster != nil {
		n.deps.OnCreateCluster()
	}
}
