package admin

import (
	"context"

	"lockstep/api/health"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client"
)

// Cluster is the state of all nodes, as one of them sees it.
type Cluster struct {
	Name string `json:"name"`
	// Node is the node that has asked the others.
	Node string `json:"node"`
	// Leader is the node that serves with a quorum, or empty.
	Leader string        `json:"leader,omitempty"`
	Nodes  []ClusterNode `json:"nodes"`
	// Health and Summary sum up Problems, which has the most severe ones first.
	Health   health.State    `json:"health"`
	Summary  string          `json:"summary"`
	Problems health.Problems `json:"problems,omitempty"`
}

// ClusterNode is a member with its status.
type ClusterNode struct {
	client.Member
	// Status is nil if the node does not answer.
	Status *Status `json:"status,omitempty"`
	// Problem says why the node is unreachable. It is empty otherwise.
	Problem string `json:"problem,omitempty"`
}

// Cluster lets the node that the client is connected to ask all nodes for their status. It needs no quorum, and works behind a
// proxy. With the default timeouts, the node waits half a second for silent nodes, and its response may be a second old.
func (a *Client) Cluster(ctx context.Context) (Cluster, error) {
	const op = "get cluster"
	request := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_GetCluster{GetCluster: &lockstepv1.GetCluster{}}}
	f, err := a.backend.Send(ctx, op, false /* changes */, request)
	m, err := expect(op, f.GetCluster(), err)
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
