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

// This file holds the membership changes that operators request. Each request writes at most one
// log entry: it either happened or did not, and repeating it is harmless. The current leader
// carries out the steps that follow, see reconcileMembers.

// Add adds a node to the cluster. The node gets a vote as soon as it runs and has caught up.
func (n *Node) Add(ctx context.Context, node, address string) error {
	return n.add(ctx, node, address, true)
}

// AddReplica adds a node that gets no vote. It serves watches and stale reads.
func (n *Node) AddReplica(ctx context.Context, node, address string) error {
	return n.add(ctx, node, address, false)
}

func (n *Node) add(ctx context.Context, node, address string, withVote bool) error {
	return n.change(ctx, func(r *raftwire.Raft) error {
		m, found, err := checkPlacement(r, node, address, "")
		switch {
		case err != nil:
			return err
		case found && m.Address != address:
			return elsewhere(m)
		case found && withVote == (m.Voter || m.Joining):
			return nil // it is what was asked for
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

// Promote gives a replica a vote as soon as it has caught up.
func (n *Node) Promote(ctx context.Context, node string) error {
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

// Demote makes a member a replica, unless the cluster needs its vote.
func (n *Node) Demote(ctx context.Context, node string) error {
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

// Replace gives a member a new disk, after the old one was lost, wiped or restored from an old
// copy. The member has no vote until it has caught up.
func (n *Node) Replace(ctx context.Context, node string) error {
	return n.change(ctx, func(r *raftwire.Raft) error {
		m, err := member(r, node)
		if err != nil {
			return err
		}
		switch runs := n.responds(node); {
		case !m.Voter && (m.Disk == "" || m.Joining && runs):
			return nil // the new disk has not been seen yet, or is catching up
		case runs:
			return fmt.Errorf("%w: %s needs no replacement; if another machine asks for one, it has the configuration of %s: give it its own",
				ErrInPlace, node, node)
		}
		return r.Put(ctx, raftwire.Server{Node: node, Address: m.Address, Joining: m.Voter || m.Joining, Replaces: m.Replaces})
	})
}

// ReplaceBy lets a node take the place of old, which has a vote and may be lost. The node joins
// without a vote. When it has caught up, it gets a vote, and old is removed; see reconcileMembers. The
// address may be empty if the node is a replica already.
func (n *Node) ReplaceBy(ctx context.Context, old, node, address string) error {
	return n.change(ctx, func(r *raftwire.Raft) error {
		if m, found := memberOf(r, node); address == "" {
			if !found {
				return fmt.Errorf("%w: %s; to let it take the place of %s, give its address, too", ErrNoMember, node, old)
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
			return nil // it is under way, or done
		case node == old:
			return fmt.Errorf("%w: %s cannot take its own place; if it returns with a new disk, run `lockstep members replace %s`",
				ErrMember, node, node)
		case found && m.Address != address:
			return elsewhere(m)
		case m.Voter:
			return fmt.Errorf("%w: %s has a vote of its own; to go on without %s, run `lockstep members remove %s`", ErrMember, node, old, old)
		case !stays:
			return noMember(r, old)
		case !lost.Voter:
			return fmt.Errorf("%w: %s, so nobody can take it over; remove it, and add %s", ErrNoVote, old, node)
		}
		if err := checkNoChangePending(r, node); err != nil {
			return err
		}
		return r.Put(ctx, raftwire.Server{Node: node, Address: address, Disk: m.Disk, Joining: true, Replaces: old})
	})
}

// SetAddress moves a member, with its disk, to another address. It returns ErrNoQuorum if too few voters answer at
// their addresses, unless force is set. The cluster would otherwise lose its quorum after several wrong addresses.
func (n *Node) SetAddress(ctx context.Context, node, address string, force bool) error {
	return n.change(ctx, func(r *raftwire.Raft) error {
		if _, err := member(r, node); err != nil {
			return err
		}
		m, _, err := checkPlacement(r, node, address, "")
		if err != nil || m.Address == address {
			return err
		}
		if n.responds(node) && n.peers.RunsAt(ctx, node, address) {
			return fmt.Errorf("%w: at %s and at %s; stop the process whose data directory is the copy, and delete that directory",
				ErrDuplicateNode, m.Address, address)
		}
		if !force {
			if err := n.checkMove(ctx, r, m, address); err != nil {
				return err
			}
		}
		if ctx.Err() != nil { // then RunsAt has not asked
			return context.Cause(ctx)
		}
		m.Address = address
		return r.Put(ctx, m)
	})
}

// Remove removes a member, unless the cluster needs its vote. A leader asked to remove itself
// transfers leadership and returns raftwire.ErrNotLeader. The caller then has to ask its successor.
func (n *Node) Remove(ctx context.Context, node string) error {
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

// HandOver transfers leadership from one node to another. An empty to selects the most up-to-date
// voter that answers. After a transfer, HandOver returns raftwire.ErrNotLeader, and the caller can
// ask the new leader, which has nothing left to do.
func (n *Node) HandOver(ctx context.Context, from, to string) error {
	return n.change(ctx, func(r *raftwire.Raft) error {
		if to == n.cfg.Node || to == "" && from != n.cfg.Node {
			return nil
		}
		if to != "" {
			m, err := member(r, to)
			switch {
			case err != nil:
				return err
			case !m.Voter:
				return fmt.Errorf("%w: %s, so it cannot lead; run `lockstep members promote %s` first", ErrNoVote, to, to)
			case !n.dependable(to)[to]:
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

// namesOf returns the names of the members, except that of one.
func namesOf(members []raftwire.Server, except string) (names []string) {
	for _, m := range members {
		if m.Node != except {
			names = append(names, m.Node)
		}
	}
	return names
}

// change serializes changes, so that each one is decided on the current members. It tells the request behind ctx
// whether it has changed something.
func (n *Node) change(ctx context.Context, f func(*raftwire.Raft) error) error {
	n.changing <- struct{}{}
	defer func() { <-n.changing }()
	return n.withRaft(func(r *raftwire.Raft) error {
		if !r.Leading() {
			return raftwire.ErrNotLeader
		}
		term, before := r.Term(), r.Members()
		err := f(r)
		changed := !slices.Equal(before, r.Members())
		if made, _ := ctx.Value(madeKey{}).(*bool); made != nil {
			*made = changed
		}
		if err != nil || changed {
			return err
		}
		return n.awaitCommit(ctx, r, term)
	})
}

// awaitCommit waits until the members of this leadership are committed. A repeated request has nothing to do if it finds its change
// in the log, but the next leader may not have that entry.
func (n *Node) awaitCommit(ctx context.Context, r *raftwire.Raft, term uint64) error {
	const interval = 50 * time.Millisecond
	for !r.Agreed() && r.Leading() && ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-n.deps.Clocks.Mono.After(interval):
		}
	}
	if !r.Agreed() || r.Term() != term {
		return fmt.Errorf("%w: a majority may not have the latest change of the members; repeat the request", raftwire.ErrUnknownOutcome)
	}
	return nil
}

// madeKey is the key of what change says about a request.
type madeKey struct{}

// requestTimeout bounds a change that an operator requests.
const requestTimeout = 15 * time.Second

// connected reports whether a node is this one or is connected to it.
func (n *Node) connected(node string) bool {
	return node == n.cfg.Node || n.peers.Stats().Connected[node]
}

// responseTimeout is how long a node may take to prove that it runs.
const responseTimeout = time.Second

// responds asks a node whether it runs.
func (n *Node) responds(node string) bool { return n.responsive(node)[node] }

// responsive asks nodes whether they run, all at the same time. An open connection is not a proof, because
// it may outlive the process at its other end by some seconds.
func (n *Node) responsive(nodes ...string) map[string]bool {
	return n.poll(nodes, &lockstepv1.PeerRequest{Body: &lockstepv1.PeerRequest_Confirm{Confirm: &lockstepv1.ConfirmRequest{}}})
}

// dependable is like responsive, but leaves out nodes that cannot serve or persist.
func (n *Node) dependable(nodes ...string) map[string]bool {
	ok := n.poll(nodes, &lockstepv1.PeerRequest{Body: &lockstepv1.PeerRequest_Abilities{Abilities: &lockstepv1.AbilitiesRequest{}}})
	ok[n.cfg.Node] = !n.failing()
	return ok
}

// poll returns the nodes that respond to a request in time, and report no failure.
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
			responses <- response{node, reply != nil && !reply.GetAbilities().GetFailing()}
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
	members := n.Members()
	runs := n.responsive(namesOf(members, "")...)
	for _, m := range members {
		list.Members = append(list.Members, &lockstepv1.MemberInfo{
			Member: &lockstepv1.Member{Node: m.Node, Address: m.Address, Voter: m.Voter}, Joining: m.Joining, Disk: m.Disk, Replaces: m.Replaces,
			Leading: m.Node == n.cfg.Node, Connected: runs[m.Node],
		})
	}
	return list
}

// ChangeMember implements serve.Members. It does not end when the client leaves, because the change continues. The client
// may have gone to another node, and repeat its request there. Whoever waits to the end knows which of the two requests
// made the change.
func (n *Node) ChangeMember(c *lockstepv1.ChangeMember) (made bool, err error) {
	ctx, cancel := n.timeout(requestTimeout)
	defer cancel()
	err = n.changeMember(context.WithValue(ctx, madeKey{}, &made), c)
	if over := (handedOverError{}); c.GetChange() == lockstepv1.ChangeMember_CHANGE_TRANSFER && errors.As(err, &over) {
		c.Node, made = over.to, true
	}
	return made, err
}

func (n *Node) changeMember(ctx context.Context, c *lockstepv1.ChangeMember) error {
	switch c.GetChange() {
	case lockstepv1.ChangeMember_CHANGE_ADD:
		return n.Add(ctx, c.GetNode(), c.GetAddress())
	case lockstepv1.ChangeMember_CHANGE_ADD_REPLICA:
		return n.AddReplica(ctx, c.GetNode(), c.GetAddress())
	case lockstepv1.ChangeMember_CHANGE_PROMOTE:
		return n.Promote(ctx, c.GetNode())
	case lockstepv1.ChangeMember_CHANGE_DEMOTE:
		return n.Demote(ctx, c.GetNode())
	case lockstepv1.ChangeMember_CHANGE_REPLACE:
		if c.GetOld() != "" {
			return n.ReplaceBy(ctx, c.GetOld(), c.GetNode(), c.GetAddress())
		}
		return n.Replace(ctx, c.GetNode())
	case lockstepv1.ChangeMember_CHANGE_SET_ADDRESS:
		return n.SetAddress(ctx, c.GetNode(), c.GetAddress(), c.GetForce())
	case lockstepv1.ChangeMember_CHANGE_REMOVE:
		return n.Remove(ctx, c.GetNode())
	case lockstepv1.ChangeMember_CHANGE_TRANSFER:
		return n.HandOver(ctx, c.GetFromLeader(), c.GetNode())
	case lockstepv1.ChangeMember_CHANGE_UNSPECIFIED:
	}
	return fmt.Errorf("nodes: this node does not know the change %s: is the client newer than the node?", c.GetChange())
}
