package nodes

import (
	"context"
	"time"

	"lockstep/nodes/group/raftwire"
)

// This file holds membership changes and other requests to this node's Raft. Except for Snapshot,
// they succeed only on the leader. Elsewhere the error wraps raftwire.ErrNotLeader, and before Run
// has opened Raft it is ErrStopping. An error that wraps raftwire.ErrUnknownOutcome means that the
// change may or may not have happened.

func memberOf(r *raftwire.Raft, node string) (member raftwire.Server, found bool) {
	for _, m := range r.Members() {
		if m.Node == node {
			return m, true
		}
	}
	return raftwire.Server{}, false
}

const (
	// lookAtDisks is how often a leader looks for members whose disk or vote has to be entered in
	// the configuration. rememberEvery is how often a node saves what it remembers about other
	// nodes' disks.
	lookAtDisks   = 250 * time.Millisecond
	rememberEvery = 10 * time.Second
	// changeWithin bounds one configuration change.
	changeWithin = 5 * time.Second
)

// keepMembers updates the configuration while this node leads. It enters the disks of members, and
// gives a vote to joining members that have caught up.
func (n *Node) keepMembers(ctx context.Context, raft *raftwire.Raft) {
	ticker := n.deps.Clocks.Mono.NewTicker(lookAtDisks)
	defer ticker.Stop()
	saved := n.deps.Clocks.Mono.Now()
	var committed uint64
	level := raiser{node: n}
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.Chan():
		}
		n.identity.Load().Proceed()
		if raft.Leading() {
			n.settleMembers(raft, committed)
			level.look()
		}
		committed = raft.CommitIndex()
		if now := n.deps.Clocks.Mono.Now(); now.Sub(saved) >= rememberEvery {
			n.identity.Load().Save()
			saved = now
		}
	}
}

// settleMembers makes one configuration change, if one is due.
func (n *Node) settleMembers(raft *raftwire.Raft, committed uint64) {
	n.changing <- struct{}{}
	defer func() { <-n.changing }()
	if m, _ := memberOf(raft, n.cfg.Node); !m.Voter && raft.Agreed() {
		// Another leader committed this while the node was already standing for election (rule U14). Raft
		// steps down only for changes that are committed later.
		handing, cancel := n.timeout(changeWithin)
		defer cancel()
		n.deps.Logger.Warn("this node leads without a vote and hands over", "result", n.handOver(handing, raft, ""))
		return
	}
	for _, m := range raft.Members() {
		what, change := n.due(raft, m, committed)
		if change == nil {
			continue
		}
		changing, cancel := n.timeout(changeWithin)
		defer cancel()
		if err := change(changing); err != nil {
			n.deps.Logger.Info("a member could not be changed, trying again", "peer", m.Node, "change", what, "error", err)
			return
		}
		n.deps.Logger.Info("changed a member", "peer", m.Node, "change", what)
		return
	}
}

// due returns the next step of the change that m is part of, or nil. A member has caught up when it
// has stored every entry up to committed, the commit index at the previous look.
//
// A member that takes the place of a working voter gets its vote first. If the other voter is lost,
// that one is removed first. In this order, the cluster never tolerates fewer losses than before.
func (n *Node) due(raft *raftwire.Raft, m raftwire.Server, committed uint64) (what string, change func(context.Context) error) {
	keeper := n.identity.Load()
	disk := keeper.Disk(m.Node)
	put := func(ctx context.Context) error { return raft.Put(ctx, m) }
	stored := committed > 0 && (m.Node == n.cfg.Node || keeper.Stored(m.Node, m.Disk) >= committed)
	old, both := memberOf(raft, m.Replaces)
	remove := func(ctx context.Context) error { return n.withdraw(ctx, raft, old.Node, raft.Remove) }
	switch {
	case m.Voter && m.Joining && m.Node == n.cfg.Node:
		m.Disk, m.Joining = disk, false // a leader has its data
		return "it keeps its vote", put
	case m.Voter && m.Joining:
		return "its lost disk has no vote any more", func(ctx context.Context) error { return raft.Demote(ctx, m.Node) }
	case m.Disk == "" && disk != "" && n.answers(m.Node): // without an answer, it may be the lost disk
		m.Disk = disk
		return "its disk is known", put
	case m.Voter && m.Replaces != "" && !both:
		m.Replaces = ""
		return "it has taken the place of another member", put
	case m.Voter && m.Replaces != "":
		if left, silent := n.without(raft, old.Node); left-len(silent) > left/2 && stored && n.answers(m.Node) {
			return "it takes the place of " + old.Node, remove
		}
	case m.Joining && m.Disk != "" && stored && keeper.Gathered(committed) && n.answers(m.Node):
		if both && old.Voter && !n.answers(old.Node) {
			return "it takes the place of " + old.Node + ", which is lost", remove
		}
		m.Joining, m.Voter = false, true
		return "it has caught up and has a vote", put
	}
	return "", nil
}

// RemoveMember removes a member. A leader asked to remove itself transfers leadership and returns
// raftwire.ErrNotLeader. The caller then has to ask its successor.
func (n *Node) RemoveMember(ctx context.Context, node string) error {
	return n.withRaft(func(r *raftwire.Raft) error { return r.Remove(ctx, node) })
}

// TransferLeadership transfers leadership to the given voter, or to the most suitable one if node
// is empty.
func (n *Node) TransferLeadership(ctx context.Context, node string) error {
	return n.withRaft(func(r *raftwire.Raft) error { return r.Transfer(ctx, node) })
}

// Snapshot takes a snapshot now. It returns raftwire.ErrNothingNew if nothing changed since the
// last one.
func (n *Node) Snapshot(ctx context.Context) error {
	return n.withRaft(func(r *raftwire.Raft) error { return r.Snapshot(ctx) })
}

// Members returns the members in the latest configuration that this node knows, committed or not.
// It returns nil before Run has opened Raft. Like Glance, it never blocks.
func (n *Node) Members() []raftwire.Server {
	if r := n.raft.Load(); r != nil {
		return r.Members()
	}
	return nil
}

func (n *Node) withRaft(f func(*raftwire.Raft) error) error {
	r := n.raft.Load()
	if r == nil {
		return ErrStopping
	}
	return f(r)
}

// Glance returns the node's Raft state and whether this node currently serves as leader. Both are
// zero before Run has opened Raft. It takes no lock and never blocks.
func (n *Node) Glance() (raft raftwire.Glance, leading bool) {
	r := n.raft.Load()
	if r == nil {
		return raftwire.Glance{}, false
	}
	return r.Glance(), n.tracker.Current() != nil
}
