package nodes

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"lockstep/engine"
	"lockstep/internal/prose"
	"lockstep/nodes/group/raftwire"
)

// This file contains the safety checks for membership changes. Errors have the form "problem; next step".

// member looks up a member by node ID. It returns ErrNoMember if there is no such member.
func member(r *raftwire.Raft, node string) (raftwire.Server, error) {
	if m, found := memberOf(r, node); found {
		return m, nil
	}
	return raftwire.Server{}, noMember(r, node)
}

func noMember(r *raftwire.Raft, node string) error {
	return fmt.Errorf("%w: %s; the members are %s", ErrNoMember, node, strings.Join(namesOf(r.Members(), ""), ", "))
}

// checkPlacement validates a node name and address, and returns the existing member with that name, if
// any. The address must not be used by any other member, except the one being replaced.
func checkPlacement(r *raftwire.Raft, node, address, old string) (m raftwire.Server, found bool, err error) {
	if prose.ShellArg(node, "") == "" || len(node) > engine.MaxNodeNameBytes { // member names appear in suggested commands
		return m, false, fmt.Errorf("nodes: invalid node name %q: use 1 to %d letters, digits and dashes", node, engine.MaxNodeNameBytes)
	}
	if err := raftwire.CheckAddress(address); err != nil {
		return m, false, err
	}
	for _, other := range r.Members() {
		if other.Node != node && other.Node != old && other.Address == address {
			return m, false, fmt.Errorf("%w: %s is at %s; each node needs a unique address", ErrMember, other.Node, address)
		}
	}
	m, found = memberOf(r, node)
	return m, found, nil
}

func elsewhere(m raftwire.Server) error {
	return fmt.Errorf("%w: %s is at %s; to move it, run `lockstep members set-address %s ADDRESS`", ErrMember, m.Node, m.Address, m.Node)
}

// checkNoChangePending returns an error if any member other than node is joining or replacing a voter.
func checkNoChangePending(r *raftwire.Raft, node string) error {
	for _, m := range r.Members() {
		if m.Node != node && (m.Joining || m.Replaces != "") {
			return joins(m)
		}
	}
	return nil
}

// checkNotBeingReplaced returns an error if node is being replaced and is therefore about to be removed.
func checkNotBeingReplaced(r *raftwire.Raft, node string) error {
	for _, m := range r.Members() {
		if m.Replaces == node {
			return fmt.Errorf("%w: %s is replacing %s; wait for it to finish, or run `lockstep members remove %s`",
				ErrChanging, m.Node, node, m.Node)
		}
	}
	return nil
}

func joins(m raftwire.Server) error {
	return fmt.Errorf("%w: %s is still joining; wait until it is a voter, or run `lockstep members remove %s`", ErrChanging, m.Node, m.Node)
}

// checkRemovable returns an error if the remaining healthy voters would not form a quorum without m,
// or if m is up and another member is still joining.
func (n *Node) checkRemovable(r *raftwire.Raft, m raftwire.Server) error {
	left, silent := n.without(r, m.Node)
	switch run := left - len(silent); {
	case left == 0:
		return fmt.Errorf("%w: %s is the last voter; add another node first", ErrNoQuorum, m.Node)
	case run <= left/2:
		return fmt.Errorf("%w: without %s, only %d of its %d voters would be healthy; start or repair %s first, or add a node",
			ErrNoQuorum, m.Node, run, left, strings.Join(silent, " and "))
	case n.responds(m.Node):
		return checkNoChangePending(r, m.Node)
	}
	return nil
}

// checkMove returns an error if m is not yet reachable at its new address and the other voters cannot form a
// quorum at their stored addresses. It dials them again, because existing connections survive address changes.
func (n *Node) checkMove(ctx context.Context, r *raftwire.Raft, m raftwire.Server, address string) error {
	if !m.Voter {
		return nil
	}
	addresses := map[string]string{m.Node: address}
	voters := r.Voters()
	for _, v := range voters {
		if v.Node != m.Node {
			addresses[v.Node] = v.Address
		}
	}
	responses := n.peers.IntroductionsAt(ctx, addresses)
	if ctx.Err() != nil { // the probes may have been skipped
		return context.Cause(ctx)
	}
	var lost []string
	for _, v := range voters {
		if v.Node != m.Node && responses[v.Node] == nil {
			lost = append(lost, v.Node+" at "+v.Address)
		}
	}
	if responses[m.Node] != nil || len(lost) == 0 || len(voters)-1-len(lost) > len(voters)/2 {
		return nil
	}
	return fmt.Errorf("%w: %s is not reachable at %s yet, and neither is %s; "+
		"correct the addresses, or start the nodes there; if they are down on purpose, add --force",
		ErrNoQuorum, m.Node, address, strings.Join(lost, " or "))
}

// without returns how many voters there are besides node, and which of them are unreachable or failing.
func (n *Node) without(r *raftwire.Raft, node string) (left int, silent []string) {
	others := namesOf(r.Voters(), node)
	runs := n.healthyNodes(others...)
	return len(others), slices.DeleteFunc(others, func(other string) bool { return runs[other] })
}

// hasQuorumWithout reports whether a majority of the other voters are healthy.
func (n *Node) hasQuorumWithout(r *raftwire.Raft, node string) bool {
	left, silent := n.without(r, node)
	return left-len(silent) > left/2
}

// withdraw removes or demotes a node by calling the given function. If the target is this node, it
// transfers leadership instead.
func (n *Node) withdraw(ctx context.Context, r *raftwire.Raft, node string, take func(context.Context, string) error) error {
	if err := r.CheckMembersIndex(ctx); err != nil {
		return err
	}
	if node == n.cfg.Node {
		return n.handOver(ctx, r, "")
	}
	return take(ctx, node)
}

// handOver transfers leadership to the given node, or to the most up-to-date healthy voter. It returns
// an error even on success, because the caller has to continue on the new leader.
func (n *Node) handOver(ctx context.Context, r *raftwire.Raft, to string) error {
	if to == "" {
		var most uint64
		for _, m := range r.Voters() {
			if stored := n.identity.Load().Stored(m.Node, m.Disk) + 1; m.Node != n.cfg.Node && stored > most && n.healthyNodes(m.Node)[m.Node] {
				to, most = m.Node, stored
			}
		}
	}
	if to == "" {
		return fmt.Errorf("%w: no other voter; start or repair one, or add a node", ErrUnresponsive)
	}
	err := r.Transfer(ctx, to)
	if raftwire.IsRejection(err) {
		return fmt.Errorf("%w: %s did not take over in time; try again, or choose another node", ErrTransferFailed, to)
	}
	if err != nil {
		return err
	}
	return handedOverError{n.cfg.Node, to}
}

// handedOverError reports a successful leadership transfer.
type handedOverError struct{ from, to string }

func (e handedOverError) Error() string {
	return fmt.Sprintf("%v: %s handed over to %s", raftwire.ErrNotLeader, e.from, e.to)
}

func (handedOverError) Unwrap() error { return raftwire.ErrNotLeader }
