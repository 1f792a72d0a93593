package nodes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/group/raftwire"
)

// This file implements the membership changes requested by operators. Each request writes at most one log entry,
// so it is atomic. The leader performs any remaining steps in reconcileMembers.
//
// A change is conditional on expectedIndex, the index of the membership that the operator last saw. This
// keeps a delayed retry from undoing a later change. See raftwire.Raft.PutMember.

// AddVoter adds a node to the cluster. It becomes a voter once it is running and has caught up.
func (n *Node) AddVoter(ctx context.Context, node, address string) error {
	_, err := n.addMember(ctx, raftwire.AnyMembersIndex, node, address, true)
	return err
}

// AddReplica adds a non-voting member, which serves watches and stale reads.
func (n *Node) AddReplica(ctx context.Context, node, address string) error {
	_, err := n.addMember(ctx, raftwire.AnyMembersIndex, node, address, false)
	return err
}

func (n *Node) addMember(ctx context.Context, expectedIndex uint64, node, address string, withVote bool) (changed bool, err error) {
	return n.runMembershipChange(ctx, expectedIndex, func(r *raftwire.Raft) error {
		m, found, err := checkNameAndAddress(r, node, address, "")
		switch {
		case err != nil:
			return err
		case found && m.Address != address:
			return newAddressMismatchError(m)
		case found && withVote == (m.IsVoter || m.IsJoining):
			return nil // already in the requested state
		case m.IsVoter || m.IsJoining:
			return fmt.Errorf("%w: %s is a voter, or is about to become one; to make it a replica, run `lockstep members demote %s`",
				ErrAlreadyMember, node, node)
		}
		if err := checkNotBeingReplaced(r, node); err != nil {
			return err
		}
		return r.PutMember(ctx, raftwire.Server{Node: node, Address: address, DiskID: m.DiskID, IsJoining: withVote}, expectedIndex)
	})
}

// promoteMember makes a replica a voter once it has caught up.
func (n *Node) promoteMember(ctx context.Context, expectedIndex uint64, node string) (changed bool, err error) {
	return n.runMembershipChange(ctx, expectedIndex, func(r *raftwire.Raft) error {
		m, err := requireMember(r, node)
		if err != nil || m.IsVoter || m.IsJoining {
			return err
		}
		if err := checkNotBeingReplaced(r, node); err != nil {
			return err
		}
		m.IsJoining = true
		return r.PutMember(ctx, m, expectedIndex)
	})
}

// demoteMember makes a member a non-voting replica. It fails if the member is needed for quorum.
func (n *Node) demoteMember(ctx context.Context, expectedIndex uint64, node string) (changed bool, err error) {
	return n.runMembershipChange(ctx, expectedIndex, func(r *raftwire.Raft) error {
		m, err := requireMember(r, node)
		switch {
		case err != nil:
			return err
		case !m.IsVoter && !m.IsJoining:
			return nil
		case !m.IsVoter:
			m.IsJoining, m.ReplacesNode = false, ""
			return r.PutMember(ctx, m, expectedIndex)
		case m.IsJoining || m.ReplacesNode != "":
			return newStillJoiningError(m)
		}
		if err := n.checkVoterRemovable(r, m); err != nil {
			return err
		}
		return n.removeOrStepDown(ctx, r, node, expectedIndex, r.DemoteVoter)
	})
}

// replaceMemberDisk lets a member rejoin with a new disk after the old one was lost, wiped or rolled back. The
// member cannot vote until it has caught up. An empty lostDisk matches any disk.
func (n *Node) replaceMemberDisk(ctx context.Context, expectedIndex uint64, node, lostDisk string) (changed bool, err error) {
	return n.runMembershipChange(ctx, expectedIndex, func(r *raftwire.Raft) error {
		m, err := requireMember(r, node)
		if err != nil {
			return err
		}
		if lostDisk != "" && m.DiskID != lostDisk {
			return nil // already in progress or done
		}
		switch isResponsive := n.isResponsive(node); {
		case !m.IsVoter && (m.DiskID == "" || m.IsJoining && isResponsive):
			return nil // the new disk has not been seen yet, or is catching up
		case isResponsive:
			return fmt.Errorf("%w: %s does not need to be replaced; if another machine is also configured as %s, give it a different name",
				ErrDiskStillInUse, node, node)
		}
		return r.PutMember(ctx, raftwire.Server{
			Node: node, Address: m.Address, IsJoining: m.IsVoter || m.IsJoining, ReplacesNode: m.ReplacesNode,
		}, expectedIndex)
	})
}

