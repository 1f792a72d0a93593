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

// Add adds a node to the cluster. It becomes a voter once it is running and has caught up.
func (n *Node) Add(ctx context.Context, node, address string) error {
	_, err := n.add(ctx, node, address, true)
	return err
}

// AddReplica adds a non-voting member, which serves watches and stale reads.
func (n *Node) AddReplica(ctx context.Context, node, address string) error {
	_, err := n.add(ctx, node, address, false)
	return err
}

func (n *Node) add(ctx context.Context, node, address string, withVote bool) (changed bool, err error) {
	return n.change(ctx, func(r *raftwire.Raft) error {
		m, found, err := checkPlacement(r, node, address, "")
		switch {
		case err != nil:
			return err
		case found && m.Address != address:
			return elsewhere(m)
		case found && withVote == (m.Voter || m.Joining):
			return nil // already in the requested state
		case m.Voter || m.Joining:
			return fmt.Errorf("%w: %s is a voter, or is about to become one; to make it a replica, run `lockstep members demote %s`",
				ErrMember, node, node)
		}
		if err := checkNotBeingReplaced(r, node); err != nil {
			return err
		}
		return r.Put(ctx, raftwire.Server{Node: node, Address: address, Disk: m.Disk, Joining: withVote})
	})
}

// promote makes a replica a voter once it has caught up.
func (n *Node) promote(ctx context.Context, node string) (changed bool, err error) {
	return n.change(ctx, func(r *raftwire.Raft) error {
		m, err := member(r, node)
		if err != nil || m.Voter || m.Joining {
			return err
		}
		if err := checkNotBeingReplaced(r, node); err != nil {
			return err
		}
		m.Joining = true
		return r.Put(ctx, m)
	})
}

// demote makes a member a non-voting replica. It fails if the member is needed for quorum.
func (n *Node) demote(ctx context.Context, node string) (changed bool, err error) {
	return n.change(ctx, func(r *raftwire.Raft) error {
		m, err := member(r, node)
		switch {
		case err != nil:
			return err
		case !m.Voter && !m.Joining:
			return nil
		case !m.Voter:
			m.Joining, m.Replaces = false, ""
			return r.Put(ctx, m)
		case m.Joining || m.Replaces != "":
			return joins(m)
		}
		if err := n.checkRemovable(r, m); err != nil {
			return err
		}
		return n.withdraw(ctx, r, node, r.Demote)
	})
}

// replaceDisk lets a member rejoin with a new disk after the old one was lost, wiped or rolled back. The
// member cannot vote until it has caught up. An empty lostDisk matches any disk.
func (n *Node) replaceDisk(ctx context.Context, node, lostDisk string) (changed bool, err error) {
	return n.change(ctx, func(r *raftwire.Raft) error {
		m, err := member(r, node)
		if err != nil {
			return err
		}
		if lostDisk != "" && m.Disk != lostDisk {
			return nil // already in progress or done
		}
		switch runs := n.responds(node); {
		case !m.Voter && (m.Disk == "" || m.Joining && runs):
			return nil // the new disk has not been seen yet, or is catching up
		case runs:
			return fmt.Errorf("%w: %s does not need to be replaced; if another machine is also configured as %s, give it a different name",
				ErrInPlace, node, node)
		}
		return r.Put(ctx, raftwire.Server{Node: node, Address: m.Address, Joining: m.Voter || m.Joining, Replaces: m.Replaces})
	})
}

// replaceBy replaces an existing voter, which may be down, with a new node. The new node joins as a
// non-voter. Once it has caught up, reconcileMembers promotes it and removes the old voter. The
// address may be empty if the new node is already a replica.
func (n *Node) replaceBy(ctx context.Context, old, node, address string) (changed bool, err error) {
	return n.change(ctx, func(r *raftwire.Raft) error {
		if m, found := memberOf(r, node); address == "" {
			if !found {
				return fmt.Errorf("%w: %s; specify its address to add it as a replacement for %s", ErrNoMember, node, old)
			}
			address = m.Address
		}
		m, found, err := checkPlacement(r, node, address, old)
		if err != nil {
			return err
		}
		lost, stays := memberOf(r, old)
		switch {
		case m.Replaces == old, m.Voter && !stays:
			return nil // already in progress or done
		case node == old:
			return fmt.Errorf("%w: %s cannot replace itself; to rejoin with a new disk, run `lockstep members replace %s`",
				ErrMember, node, node)
		case found && m.Address != address:
			return elsewhere(m)
		case m.Voter:
			return fmt.Errorf("%w: %s is already a voter; to remove %s, run `lockstep members remove %s`", ErrMember, node, old, old)
		case !stays:
			return noMember(r, old)
		case !lost.Voter:
			return fmt.Errorf("%w: %s; remove it and add %s instead", ErrNoVote, old, node)
		}
		if err := checkNoChangePending(r, node); err != nil {
			return err
		}
		return r.Put(ctx, raftwire.Server{Node: node, Address: address, Disk: m.Disk, Joining: true, Replaces: old})
	})
}

