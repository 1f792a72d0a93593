package raftwire

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/raft"
)

// Raft replicates an ID and an address for each member. The ID of the member's disk is appended to
// the address, as in "10.0.0.1:7411#6b1f...", so that address and disk change together. A "+" behind
// it means that the member is joining, and "=n3" that it takes the place of n3.
const (
	diskMark     = "#"
	joiningMark  = "+"
	replacesMark = "="
)

// place returns the member's address as Raft's configuration stores it.
func (s Server) place() raft.ServerAddress {
	place := s.Address
	if s.Disk != "" || s.Joining || s.Replaces != "" {
		place += diskMark + s.Disk
	}
	if s.Joining {
		place += joiningMark
	}
	if s.Replaces != "" {
		place += replacesMark + s.Replaces
	}
	return raft.ServerAddress(place)
}

func serverOf(s raft.Server) Server {
	address, disk, _ := strings.Cut(string(s.Address), diskMark)
	disk, replaces, _ := strings.Cut(disk, replacesMark)
	disk, joining := strings.CutSuffix(disk, joiningMark)
	return Server{Node: string(s.ID), Address: address, Disk: disk, Voter: s.Suffrage == raft.Voter, Joining: joining, Replaces: replaces}
}

// CheckAddress rejects an address that is not host:port, or that contains one of the separators
// above.
func CheckAddress(address string) error {
	if !strings.Contains(address, ":") || strings.ContainsAny(address, diskMark+joiningMark) {
		return fmt.Errorf("raftwire: invalid address %q: use host:port, without %s and %s", address, diskMark, joiningMark)
	}
	return nil
}

// Bootstrap writes the first configuration of a new cluster. Every voter may call it, with the same
// servers. It returns ErrHasState if the node already has state.
func (r *Raft) Bootstrap(servers []Server) error {
	return r.ask(context.Background(), func() raft.Future { return r.raft.BootstrapCluster(configurationOf(servers)) })
}

// Members returns the voters and non-voters of the latest configuration, which may be uncommitted.
func (r *Raft) Members() []Server {
	return serversOf(r.raft.GetConfiguration().Configuration())
}

// Voters returns the members that have a vote.
func (r *Raft) Voters() []Server {
	return slices.DeleteFunc(r.Members(), func(s Server) bool { return !s.Voter })
}

// Put adds a member, or changes its address, disk or vote. It does not take a vote away: use
// Demote. Put, Demote and Remove return ErrNotLeader on a node that is not the leader, and
// ErrUnknownOutcome if the change may or may not be committed.
func (r *Raft) Put(ctx context.Context, s Server) error {
	return r.ask(ctx, func() raft.Future {
		if s.Voter {
			return r.raft.AddVoter(raft.ServerID(s.Node), s.place(), 0, 0)
		}
		return r.raft.AddNonvoter(raft.ServerID(s.Node), s.place(), 0, 0)
	})
}

// Demote takes a member's vote away. The node remains a member. A leader must not demote itself.
func (r *Raft) Demote(ctx context.Context, node string) error {
	return r.ask(ctx, func() raft.Future { return r.raft.DemoteVoter(raft.ServerID(node), 0, 0) })
}

// Remove removes a member. If the leader is asked to remove itself, it transfers leadership first
// and returns ErrNotLeader, and the caller can ask the next leader.
//
// Suppose a leader removed itself and failed before the other nodes had the entry. It could never
// lead again, and the others could not elect a leader without its vote, which it denies to
// candidates with a shorter log. Ongaro lets such a node continue (Consensus: Bridging Theory and
// Practice, section 4.2.2). hashicorp/raft does not.
func (r *Raft) Remove(ctx context.Context, node string) error {
	if node == r.cfg.Node && r.Leading() {
		if err := r.Transfer(ctx, ""); err != nil {
			return err
		}
		return fmt.Errorf("%w: %s transferred leadership because it is being removed", ErrNotLeader, node)
	}
	return r.ask(ctx, func() raft.Future { return r.raft.RemoveServer(raft.ServerID(node), 0, 0) })
}

// Campaign starts an election with this node as candidate, as if the leader had asked for it. The other voters
// then vote even while they remember a leader. It does nothing if this node is not a follower. It fails if Raft
// is busy, because a later election could depose a new leader.
func (r *Raft) Campaign() error {
	if r.raft.State() != raft.Follower {
		return nil
	}
	ctx, cancel := r.transport.within(campaignWait)
	defer cancel()
	_, err := r.transport.dispatcher.pass(ctx,
		&raft.TimeoutNowRequest{RPCHeader: header([]byte(r.transport.cfg.Node))}, make(chan raft.RPCResponse, 1))
	return err
}

// Transfer transfers leadership to node. If node is empty, the most up-to-date member becomes
// leader. It returns when this node is no longer the leader.
func (r *Raft) Transfer(ctx context.Context, node string) error {
	r.transport.transferring.Add(1)
	defer r.transport.transferring.Add(-1)
	if node == "" {
		return r.ask(ctx, func() raft.Future { return r.raft.LeadershipTransfer() })
	}
	for _, s := range r.Voters() {
		if s.Node == node {
			return r.ask(ctx, func() raft.Future {
				return r.raft.LeadershipTransferToServer(raft.ServerID(s.Node), s.place())
			})
		}
	}
	return fmt.Errorf("raftwire: %s is not a voter of this cluster", node)
}
