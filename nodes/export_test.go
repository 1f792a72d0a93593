package nodes

import (
	"context"

	"lockstep/engine"
	"lockstep/nodes/group/raftwire"
)

// Campaign starts an election with this node as candidate, whether or not it has a vote.
func (n *Node) Campaign() error { return n.raft.Load().Campaign() }

// Level returns the level of this node's engine.
func (n *Node) Level() engine.Level { return n.level() }

// RemoveMember removes a member without the guard rails of Remove.
func (n *Node) RemoveMember(ctx context.Context, node string) error {
	return n.withRaft(func(r *raftwire.Raft) error { return r.Remove(ctx, node) })
}
