package nodes

import (
	"context"
	"time"

	"lockstep/nodes/group/raftwire"
)

// This file holds the steps that a leader takes by itself, after an operator has requested a change in members.go.

const (
	// diskCheckInterval is how often a leader looks for members whose disk or vote has to be entered in
	// the configuration. identitySaveInterval is how often a node saves what it remembers about other
	// nodes' disks.
	diskCheckInterval    = 250 * time.Millisecond
	identitySaveInterval = 10 * time.Second
	// changeTimeout bounds one configuration change.
	changeTimeout = 5 * time.Second
)

// keepMembers updates the configuration while this node leads. It enters disks and new addresses, and
// gives a vote to joining members that have caught up. It also raises the cluster version, and lets every node save its identity.
func (n *Node) keepMembers(ctx context.Context, raft *raftwire.Raft) {
	pace := poller{node: n, raft: raft, interval: diskCheckInterval, wake: n.identity.Load().AddressRequests()}
	saved := n.deps.Clocks.Mono.Now()
	var committed uint64
	var retryAddresses time.Time
	versions := versionMonitor{node: n}
	for pace.wait(ctx) {
		n.identity.Load().Proceed()
		if raft.Leading() {
			n.reconcileMembers(raft, committed)
			versions.check()
			if n.deps.Clocks.Mono.Now().After(retryAddresses) && !n.storeAddresses(ctx, raft) {
				retryAddresses = n.deps.Clocks.Mono.Now().Add(addressRetryPause)
			}
		}
		committed = raft.CommitIndex()
		now := n.deps.Clocks.Mono.Now()
		pace.spent = now.Sub(saved)
		if pace.spent >= identitySaveInterval {
			n.identity.Load().Save()
			saved, pace.spent = now, 0
		}
	}
}

// reconcileMembers makes one configuration change, if one is due.
func (n *Node) reconcileMembers(raft *raftwire.Raft, committed uint64) {
	n.changing <- struct{}{}
	defer func() { <-n.changing }()
	if m, _ := memberOf(raft, n.cfg.Node); !m.Voter && raft.Agreed() {
		// Another leader committed this while the node was already standing for election (rule U14). Raft
		// steps down only for changes that are committed later.
		handing, cancel := n.timeout(changeTimeout)
		defer cancel()
		n.deps.Logger.Warn("this node leads without a vote and hands over", "result", n.handOver(handing, raft, ""))
		return
	}
	for _, m := range raft.Members() {
		what, change := n.nextStep(raft, m, committed)
		if change == nil {
			continue
		}
		changing, cancel := n.timeout(changeTimeout)
		defer cancel()
		if err := change(changing); err != nil {
			n.deps.Logger.Info("cannot change a member; retrying", "peer", m.Node, "change", what, "error", err)
			return
		}
		n.deps.Logger.Info("changed a member", "peer", m.Node, "change", what)
		return
	}
}

// nextStep returns the next step of the change that m is part of, or nil. A member has caught up when it
// has stored every entry up to committed, the commit index at the previous check.
//
// A member that takes the place of a working voter gets its vote first. If the other voter is lost,
// that one is removed first. In this order, the cluster never tolerates fewer losses than before.
func (n *Node) nextStep(raft *raftwire.Raft, m raftwire.Server, committed uint64) (what string, change func(context.Context) error) {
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
	case m.Disk == "" && disk != "" && n.responds(m.Node) && keeper.Disk(m.Node) == disk: // unless it has answered, it may be the lost disk
		m.Disk = disk
		return "its disk is known", put
	case m.Voter && m.Replaces != "" && !both:
		m.Replaces = ""
		return "it has taken the place of another member", put
	case m.Voter && m.Replaces != "":
		if n.hasQuorumWithout(raft, old.Node) && stored && n.responds(m.Node) {
			return "it takes the place of " + old.Node, remove
		}
	case m.Joining && m.Disk != "" && stored && keeper.Gathered(committed) && n.dependable(m.Node)[m.Node]:
		if both && old.Voter && !n.responds(old.Node) {
			if !n.hasQuorumWithout(raft, old.Node) {
				return "", nil // the removal could not be committed, not even after old has returned
			}
			return "it takes the place of " + old.Node + ", which is lost", remove
		}
		m.Joining, m.Voter = false, true
		return "it has caught up and has a vote", put
	}
	return "", nil
}