// replaceVoter replaces an existing voter, which may be down, with a new node. The new node joins as a
// non-voter. Once it has caught up, reconcileMembers promotes it and removes the old voter. The
// address may be empty if the new node is already a replica.
func (n *Node) replaceVoter(ctx context.Context, expectedIndex uint64, old, node, address string) (changed bool, err error) {
	return n.runMembershipChange(ctx, expectedIndex, func(r *raftwire.Raft) error {
		if m, found := findMember(r, node); address == "" {
			if !found {
				return fmt.Errorf("%w: %s; specify its address to add it as a replacement for %s", ErrMemberNotFound, node, old)
			}
			address = m.Address
		}
		m, found, err := checkNameAndAddress(r, node, address, old)
		if err != nil {
			return err
		}
		oldMember, oldExists := findMember(r, old)
		switch {
		case m.ReplacesNode == old, m.IsVoter && !oldExists:
			return nil // already in progress or done
		case node == old:
			return fmt.Errorf("%w: %s cannot replace itself; to rejoin with a new disk, run `lockstep members replace %s`",
				ErrAlreadyMember, node, node)
		case found && m.Address != address:
			return newAddressMismatchError(m)
		case m.IsVoter:
			return fmt.Errorf("%w: %s is already a voter; to remove %s, run `lockstep members remove %s`", ErrAlreadyMember, node, old, old)
		case !oldExists:
			return newMemberNotFoundError(r, old)
		case !oldMember.IsVoter:
			return fmt.Errorf("%w: %s; remove it and add %s instead", ErrNotVoter, old, node)
		}
		if err := checkNoChangePending(r, node); err != nil {
			return err
		}
		return r.PutMember(ctx,
			raftwire.Server{Node: node, Address: address, DiskID: m.DiskID, IsJoining: true, ReplacesNode: old}, expectedIndex)
	})
}

// setMemberAddress changes a member's address. Unless force is set, it returns ErrWouldLoseQuorum
// if too few voters are reachable at their stored addresses. This keeps a series of typos from
// breaking quorum.
func (n *Node) setMemberAddress(ctx context.Context, expectedIndex uint64, node, address string, force bool) (changed bool, err error) {
	return n.runMembershipChange(ctx, expectedIndex, func(r *raftwire.Raft) error {
		if _, err := requireMember(r, node); err != nil {
			return err
		}
		m, _, err := checkNameAndAddress(r, node, address, "")
		if err != nil || m.Address == address {
			return err
		}
		if n.isResponsive(node) && n.peers.HasSecondInstanceAt(ctx, node, address) {
			return fmt.Errorf("%w: running at both %s and %s; stop the instance that uses the copied data directory, then delete the copy",
				ErrDuplicateNode, m.Address, address)
		}
		if !force {
			if err := n.checkAddressChange(ctx, r, m, address); err != nil {
				return err
			}
		}
		if ctx.Err() != nil { // HasSecondInstanceAt may have skipped its probe
			return context.Cause(ctx)
		}
		m.Address = address
		return r.PutMember(ctx, m, expectedIndex)
	})
}

// removeMember removes a member, unless its vote is needed for quorum. If asked to remove itself, the leader
// transfers leadership and returns raftwire.ErrNotLeader, and the caller must retry on the new leader.
func (n *Node) removeMember(ctx context.Context, expectedIndex uint64, node string) (changed bool, err error) {
	return n.runMembershipChange(ctx, expectedIndex, func(r *raftwire.Raft) error {
		m, found := findMember(r, node)
		if !found {
			return nil
		}
		if m.IsVoter {
			if err := n.checkVoterRemovable(r, m); err != nil {
				return err
			}
		}
		return n.removeOrStepDown(ctx, r, node, expectedIndex, r.RemoveMember)
	})
}

