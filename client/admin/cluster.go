package admin

import (
	"context"

	"lockstep/api/health"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client"
)

// Cluster is one node's view of the whole cluster.
type Cluster struct {
	Name string `json:"name"`
	// Node is the node that collected the status.
	Node string `json:"node"`
	// Leader is the current leader, or empty if there is no leader with a quorum.
	Leader string        `json:"leader,omitempty"`
	Nodes  []ClusterNode `json:"nodes"`
	// Health and Summary give an overview of Problems, which is sorted by decreasing severity.
	Health   health.State    `json:"health"`
	Summary  string          `json:"summary"`
	Problems health.Problems `json:"problems,omitempty"`
}

// ClusterNode describes a cluster member and its status.
type ClusterNode struct {
	client.Member
	// Status is nil if the node did not respond.
	Status *Status `json:"status,omitempty"`
	// Problem is the error message if the node is unreachable.
	Problem string `json:"problem,omitempty"`
}

// Cluster returns the status of all nodes, as collected by the connected node. It works without a
// quorum and through a proxy. With the default timeouts, it waits 0.8 s for unresponsive
// nodes, and the result may be up to a second old. If the node has an empty disk, Health may be
// [health.StateUnknown].
func (a *Client) Cluster(ctx context.Context) (Cluster, error) {
	const op = "get cluster"
	request := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_GetCluster{GetCluster: &lockstepv1.GetCluster{}}}
	f, err := a.backend.Send(ctx, op, false /* changes */, request)
	m, err := expectResponse(op, f.GetCluster(), err)
	if err != nil {
		return Cluster{}, err
	}
	c := Cluster{
		Name: m.GetName(), Node: m.GetNode(), Leader: m.GetLeader(),
		Health: health.State(m.GetHealth()), Summary: m.GetSummary(), Problems: health.FromProto(m.GetProblems()),
	}
	for _, n := range m.GetNodes() {
		node := ClusterNode{Member: member(n.GetMember()), Problem: n.GetProblem()}
		if n.GetStatus() != nil {
			node.Status = new(status(n.GetStatus()))
		}
		c.Nodes = append(c.Nodes, node)
	}
	return c, nil
}
