package nodes

import (
	"context"

	"lockstep/nodes/group/raftwire"
)

// TransferLeadership transfers leadership to the given voter, or to the best candidate if node is empty. Unlike
// ChangeMember, it skips all safety checks. Tests and the simulator use it for fault injection.
func (n *Node) TransferLeadership(ctx context.Context, node string) error {
	return n.withRaft(func(r *raftwire.Raft) error { return r.TransferLeadership(ctx, node) })
}

// Snapshot takes a snapshot now. It returns raftwire.ErrNothingToSnapshot if nothing changed since the
// last one.
func (n *Node) Snapshot(ctx context.Context) error {
	return n.withRaft(func(r *raftwire.Raft) error { return r.Snapshot(ctx) })
}

// Members returns the members in this node's latest configuration, which may be uncommitted. It
// returns nil before Run has opened Raft. Like RaftStatus, it never blocks.
func (n *Node) Members() []raftwire.Server {
	if r := n.raft.Load(); r != nil {
		return r.Members()
	}
	return nil
}

func (n *Node) withRaft(f func(*raftwire.Raft) error) error {
	r := n.raft.Load()
	if r == nil {
		return ErrNotRunning
	}
	return f(r)
}

// IsLeader reports whether this node currently serves as leader. It never blocks.
func (n *Node) IsLeader() bool { return n.leaderTracker.Current() != nil }

// RaftStatus returns the node's Raft state and whether this node currently serves as leader. Both are
// zero before Run has opened Raft. It takes no lock and never blocks.
func (n *Node) RaftStatus() (raft raftwire.Status, leading bool) {
	r := n.raft.Load()
	if r == nil {
		return raftwire.Status{}, false
	}
	return r.Status(), n.IsLeader()
}