// transferLeadershipInTerm transfers leadership from one node to another. If to is empty, it picks
// the most up-to-date reachable voter. Term 0 matches any term. After a successful transfer it
// returns raftwire.ErrNotLeader, and a retry on the new leader is a no-op.
func (n *Node) transferLeadershipInTerm(ctx context.Context, expectedIndex uint64, from, to string, term uint64) (changed bool, err error) {
	return n.runMembershipChange(ctx, expectedIndex, func(r *raftwire.Raft) error {
		if to == n.cfg.Node || to == "" && from != n.cfg.Node {
			return nil
		}
		if term != 0 && term != r.Term() {
			return raftwire.ErrMembersChanged
		}
		if to != "" {
			m, err := requireMember(r, to)
			switch {
			case err != nil:
				return err
			case !m.IsVoter:
				return fmt.Errorf("%w: %s cannot become the leader; run `lockstep members promote %s` first", ErrNotVoter, to, to)
			case !n.healthyNodes(to)[to]:
				return fmt.Errorf("%w: %s; see `lockstep status`, or choose another node", ErrNodeUnresponsive, to)
			}
		}
		return n.transferToHealthyVoter(ctx, r, to)
	})
}

func findMember(r *raftwire.Raft, node string) (member raftwire.Server, found bool) {
	for _, m := range r.Members() {
		if m.Node == node {
			return m, true
		}
	}
	return raftwire.Server{}, false
}

func memberNamesExcept(members []raftwire.Server, except string) (names []string) {
	for _, m := range members {
		if m.Node != except {
			names = append(names, m.Node)
		}
	}
	return names
}

// runMembershipChange runs f while holding the membership lock, so that f sees the current members. It reports
// whether the membership changed, even if it also returns an error.
func (n *Node) runMembershipChange(ctx context.Context, expectedIndex uint64, f func(*raftwire.Raft) error) (changed bool, err error) {
	n.membershipLock <- struct{}{}
	defer func() { <-n.membershipLock }()
	err = n.withRaft(func(r *raftwire.Raft) error {
		if !r.IsLeader() {
			return raftwire.ErrNotLeader
		}
		term, before := r.Term(), r.Members()
		err := f(r)
		changed = !slices.Equal(before, r.Members())
		if raftwire.IsRejection(err) && r.CheckMembersIndex(expectedIndex) != nil {
			return raftwire.ErrMembersChanged // any other error would imply that no earlier attempt took effect
		}
		if err != nil || changed {
			return err
		}
		return n.awaitMembershipCommit(ctx, r, term)
	})
	return changed, err
}

// awaitMembershipCommit waits for the current configuration to commit in this term. A retried request may find
// its change already in the log, but an uncommitted entry can still be lost in a leader change.
func (n *Node) awaitMembershipCommit(ctx context.Context, r *raftwire.Raft, term uint64) error {
	const interval = 50 * time.Millisecond
	for !r.IsMembershipCommitted() && r.IsLeader() && ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-n.deps.Clocks.Mono.After(interval):
		}
	}
	if !r.IsMembershipCommitted() || r.Term() != term {
		return fmt.Errorf("%w: the latest membership change may not be committed; retry the request", raftwire.ErrUnknownOutcome)
	}
	return nil
}

const membershipRequestTimeout = 15 * time.Second

// isConnectedTo reports whether node is the local node or a connected peer.
func (n *Node) isConnectedTo(node string) bool {
	return node == n.cfg.Node || n.peers.IsConnected(node)
}

// peerPollTimeout is the time limit for a liveness check.
const peerPollTimeout = time.Second

func (n *Node) isResponsive(node string) bool { return n.responsiveNodes(node)[node] }

// responsiveNodes checks the liveness of several nodes in parallel. An open connection is not enough,
// because it can outlive the remote process by several seconds.
func (n *Node) responsiveNodes(nodes ...string) map[string]bool {
	return n.pollRespondingNodes(nodes, &lockstepv1.PeerRequest{
		Body: &lockstepv1.PeerRequest_QuorumCheck{QuorumCheck: &lockstepv1.QuorumCheckRequest{}},
	})
}

// healthyNodes is like responsiveNodes, but excludes nodes that cannot serve requests or persist data.
func (n *Node) healthyNodes(nodes ...string) map[string]bool {
	ok := n.pollRespondingNodes(nodes, &lockstepv1.PeerRequest{
		Body: &lockstepv1.PeerRequest_Capabilities{Capabilities: &lockstepv1.CapabilitiesRequest{}},
	})
	ok[n.cfg.Node] = !n.hasLocalFailure()
	return ok
}

