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

// RemoveUnchecked is like Remove, but skips the safety checks.
func (n *Node) RemoveUnchecked(ctx context.Context, node string) error {
	return n.withRaft(func(r *raftwire.Raft) error { return r.RemoveMember(ctx, node, raftwire.AnyMembersIndex) })
}

// The methods below make membership changes without going through a request.

func discardChanged(_ bool, err error) error { return err }

func (n *Node) Promote(ctx context.Context, node string) error {
	return discardChanged(n.promoteMember(ctx, raftwire.AnyMembersIndex, node))
}

func (n *Node) Demote(ctx context.Context, node string) error {
	return discardChanged(n.demoteMember(ctx, raftwire.AnyMembersIndex, node))
}

func (n *Node) Remove(ctx context.Context, node string) error {
	return discardChanged(n.removeMember(ctx, raftwire.AnyMembersIndex, node))
}

func (n *Node) ReplaceDisk(ctx context.Context, node string) error {
	return discardChanged(n.replaceMemberDisk(ctx, raftwire.AnyMembersIndex, node, "" /* any disk */))
}

func (n *Node) ReplaceVoter(ctx context.Context, old, node, address string) error {
	return discardChanged(n.replaceVoter(ctx, raftwire.AnyMembersIndex, old, node, address))
}

func (n *Node) SetAddress(ctx context.Context, node, address string, force bool) error {
	return discardChanged(n.setMemberAddress(ctx, raftwire.AnyMembersIndex, node, address, force))
}

func (n *Node) TransferChecked(ctx context.Context, from, to string) error {
	return discardChanged(n.transferLeadershipInTerm(ctx, raftwire.AnyMembersIndex, from, to, 0 /* any term */))
}
