package nodes

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"lockstep/engine"
	"lockstep/internal/prose"
	"lockstep/nodes/group/raftwire"
)

// This file contains the safety checks for membership changes. Errors have the form "problem; next step".

// requireMember looks up a member by node ID. It returns ErrMemberNotFound if there is no such member.
func requireMember(r *raftwire.Raft, node string) (raftwire.Server, error) {
	if m, found := findMember(r, node); found {
		return m, nil
	}
	return raftwire.Server{}, newMemberNotFoundError(r, node)
}

func newMemberNotFoundError(r *raftwire.Raft, node string) error {
	return fmt.Errorf("%w: %s; the members are %s", ErrMemberNotFound, node, strings.Join(memberNamesExcept(r.Members(), ""), ", "))
}

// checkNameAndAddress validates a node name and address, and returns the existing member with that name, if
// any. The address must not be used by any other member, except the one being replaced.
func checkNameAndAddress(r *raftwire.Raft, node, address, old string) (m raftwire.Server, found bool, err error) {
	if !prose.IsShellLiteral(node) || len(node) > engine.MaxNodeNameBytes { // member names appear in suggested commands
		return m, false, fmt.Errorf("nodes: invalid node name %q: use 1 to %d letters, digits and dashes", node, engine.MaxNodeNameBytes)
	}
	if err := raftwire.CheckAddress(address); err != nil {
		return m, false, err
	}
	for _, other := range r.Members() {
		if other.Node != node && other.Node != old && other.Address == address {
			return m, false, fmt.Errorf("%w: %s is at %s; each node needs a unique address", ErrAlreadyMember, other.Node, address)
		}
	}
	m, found = findMember(r, node)
	return m, found, nil
}

func newAddressMismatchError(m raftwire.Server) error {
	return fmt.Errorf("%w: %s is at %s; to move it, run `lockstep members set-address %s ADDRESS`",
		ErrAlreadyMember, m.Node, m.Address, m.Node)
}

// checkNoChangePending returns an error if any member other than node is joining or replacing a voter.
func checkNoChangePending(r *raftwire.Raft, node string) error {
	for _, m := range r.Members() {
		if m.Node != node && (m.IsJoining || m.ReplacesNode != "") {
			return newStillJoiningError(m)
		}
	}
	return nil
}

func checkNotBeingReplaced(r *raftwire.Raft, node string) error {
	for _, m := range r.Members() {
		if m.ReplacesNode == node {
			return fmt.Errorf("%w: %s is replacing %s; wait for it to finish, or run `lockstep members remove %s`",
				ErrChangeInProgress, m.Node, node, m.Node)
		}
	}
	return nil
}

func newStillJoiningError(m raftwire.Server) error {
	return fmt.Errorf("%w: %s is still joining; wait until it is a voter, or run `lockstep members remove %s`",
		ErrChangeInProgress, m.Node, m.Node)
}

// checkVoterRemovable returns an error if the remaining healthy voters would not form a quorum without m,
// or if m is up and another member is still joining.
func (n *Node) checkVoterRemovable(r *raftwire.Raft, m raftwire.Server) error {
	remaining, unhealthy := n.otherVotersHealth(r, m.Node)
	switch healthy := remaining - len(unhealthy); {
	case remaining == 0:
		return fmt.Errorf("%w: %s is the last voter; add another node first", ErrWouldLoseQuorum, m.Node)
	case healthy <= remaining/2:
		return fmt.Errorf("%w: without %s, only %d of its %d voters would be healthy; start or repair %s first, or add a node",
			ErrWouldLoseQuorum, m.Node, healthy, remaining, strings.Join(unhealthy, " and "))
	case n.isResponsive(m.Node):
		return checkNoChangePending(r, m.Node)
	}
	return nil
}