// pollRespondingNodes sends a request to each node and returns the set of nodes that respond in time without
// reporting a failure.
func (n *Node) pollRespondingNodes(nodes []string, request *lockstepv1.PeerRequest) map[string]bool {
	type response struct {
		node string
		ok   bool
	}
	ok := make(map[string]bool)
	responses := make(chan response, len(nodes))
	pending := 0
	for _, node := range nodes {
		if node == n.cfg.Node || !n.isConnectedTo(node) {
			ok[node] = node == n.cfg.Node
			continue
		}
		pending++
		n.peerRPC.SendRequest(node, proto.CloneOf(request), func(reply *lockstepv1.PeerReply) {
			responses <- response{node, reply != nil && !reply.GetCapabilities().GetHasLocalFailure()}
		})
	}
	if pending == 0 {
		return ok
	}
	timer := n.deps.Clocks.Mono.NewTimer(peerPollTimeout)
	defer timer.Stop()
	for range pending {
		select {
		case r := <-responses:
			ok[r.node] = r.ok
		case <-timer.Chan():
			return ok
		}
	}
	return ok
}

// ListMembers implements serve.MembershipManager.
func (n *Node) ListMembers() *lockstepv1.MemberList {
	list := new(lockstepv1.MemberList)
	responsive := n.responsiveNodes(memberNamesExcept(n.Members(), "")...)
	// Read the version before the members, so that it is never newer than the list.
	if r := n.raft.Load(); r != nil {
		list.Version = &lockstepv1.MembershipVersion{Index: r.MembersIndex(), Term: r.Term()}
	}
	for _, m := range n.Members() {
		list.Members = append(list.Members, &lockstepv1.MemberInfo{
			Member: &lockstepv1.Member{Node: m.Node, Address: m.Address, Voter: m.IsVoter}, Joining: m.IsJoining,
			DiskId: m.DiskID, Replaces: m.ReplacesNode,
			Leader: m.Node == n.cfg.Node, Connected: responsive[m.Node],
		})
	}
	return list
}

// ChangeMember implements serve.MembershipManager. It runs to completion even if the client
// disconnects. The client may retry through another node, and waiting is the only way to find out
// which request made the change.
func (n *Node) ChangeMember(c *lockstepv1.ChangeMember) (changed bool, err error) {
	ctx, cancel := n.newTimeoutContext(membershipRequestTimeout)
	defer cancel()
	changed, err = n.dispatchMemberChange(ctx, c)
	if transferred := (leadershipTransferredError{}); c.GetChange() == lockstepv1.ChangeMember_CHANGE_TRANSFER &&
		errors.As(err, &transferred) {
		c.Node, changed = transferred.newLeader, true
	}
	return changed, err
}

func (n *Node) dispatchMemberChange(ctx context.Context, c *lockstepv1.ChangeMember) (changed bool, err error) {
	expectedIndex := c.GetVersion().GetIndex()
	switch c.GetChange() {
	case lockstepv1.ChangeMember_CHANGE_ADD:
		return n.addMember(ctx, expectedIndex, c.GetNode(), c.GetAddress(), true /* withVote */)
	case lockstepv1.ChangeMember_CHANGE_ADD_REPLICA:
		return n.addMember(ctx, expectedIndex, c.GetNode(), c.GetAddress(), false /* withVote */)
	case lockstepv1.ChangeMember_CHANGE_PROMOTE:
		return n.promoteMember(ctx, expectedIndex, c.GetNode())
	case lockstepv1.ChangeMember_CHANGE_DEMOTE:
		return n.demoteMember(ctx, expectedIndex, c.GetNode())
	case lockstepv1.ChangeMember_CHANGE_REPLACE:
		if c.GetReplacedNode() != "" {
			return n.replaceVoter(ctx, expectedIndex, c.GetReplacedNode(), c.GetNode(), c.GetAddress())
		}
		return n.replaceMemberDisk(ctx, expectedIndex, c.GetNode(), c.GetExpectedDiskId())
	case lockstepv1.ChangeMember_CHANGE_SET_ADDRESS:
		return n.setMemberAddress(ctx, expectedIndex, c.GetNode(), c.GetAddress(), c.GetForce())
	case lockstepv1.ChangeMember_CHANGE_REMOVE:
		return n.removeMember(ctx, expectedIndex, c.GetNode())
	case lockstepv1.ChangeMember_CHANGE_TRANSFER:
		return n.transferLeadershipInTerm(ctx, expectedIndex, c.GetExpectedLeader(), c.GetNode(), c.GetVersion().GetTerm())
	case lockstepv1.ChangeMember_CHANGE_UNSPECIFIED:
	}
	return false, fmt.Errorf("nodes: unsupported membership change %s; the client may be newer than the server", c.GetChange())
}
