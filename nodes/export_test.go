package nodes

import (
	"context"

	"lockstep/engine"
	"lockstep/nodes/group/raftwire"
)

// Campaign starts an election with this node as the candidate, even if it is not a voter.
func (n *Node) Campaign() error { return n.raft.Load().Campaign() }

// ClusterVersion returns the cluster version that this node has applied.
func (n *Node) ClusterVersion() engine.ClusterVersion { return n.clusterVersion() }

// RemoveMember is like Remove, but skips the safety checks.
func (n *Node) RemoveMember(ctx context.Context, node string) error {
	return n.withRaft(func(r *raftwire.Raft) error { return r.Remove(ctx, node) })
}

// The methods below make membership changes without going through a request.

func errorOf(_ bool, err error) error { return err }

func (n *Node) Promote(ctx context.Context, node string) error {
	return errorOf(n.promote(ctx, node))
}

func (n *Node) Demote(ctx context.Context, node string) error {
	return errorOf(n.demote(ctx, node))
}

func (n *Node) Remove(ctx context.Context, node string) error {
	return errorOf(n.remove(ctx, node))
}

func (n *Node) Replace(ctx context.Context, node string) error {
	return errorOf(n.replaceDisk(ctx, node, "" /* any disk */))
}

func (n *Node) ReplaceBy(ctx context.Context, old, node, address string) error {
	return errorOf(n.replaceBy(ctx, old, node, address))
}

func (n *Node) SetAddress(ctx context.Context, node, address string, force bool) error {
	return errorOf(n.setAddress(ctx, node, address, force))
}

func (n *Node) HandOver(ctx context.Context, from, to string) error {
	return errorOf(n.handOverInTerm(ctx, from, to, 0 /* any term */))
}