// setAddress changes a member's address. Unless force is set, it returns ErrNoQuorum if too few voters
// are reachable at their stored addresses. This keeps a series of typos from breaking quorum.
func (n *Node) setAddress(ctx context.Context, node, address string, force bool) (changed bool, err error) {
	return n.change(ctx, func(r *raftwire.Raft) error {
		if _, err := member(r, node); err != nil {
			return err
		}
		m, _, err := checkPlacement(r, node, address, "")
		if err != nil || m.Address == address {
			return err
		}
		if n.responds(node) && n.peers.RunsAt(ctx, node, address) {
			return fmt.Errorf("%w: running at both %s and %s; stop the instance that uses the copied data directory, then delete the copy",
				ErrDuplicateNode, m.Address, address)
		}
		if !force {
			if err := n.checkMove(ctx, r, m, address); err != nil {
				return err
			}
		}
		if ctx.Err() != nil { // RunsAt may have skipped its probe
			return context.Cause(ctx)
		}
		m.Address = address
		return r.Put(ctx, m)
	})
}

// remove removes a member, unless its vote is needed for quorum. If asked to remove itself, the leader
// transfers leadership and returns raftwire.ErrNotLeader, and the caller must retry on the new leader.
func (n *Node) remove(ctx context.Context, node string) (changed bool, err error) {
	return n.change(ctx, func(r *raftwire.Raft) error {
		m, found := memberOf(r, node)
		if !found {
			return nil
		}
		if m.Voter {
			if err := n.checkRemovable(r, m); err != nil {
				return err
			}
		}
		return n.withdraw(ctx, r, node, r.Remove)
	})
}

// handOverInTerm transfers leadership from one node to another. If to is empty, it picks the most up-to-date
// reachable voter. Term 0 matches any term. After a successful transfer it returns raftwire.ErrNotLeader, and a
// retry on the new leader is a no-op.
func (n *Node) handOverInTerm(ctx context.Context, from, to string, term uint64) (changed bool, err error) {
	return n.change(ctx, func(r *raftwire.Raft) error {
		if to == n.cfg.Node || to == "" && from != n.cfg.Node {
			return nil
		}
		if term != 0 && term != r.Term() {
			return raftwire.ErrMembersChanged
		}
		if to != "" {
			m, err := member(r, to)
			switch {
			case err != nil:
				return err
			case !m.Voter:
				return fmt.Errorf("%w: %s cannot become the leader; run `lockstep members promote %s` first", ErrNoVote, to, to)
			case !n.healthyNodes(to)[to]:
				return fmt.Errorf("%w: %s; see `lockstep status`, or choose another node", ErrUnresponsive, to)
			}
		}
		return n.handOver(ctx, r, to)
	})
}

func memberOf(r *raftwire.Raft, node string) (member raftwire.Server, found bool) {
	for _, m := range r.Members() {
		if m.Node == node {
			return m, true
		}
	}
	return raftwire.Server{}, false
}

func namesOf(members []raftwire.Server, except string) (names []string) {
	for _, m := range members {
		if m.Node != except {
			names = append(names, m.Node)
		}
	}
	return names
}

// change runs f while holding the membership lock, so that f sees the current members. It reports
// whether the membership changed, even if it also returns an error.
func (n *Node) change(ctx context.Context, f func(*raftwire.Raft) error) (changed bool, err error) {
	n.changing <- struct{}{}
	defer func() { <-n.changing }()
	err = n.withRaft(func(r *raftwire.Raft) error {
		if !r.Leading() {
			return raftwire.ErrNotLeader
		}
		term, before := r.Term(), r.Members()
		err := f(r)
		changed = !slices.Equal(before, r.Members())
		if raftwire.IsRejection(err) && r.CheckMembersIndex(ctx) != nil {
			return raftwire.ErrMembersChanged // any other error would imply that no earlier attempt took effect
		}
		if err != nil || changed {
			return err
		}
		return n.awaitCommit(ctx, r, term)
	})
	return changed, err
}

// awaitCommit waits for the current configuration to commit in this term. A retried request may find
// its change already in the log, but an uncommitted entry can still be lost in a leader change.
func (n *Node) awaitCommit(ctx context.Context, r *raftwire.Raft, term uint64) error {
	const interval = 50 * time.Millisecond
	for !r.Agreed() && r.Leading() && ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-n.deps.Clocks.Mono.After(interval):
		}
	}
	if !r.Agreed() || r.Term() != term {
		return fmt.Errorf("%w: the latest membership change may not be committed; retry the request", raftwire.ErrUnknownOutcome)
	}
	return nil
}

// requestTimeout is the time limit for a membership request.
const requestTimeout = 15 * time.Second

// connected reports whether node is the local node or a connected peer.
func (n *Node) connected(node string) bool {
	return node == n.cfg.Node || n.peers.IsConnected(node)
}

// responseTimeout is the time limit for a liveness check.
const responseTimeout = time.Second

// responds reports whether a node passes a liveness check.
func (n *Node) responds(node string) bool { return n.responsive(node)[node] }