// checkAddressChange returns an error if m is not yet reachable at its new address and the other
// voters cannot form a quorum at their stored addresses. It dials them again, because existing
// connections survive address changes.
func (n *Node) checkAddressChange(ctx context.Context, r *raftwire.Raft, m raftwire.Server, address string) error {
	if !m.IsVoter {
		return nil
	}
	addresses := map[string]string{m.Node: address}
	voters := r.Voters()
	for _, v := range voters {
		if v.Node != m.Node {
			addresses[v.Node] = v.Address
		}
	}
	responses := n.peers.ProbeNodes(ctx, addresses)
	if ctx.Err() != nil { // the probes may have been skipped
		return context.Cause(ctx)
	}
	var unreachable []string
	for _, v := range voters {
		if v.Node != m.Node && responses[v.Node] == nil {
			unreachable = append(unreachable, v.Node+" at "+v.Address)
		}
	}
	if responses[m.Node] != nil || len(unreachable) == 0 || len(voters)-1-len(unreachable) > len(voters)/2 {
		return nil
	}
	return fmt.Errorf("%w: %s is not reachable at %s yet, and neither is %s; "+
		"correct the addresses, or start the nodes there; if they are down on purpose, add --force",
		ErrWouldLoseQuorum, m.Node, address, strings.Join(unreachable, " or "))
}

// otherVotersHealth returns how many voters there are besides node, and which of them are unreachable or failing.
func (n *Node) otherVotersHealth(r *raftwire.Raft, node string) (remaining int, unhealthy []string) {
	others := memberNamesExcept(r.Voters(), node)
	healthy := n.healthyNodes(others...)
	return len(others), slices.DeleteFunc(others, func(other string) bool { return healthy[other] })
}

// hasQuorumWithout reports whether a majority of the other voters are healthy.
func (n *Node) hasQuorumWithout(r *raftwire.Raft, node string) bool {
	remaining, unhealthy := n.otherVotersHealth(r, node)
	return remaining-len(unhealthy) > remaining/2
}

// removeOrStepDown removes or demotes a node by calling the given function. If the target is this node, it
// transfers leadership instead.
func (n *Node) removeOrStepDown(ctx context.Context, r *raftwire.Raft, node string, expectedIndex uint64,
	remove func(ctx context.Context, node string, expectedIndex uint64) error,
) error {
	if err := r.CheckMembersIndex(expectedIndex); err != nil {
		return err
	}
	if node == n.cfg.Node {
		return n.transferToHealthyVoter(ctx, r, "")
	}
	return remove(ctx, node, expectedIndex)
}

// transferToHealthyVoter transfers leadership to the given node, or to the most up-to-date healthy
// voter. It returns an error even on success, because the caller has to continue on the new leader.
func (n *Node) transferToHealthyVoter(ctx context.Context, r *raftwire.Raft, to string) error {
	if to == "" {
		var bestIndex uint64
		for _, m := range r.Voters() {
			if stored := n.identity.Load().AckedIndex(m.Node, m.DiskID) + 1; m.Node != n.cfg.Node &&
				stored > bestIndex && n.healthyNodes(m.Node)[m.Node] {
				to, bestIndex = m.Node, stored
			}
		}
	}
	if to == "" {
		return fmt.Errorf("%w: no other voter; start or repair one, or add a node", ErrNodeUnresponsive)
	}
	if err := n.awaitCatchUp(ctx, r, to); err != nil {
		return err
	}
	err := r.TransferLeadership(ctx, to)
	if raftwire.IsRejection(err) {
		return fmt.Errorf("%w: %s did not take over in time; try again, or choose another node", ErrLeaderTransferFailed, to)
	}
	if err != nil {
		return err
	}
	return leadershipTransferredError{n.cfg.Node, to}
}

// awaitCatchUp waits up to CallTimeout for a follower to store the entries that are already committed. A
// transfer to a lagging follower would block writes, and a second one could halt the leader (raftwire rule U3).
func (n *Node) awaitCatchUp(ctx context.Context, r *raftwire.Raft, node string) error {
	const interval = 10 * time.Millisecond
	identityMgr, committed, began := n.identity.Load(), r.CommitIndex(), n.deps.Clocks.Mono.Now()
	for r.IsLeader() && identityMgr.AckedIndex(node, identityMgr.DiskID(node)) < committed {
		if n.deps.Clocks.Mono.Since(began) > n.cfg.CallTimeout {
			return fmt.Errorf("%w: %s is still catching up; see `lockstep status`, or choose another node", ErrLeaderTransferFailed, node)
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-n.deps.Clocks.Mono.After(interval):
		}
	}
	return nil
}

type leadershipTransferredError struct{ oldLeader, newLeader string }

func (e leadershipTransferredError) Error() string {
	return fmt.Sprintf("%v: %s handed over to %s", raftwire.ErrNotLeader, e.oldLeader, e.newLeader)
}

func (leadershipTransferredError) Unwrap() error { return raftwire.ErrNotLeader }
