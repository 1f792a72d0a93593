package nodes

import (
	"context"
	"time"

	"lockstep/internal/diagnosis"
	"lockstep/nodes/group/raftwire"
)

// This file contains the steps that the leader takes to complete a change requested through members.go.

const (
	// diskCheckInterval is how often the leader checks for pending disk registrations and promotions.
	// identitySaveInterval is how often a node persists the last known state of its peers' disks.
	diskCheckInterval    = 250 * time.Millisecond
	identitySaveInterval = 10 * time.Second
	// changeTimeout is the time limit for one configuration change.
	changeTimeout = 5 * time.Second
)

// keepMembers runs the membership maintenance loop. On the leader, it registers disks and addresses,
// promotes members that have caught up, and raises the cluster version. On all nodes, it periodically
// saves identity state.
func (n *Node) keepMembers(ctx context.Context, raft *raftwire.Raft) {
	pace := poller{node: n, raft: raft, interval: diskCheckInterval, wake: n.identity.Load().AddressRequests()}
	saved := n.deps.Clocks.Mono.Now()
	var committed uint64
	var committedAt, retryAddresses time.Time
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
		now := n.deps.Clocks.Mono.Now()
		// A distant member always trails a busy log, so it gets time to reach a fixed index (Ongaro,
		// Consensus: Bridging Theory and Practice, section 4.2.1).
		if !raft.Leading() || committed < raft.MembersIndex() || now.Sub(committedAt) >= diagnosis.MaxLag {
			committed, committedAt = raft.CommitIndex(), now
		}
		pace.spent = now.Sub(saved)
		if pace.spent >= identitySaveInterval {
			n.identity.Load().Save()
			saved, pace.spent = now, 0
		}
	}
}

// reconcileMembers performs the next step of a pending membership change, if there is one.
func (n *Node) reconcileMembers(raft *raftwire.Raft, committed uint64) {
	n.changing <- struct{}{}
	defer func() { <-n.changing }()
	if m, _ := memberOf(raft, n.cfg.Node); !m.Voter && raft.Agreed() {
		// The previous leader committed this node's demotion or removal while it was already campaigning
		// (rule U14). Raft only steps down for changes committed after the election.
		handing, cancel := n.timeout(changeTimeout)
		defer cancel()
		n.deps.Logger.Warn("leader is no longer a voter; transferring leadership", "result", n.handOver(handing, raft, ""))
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
			n.deps.Logger.Info("failed to update member; retrying", "peer", m.Node, "change", what, "error", err)
			return
		}
		n.deps.Logger.Info("updated member", "peer", m.Node, "change", what)
		return
	}
}

// nextStep returns the next configuration change to make for m, or nil if there is none. committed is a recent
// commit index. A member has caught up once it has stored all entries up to that index.
//
// When replacing a live voter, the new member is promoted first. When replacing a dead voter, the old
// one is removed first. This order never reduces the cluster's fault tolerance.
func (n *Node) nextStep(raft *raftwire.Raft, m raftwire.Server, committed uint64) (what string, change func(context.Context) error) {
	keeper := n.identity.Load()
	disk := keeper.Disk(m.Node)
	put := func(ctx context.Context) error { return raft.Put(ctx, m) }
	stored := committed > 0 && (m.Node == n.cfg.Node || keeper.Stored(m.Node, m.Disk) >= committed)
	old, both := memberOf(raft, m.Replaces)
	remove := func(ctx context.Context) error { return n.withdraw(ctx, raft, old.Node, raft.Remove) }
	switch {
	case m.Voter && m.Joining && m.Node == n.cfg.Node:
		m.Disk, m.Joining = disk, false // it was elected, so it must have its data
		return "keep as voter", put
	case m.Voter && m.Joining:
		return "demote until the new disk catches up", func(ctx context.Context) error { return raft.Demote(ctx, m.Node) }
	case m.Disk == "" && disk != "" && n.responds(m.Node) && keeper.Disk(m.Node) == disk: // a response proves that this is not the lost disk
		m.Disk = disk
		return "register disk", put
	case m.Voter && m.Replaces != "" && !both:
		m.Replaces = ""
		return "finish replacement", put
	case m.Voter && m.Replaces != "":
		if n.hasQuorumWithout(raft, old.Node) && stored && n.responds(m.Node) {
			return "replace voter " + old.Node, remove
		}
	case m.Joining && m.Disk != "" && stored && keeper.Gathered(committed) && n.healthyNodes(m.Node)[m.Node]:
		if both && old.Voter && !n.responds(old.Node) {
			if !n.hasQuorumWithout(raft, old.Node) {
				return "", nil // the removal could not commit, even if the old voter recovered
			}
			return "replace unreachable voter " + old.Node, remove
		}
		m.Joining, m.Voter = false, true
		return "promote to voter", put
	}
	return "", nil
}