// responsive checks the liveness of several nodes in parallel. An open connection is not enough,
// because it can outlive the remote process by several seconds.
func (n *Node) responsive(nodes ...string) map[string]bool {
	return n.poll(nodes, &lockstepv1.PeerRequest{Body: &lockstepv1.PeerRequest_QuorumCheck{QuorumCheck: &lockstepv1.QuorumCheckRequest{}}})
}

// healthyNodes is like responsive, but excludes nodes that cannot serve requests or persist data.
func (n *Node) healthyNodes(nodes ...string) map[string]bool {
	ok := n.poll(nodes, &lockstepv1.PeerRequest{Body: &lockstepv1.PeerRequest_Capabilities{Capabilities: &lockstepv1.CapabilitiesRequest{}}})
	ok[n.cfg.Node] = !n.failing()
	return ok
}

// poll sends a request to each node and returns the set of nodes that respond in time without
// reporting a failure.
func (n *Node) poll(nodes []string, request *lockstepv1.PeerRequest) map[string]bool {
	type response struct {
		node string
		runs bool
	}
	runs := make(map[string]bool)
	responses := make(chan response, len(nodes))
	asked := 0
	for _, node := range nodes {
		if node == n.cfg.Node || !n.connected(node) {
			runs[node] = node == n.cfg.Node
			continue
		}
		asked++
		n.asker.Ask(node, proto.CloneOf(request), func(reply *lockstepv1.PeerReply) {
			responses <- response{node, reply != nil && !reply.GetCapabilities().GetHasLocalFailure()}
		})
	}
	if asked == 0 {
		return runs
	}
	timer := n.deps.Clocks.Mono.NewTimer(responseTimeout)
	defer timer.Stop()
	for range asked {
		select {
		case a := <-responses:
			runs[a.node] = a.runs
		case <-timer.Chan():
			return runs
		}
	}
	return runs
}

// ListMembers implements serve.Members.
func (n *Node) ListMembers() *lockstepv1.MemberList {
	list := new(lockstepv1.MemberList)
	runs := n.responsive(namesOf(n.Members(), "")...)
	// Read the version before the members, so that it is never newer than the list.
	if r := n.raft.Load(); r != nil {
		list.Version = &lockstepv1.MembershipVersion{Index: r.MembersIndex(), Term: r.Term()}
	}
	for _, m := range n.Members() {
		list.Members = append(list.Members, &lockstepv1.MemberInfo{
			Member: &lockstepv1.Member{Node: m.Node, Address: m.Address, Voter: m.Voter}, Joining: m.Joining, DiskId: m.Disk, Replaces: m.Replaces,
			Leader: m.Node == n.cfg.Node, Connected: runs[m.Node],
		})
	}
	return list
}

// ChangeMember implements serve.Members. It runs to completion even if the client disconnects. The client may
// retry through another node, and waiting is the only way to find out which request made the change.
func (n *Node) ChangeMember(c *lockstepv1.ChangeMember) (made bool, err error) {
	ctx, cancel := n.timeout(requestTimeout)
	defer cancel()
	made, err = n.changeMember(ctx, c)
	if over := (handedOverError{}); c.GetChange() == lockstepv1.ChangeMember_CHANGE_TRANSFER && errors.As(err, &over) {
		c.Node, made = over.to, true
	}
	return made, err
}

func (n *Node) changeMember(ctx context.Context, c *lockstepv1.ChangeMember) (changed bool, err error) {
	ctx = raftwire.WithMembersIndex(ctx, c.GetVersion().GetIndex())
	switch c.GetChange() {
	case lockstepv1.ChangeMember_CHANGE_ADD:
		return n.add(ctx, c.GetNode(), c.GetAddress(), true /* withVote */)
	case lockstepv1.ChangeMember_CHANGE_ADD_REPLICA:
		return n.add(ctx, c.GetNode(), c.GetAddress(), false /* withVote */)
	case lockstepv1.ChangeMember_CHANGE_PROMOTE:
		return n.promote(ctx, c.GetNode())
	case lockstepv1.ChangeMember_CHANGE_DEMOTE:
		return n.demote(ctx, c.GetNode())
	case lockstepv1.ChangeMember_CHANGE_REPLACE:
		if c.GetReplacedNode() != "" {
			return n.replaceBy(ctx, c.GetReplacedNode(), c.GetNode(), c.GetAddress())
		}
		return n.replaceDisk(ctx, c.GetNode(), c.GetExpectedDiskId())
	case lockstepv1.ChangeMember_CHANGE_SET_ADDRESS:
		return n.setAddress(ctx, c.GetNode(), c.GetAddress(), c.GetForce())
	case lockstepv1.ChangeMember_CHANGE_REMOVE:
		return n.remove(ctx, c.GetNode())
	case lockstepv1.ChangeMember_CHANGE_TRANSFER:
		return n.handOverInTerm(ctx, c.GetExpectedLeader(), c.GetNode(), c.GetVersion().GetTerm())
	case lockstepv1.ChangeMember_CHANGE_UNSPECIFIED:
	}
	return false, fmt.Errorf("nodes: unsupported membership change %s; the client may be newer than the server", c.GetChange())
}
