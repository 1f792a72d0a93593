package nodes

import (
	"context"
	"time"

	"lockstep/internal/diagnosis"
	"lockstep/nodes/group/raftwire"
)

// This file contains the steps that the leader takes to complete a change requested through members.go.

const (
	// reconcileInterval is how often the leader checks for pending disk registrations and promotions.
	// identitySaveInterval is how often a node persists the last known state of its peers' disks.
	reconcileInterval    = 250 * time.Millisecond
	identitySaveInterval = 10 * time.Second
	configChangeTimeout  = 5 * time.Second
)

// runMembershipLoop runs the membership maintenance loop. On the leader, it registers disks and addresses,
// promotes members that have caught up, and raises the cluster version. On all nodes, it periodically
// saves identity state.
func (n *Node) runMembershipLoop(ctx context.Context, raft *raftwire.Raft) {
	pacer := backgroundLoopPacer{node: n, raft: raft, activeInterval: reconcileInterval, wakeCh: n.identity.Load().AddressChangeCh()}
	savedAt := n.deps.Clocks.Mono.Now()
	var committed uint64
	var committedAt, retryAddressesAt time.Time
	upgrader := clusterVersionUpgrader{node: n}
	for pacer.waitForNextPoll(ctx) {
		n.identity.Load().Tick()
		if raft.IsLeader() {
			n.reconcileMembers(raft, committed)
			upgrader.maybeRaiseVersion()
			if n.deps.Clocks.Mono.Now().After(retryAddressesAt) && !n.applyAddressChanges(ctx, raft) {
				retryAddressesAt = n.deps.Clocks.Mono.Now().Add(addressRetryDelay)
			}
		}
		now := n.deps.Clocks.Mono.Now()
		// A distant member always trails a busy log, so it gets time to reach a fixed index (Ongaro,
		// Consensus: Bridging Theory and Practice, section 4.2.1).
		if !raft.IsLeader() || committed < raft.MembersIndex() || now.Sub(committedAt) >= diagnosis.MaxApplyLag {
			committed, committedAt = raft.CommitIndex(), now
		}
		pacer.sinceIdentitySave = now.Sub(savedAt)
		if pacer.sinceIdentitySave >= identitySaveInterval {
			n.identity.Load().SavePeerDiskStates()
			savedAt, pacer.sinceIdentitySave = now, 0
		}
	}
}

// reconcileMembers performs the next step of a pending membership change, if there is one.
func (n *Node) reconcileMembers(raft *raftwire.Raft, committed uint64) {
	n.membershipLock <- struct{}{}
	defer func() { <-n.membershipLock }()
	if m, _ := findMember(raft, n.cfg.Node); !m.IsVoter && raft.IsMembershipCommitted() {
		// The previous leader committed this node's demotion or removal while it was already campaigning
		// (rule U14). Raft only steps down for changes committed after the election.
		transferCtx, cancel := n.newTimeoutContext(configChangeTimeout)
		defer cancel()
		n.deps.Logger.Warn("leader is no longer a voter; transferring leadership", "result", n.transferToHealthyVoter(transferCtx, raft, ""))
		return
	}
	for _, m := range raft.Members() {
		what, change := n.nextMembershipChange(raft, m, committed)
		if change == nil {
			continue
		}
		changeCtx, cancel := n.newTimeoutContext(configChangeTimeout)
		defer cancel()
		if err := change(changeCtx); err != nil {
			n.deps.Logger.Info("failed to update member; retrying", "peer", m.Node, "change", what, "error", err)
			return
		}
		n.deps.Logger.Info("updated member", "peer", m.Node, "change", what)
		return
	}
}

// nextMembershipChange returns the next configuration change to make for m, or nil if there is none.
// committed is a recent commit index. A member has caught up once it has stored all entries up to
// that index.
//
// When replacing a live voter, the new member is promoted first. When replacing a dead voter, the old
// one is removed first. This order never reduces the cluster's fault tolerance.
func (n *Node) nextMembershipChange(raft *raftwire.Raft, m raftwire.Server, committed uint64) (what string,
	change func(context.Context) error,
) {
	identityMgr := n.identity.Load()
	disk := identityMgr.DiskID(m.Node)
	put := func(ctx context.Context) error { return raft.PutMember(ctx, m, raftwire.AnyMembersIndex) }
	isCaughtUp := committed > 0 && (m.Node == n.cfg.Node || identityMgr.AckedIndex(m.Node, m.DiskID) >= committed)
	old, oldExists := findMember(raft, m.ReplacesNode)
	remove := func(ctx context.Context) error {
		return n.removeOrStepDown(ctx, raft, old.Node, raftwire.AnyMembersIndex, raft.RemoveMember)
	}
	switch {
	case m.IsVoter && m.IsJoining && m.Node == n.cfg.Node:
		m.DiskID, m.IsJoining = disk, false // it was elected, so it must have its data
		return "keep as voter", put
	case m.IsVoter && m.IsJoining:
		return "demote until the new disk catches up", func(ctx context.Context) error {
			return raft.DemoteVoter(ctx, m.Node, raftwire.AnyMembersIndex)
		}
	// a response proves that this is not the lost disk
	case m.DiskID == "" && disk != "" && n.isResponsive(m.Node) && identityMgr.DiskID(m.Node) == disk:
		m.DiskID = disk
		return "register disk", put
	case m.IsVoter && m.ReplacesNode != "" && !oldExists:
		m.ReplacesNode = ""
		return "finish replacement", put
	case m.IsVoter && m.ReplacesNode != "":
		if n.hasQuorumWithout(raft, old.Node) && isCaughtUp && n.isResponsive(m.Node) {
			return "replace voter " + old.Node, remove
		}
	case m.IsJoining && m.DiskID != "" && isCaughtUp && identityMgr.MayPromoteMembers(committed) && n.healthyNodes(m.Node)[m.Node]:
		if oldExists && old.IsVoter && !n.isResponsive(old.Node) {
			if !n.hasQuorumWithout(raft, old.Node) {
				return "", nil // the removal could not commit, even if the old voter recovered
			}
			return "replace unreachable voter " + old.Node, remove
		}
		m.IsJoining, m.IsVoter = false, true
		return "promote to voter", put
	}
	return "", nil
}
